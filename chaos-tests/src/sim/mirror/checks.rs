//! What must hold of a mirror, as clients see it. A check that cannot reach a cluster fails with a
//! `ClientError`.

use super::workload::{COMPACTED, PLAIN, RESULT, TOPICS, TRANSACTIONAL, committed};
use anyhow::{Context as _, bail, ensure};
use ottla_client::IsolationLevel::{self, ReadCommitted, ReadUncommitted};
use ottla_client::v1::{ErrorReason, MirrorState};
use ottla_client::{
    Client, ClientError, PartitionReader, ProducerRecord, ReaderOptions, Record, StartPosition,
};
use ottla_proto::Offset;
use std::collections::BTreeMap;

/// The key of the first record that each partition gets after its promotion.
const FRESH: &str = "fresh";

/// For each topic and partition, the offset of that record: the end of the copy.
pub(super) type Ends = BTreeMap<(&'static str, u32), Offset>;

pub(super) async fn read(
    client: &Client,
    (topic, partition): (&str, u32),
    isolation: IsolationLevel,
) -> Result<Vec<Record>, ClientError> {
    let end = client.offset_of(topic, partition, StartPosition::End).await?;
    read_until(client, (topic, partition), isolation, end).await
}

pub(in crate::sim) async fn read_until(
    client: &Client,
    (topic, partition): (&str, u32),
    isolation: IsolationLevel,
    end: Offset,
) -> Result<Vec<Record>, ClientError> {
    let options = ReaderOptions { isolation, ..ReaderOptions::default() };
    let reader = PartitionReader::open(client, topic, partition, StartPosition::Start, options);
    let (mut reader, mut records) = (reader.await?.read_until(end), Vec::new());
    while let Some(batch) = reader.next_batch().await? {
        records.extend(batch.records);
    }
    Ok(records)
}

fn has_key(record: &Record, key: &str) -> bool {
    record.key.as_deref() == Some(key.as_bytes())
}

pub(in crate::sim) async fn partitions(
    client: &Client,
) -> Result<Vec<(&'static str, u32)>, ClientError> {
    let mut all = Vec::new();
    for name in TOPICS {
        let partitions = client.admin().describe_topic(name).await?.topic.partitions;
        all.extend(partitions.iter().map(|partition| (name, partition.partition)));
    }
    Ok(all)
}

/// No fault of the simulation makes the source lose or delete records, so nothing may stop.
pub(in crate::sim) async fn nothing_is_stopped(copy: &Client) -> anyhow::Result<()> {
    for mirror in copy.admin().describe_mirrors("", false).await? {
        ensure!(mirror.state() != MirrorState::Stopped, "a partition stopped: {mirror:?}");
    }
    Ok(())
}

pub(super) async fn writes_are_rejected(copy: &Client) -> anyhow::Result<()> {
    let producer = copy.producer();
    let result = producer.send_and_wait(PLAIN, ProducerRecord::value("too early")).await;
    producer.shutdown().await;
    match result {
        Ok(delivered) => bail!("a mirrored topic accepted a write: {delivered:?}"),
        Err(error) if error.is(ErrorReason::TopicReadOnly) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The copy must have the input below the group's offset, and the result of that input.
pub(super) async fn offset_is_not_ahead(copy: &Client) -> anyhow::Result<()> {
    let offset = committed(copy).await?.context("the group has no offset in the copy")?;
    let results = read(copy, (TRANSACTIONAL, 0), ReadUncommitted).await?;
    let value = offset.to_string();
    let has_result = results.iter().any(|it| has_key(it, RESULT) && it.value_str() == value);
    ensure!(has_result, "the group's offset {offset} was copied before its result");
    let end = copy.offset_of(PLAIN, 0, StartPosition::End).await?;
    ensure!(offset <= end, "the group's offset {offset} is beyond its input, which ends at {end}");
    Ok(())
}

pub(in crate::sim) async fn offsets_are_equal(
    source: &Client,
    copy: &Client,
) -> anyhow::Result<()> {
    let (expected, found) = (committed(source).await?, committed(copy).await?);
    ensure!(found == expected, "the group's offset is {found:?}, and {expected:?} at the source");
    Ok(())
}

/// Writes to every partition with a new idempotent producer, whose id the source may have used too.
pub(super) async fn a_fresh_producer_works(promoted: &Client) -> anyhow::Result<Ends> {
    let (producer, mut ends) = (promoted.producer(), Ends::new());
    let all = partitions(promoted).await?;
    for &(topic, index) in &all {
        let record = ProducerRecord { partition: Some(index), ..ProducerRecord::keyed(FRESH, "v") };
        let written = producer.send_and_wait(topic, record).await;
        let written = written.with_context(|| format!("the first write to {topic}-{index}"))?;
        ends.insert((topic, index), written.offset.context("a write has no offset")?);
    }
    for id in all {
        let last = read(promoted, id, ReadCommitted).await?.pop();
        let is_fresh = last.as_ref().is_some_and(|it| it.offset == ends[&id] && has_key(it, FRESH));
        ensure!(is_fresh, "{id:?} acknowledged offset {}, but ends with {last:?}", ends[&id]);
    }
    Ok(ends)
}

pub(super) struct Comparison<'a> {
    pub(super) source: &'a Client,
    pub(super) copy: &'a Client,
    /// How the copy is read. It has aborted records only if it was once the source.
    pub(super) isolation: IsolationLevel,
    /// After a forced promotion, the copy lacks what follows these offsets.
    pub(super) ends: Option<&'a Ends>,
    /// Everything that was written to the compacted topic.
    pub(super) compacted: &'a [Record],
}

impl Comparison<'_> {
    /// Compares the offsets, timestamps, keys, values and headers of all committed records, and
    /// returns their number.
    pub(super) async fn run(&self) -> anyhow::Result<usize> {
        let mut compared = 0;
        for id in partitions(self.source).await? {
            let end = match self.ends {
                Some(ends) => ends.get(&id).copied(),
                None => Some(Offset::MAX),
            };
            let Some(end) = end else { continue };
            let mut source = read(self.source, id, ReadCommitted).await?;
            let mut copy = read(self.copy, id, self.isolation).await?;
            source.retain(|record| record.offset < end && !has_key(record, FRESH));
            copy.retain(|record| !has_key(record, FRESH));
            let compacted = (id.0 == COMPACTED).then_some(self.compacted);
            compare(&source, &copy, compacted).with_context(|| format!("{}-{}", id.0, id.1))?;
            compared += copy.len();
        }
        Ok(compared)
    }
}

/// Each cluster compacts by itself, so either may lack a record whose key has a later one.
pub(in crate::sim) fn compare(
    source: &[Record],
    copy: &[Record],
    compacted: Option<&[Record]>,
) -> anyhow::Result<()> {
    for record in copy {
        let mut written = source.iter().chain(compacted.unwrap_or_default());
        ensure!(written.any(|it| it == record), "the source never committed {record:?}");
    }
    for record in source {
        let replaces = |it: &Record| it.key == record.key && it.offset > record.offset;
        let is_replaced = compacted.is_some() && copy.iter().any(replaces);
        ensure!(is_replaced || copy.contains(record), "the copy lacks {record:?}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(offset: Offset, key: &'static str) -> Record {
        Record { offset, timestamp_ms: 1, key: Some(key.into()), value: None, headers: Vec::new() }
    }

    #[test]
    fn only_compaction_may_make_the_logs_differ() {
        let all = [record(0, "a"), record(1, "a"), record(2, "b")];
        let (compacted, cut) = (&all[1..], &all[..2]);
        assert!(compare(&all, &all, None).is_ok());
        for (source, copy) in [(&all[..], compacted), (compacted, &all[..])] {
            assert!(compare(source, copy, None).is_err());
            assert!(compare(source, copy, Some(&all[..])).is_ok());
        }
        assert!(compare(&all, cut, Some(&all[..])).is_err());
        let retimed = [Record { timestamp_ms: 2, ..record(0, "a") }];
        assert!(compare(&all[..1], &retimed, None).is_err());
    }
}
