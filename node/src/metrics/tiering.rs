//! This node's requests to the bucket, and the tiered partitions that it leads.

use super::encoder::{BYTES, Encoder, SECONDS};
use ottla_metadata::image::Image;
use ottla_proto::v1::PartitionTiering;
use ottla_replication::LedPartition;
use ottla_tier::Tier;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

pub(super) fn encode_requests(to: &mut Encoder<'_>, tier: &Tier) -> fmt::Result {
    let traffic = &tier.bucket.traffic;
    let help = "Bytes written to the bucket";
    to.counter(("remote_uploaded", help, BYTES), traffic.uploaded_bytes.load(Relaxed))?;
    let help = "Bytes read from the bucket";
    to.counter(("remote_downloaded", help, BYTES), traffic.downloaded_bytes.load(Relaxed))?;
    let requests = [
        ("put", &traffic.puts),
        ("get", &traffic.gets),
        ("list", &traffic.lists),
        ("delete", &traffic.deletes),
    ];
    let requests = requests.map(|(kind, count)| ([("operation", kind)], count.load(Relaxed)));
    to.counters(("remote_requests", "Requests to the bucket, without retries", None), requests)?;
    let help = "Requests to the bucket that failed";
    to.counter(("remote_request_failures", help, None), traffic.failures.load(Relaxed))?;
    let help = "Reads that found an object missing or damaged";
    to.counter(("remote_corrupt_reads", help, None), traffic.corrupt.load(Relaxed))?;
    let help = "Kinds of background work on the bucket that are failing";
    to.gauge(("remote_problems", help, None), tier.problems().len() as u64)
}

pub(super) fn encode_topics(
    to: &mut Encoder<'_>,
    tier: &Tier,
    image: &Image,
    led: &[LedPartition],
) -> fmt::Result {
    let mut topics = BTreeMap::<&str, PartitionTiering>::new();
    for led in led {
        if let Some((topic, one)) =
            image.topics.get(&led.id.topic).zip(tier.describe(image, led.id))
        {
            let all = topics.entry(&topic.name).or_default();
            all.remote_bytes += one.remote_bytes;
            all.upload_lag_bytes += one.upload_lag_bytes;
            all.upload_lag_ms = all.upload_lag_ms.max(one.upload_lag_ms);
        }
    }
    let each = || topics.iter().map(|(name, all)| ([("topic", *name)], all));
    let help = "Size in the bucket of the partitions that this node leads";
    to.gauges(("remote_log", help, BYTES), each().map(|(labels, it)| (labels, it.remote_bytes)))?;
    let help = "Committed records that are not uploaded yet";
    to.gauges(
        ("remote_upload_lag", help, BYTES),
        each().map(|(labels, it)| (labels, it.upload_lag_bytes)),
    )?;
    let help = "Time for which the oldest of those records has waited on this node";
    let seconds = |it: &PartitionTiering| Duration::from_millis(it.upload_lag_ms).as_secs_f64();
    to.gauges(
        ("remote_upload_lag", help, SECONDS),
        each().map(|(labels, it)| (labels, seconds(it))),
    )
}
