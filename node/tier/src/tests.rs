//! Reads, verification and the removal of objects, on a store in memory.

use crate::core::cipher::Cipher;
use crate::core::manifest::{Entry, Manifest};
use crate::core::names::{self, Kind};
use crate::core::object::ObjectBuilder;
use crate::core::tests::partition;
use crate::sweep::sweep_partition;
use crate::{Bucket, BucketOptions, Faults, MemoryStore};
use bytes::Bytes;
use ottla_commitlog::AbortedTxn;
use ottla_commitlog::format::{BatchOptions, NewRecord, batch_headers, encode_batch};
use ottla_metadata::records::{ObjectId, RemoteLog};
use ottla_proto::v1::ErrorReason as R;
use ottla_replication::RemoteBatches;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Each object has five blocks of two records. A record's timestamp is ten times its offset.
const OBJECTS: u64 = 300;
const END: u64 = 10 * OBJECTS;

const ABORTED: AbortedTxn =
    AbortedTxn { producer_id: 1, first_offset: 8, last_offset: 13, last_stable_offset: 0 };

fn open(store: &Arc<MemoryStore>) -> Arc<Bucket> {
    let options = BucketOptions {
        url: "memory".to_owned(),
        keys: None,
        cache_bytes: 8 << 20,
        object_bytes: 1024,
        upload_buffer_bytes: 4096,
        max_requests: 32,
        download_bytes_per_second: 0,
        upload_bytes_per_second: 0,
        upload_interval: Duration::from_secs(1),
        delete_delay: Duration::from_secs(1),
    };
    Arc::new(Bucket::open(store.clone(), options).unwrap())
}

fn batch(offset: u64) -> Bytes {
    let record = NewRecord { timestamp_ms: 10 * offset as i64, ..NewRecord::default() };
    let mut batch = encode_batch(&[record], &BatchOptions::default()).unwrap();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch.freeze()
}

fn object_name(number: u64) -> String {
    names::object(partition(), ObjectId { version: number + 1, nonce: 0 }, Kind::Records)
}

async fn filled() -> (Arc<MemoryStore>, RemoteLog) {
    let (store, mut manifest, mut first_page) = (Arc::default(), Manifest::default(), Vec::new());
    let (bucket, cipher) = (open(&store), Cipher(Some([9; 32])));
    for number in 0..OBJECTS {
        let id = ObjectId { version: number + 1, nonce: 0 };
        let mut builder = ObjectBuilder::new(id, object_name(number), cipher, 10 * number);
        for offset in (10 * number..).step_by(2).take(5) {
            builder.push([batch(offset), batch(offset + 1)].concat().into());
        }
        let (entry, parts) = builder.finish(&[ABORTED][..usize::from(number < 2)]).unwrap();
        bucket.put(&object_name(number), parts).await.unwrap();
        manifest.tail.push(entry);
        let id = ObjectId { nonce: 1, ..id };
        if let Some(entries) = manifest.take_full_tail() {
            manifest.pages.extend(Entry::of_page(id, cipher, &entries));
            let name = names::object(partition(), id, Kind::Page);
            let sealed = cipher.seal((&name, 0), crate::core::encode(&entries).into());
            bucket.put(&name, sealed.into()).await.unwrap();
            first_page = entries;
        }
    }
    let id = ObjectId { version: OBJECTS, nonce: 2 };
    bucket.put_manifest(partition(), id, &manifest).await.unwrap();
    let manifest = manifest.summary((id, 0), &first_page, 0);
    (store, RemoteLog { version: OBJECTS, end: END, manifest, ..Default::default() })
}

async fn offsets(bucket: &Arc<Bucket>, log: &RemoteLog, from: u64) -> Result<Vec<u64>, R> {
    let read = bucket.read(partition(), log, from..END, 1 << 20).await.map_err(|it| it.reason)?;
    Ok(batch_headers(&read.batches).map(|it| it.unwrap().0.base_offset).collect())
}

#[tokio::test(start_paused = true)]
async fn a_reader_with_old_metadata_downloads_an_evicted_manifest() {
    let (store, log) = filled().await;
    let (bucket, summary) = (open(&store), log.manifest.unwrap());
    let manifest = bucket.load_manifest(partition(), summary).await.unwrap();
    bucket.put_manifest(partition(), summary.id, &manifest).await.unwrap();
    let downloads = async || {
        let before = bucket.traffic.gets.load(Relaxed);
        bucket.manifest(partition(), summary).await.unwrap();
        bucket.traffic.gets.load(Relaxed) - before
    };
    assert_eq!(downloads().await, 0);
    bucket.evict_manifest(partition(), summary.id);
    assert_eq!(downloads().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_scan_downloads_everything_once_and_ahead_of_the_reader() {
    let (store, log) = filled().await;
    let (bucket, started, mut all) = (open(&store), tokio::time::Instant::now(), Vec::new());
    store.set_faults(Faults { delay: Duration::from_millis(30), ..Faults::default() });
    let mut reads = 0;
    while (all.len() as u64) < END {
        reads += 1;
        all.extend(offsets(&bucket, &log, all.len() as u64).await.unwrap());
    }
    assert!(all.into_iter().eq(0..END));
    // An object needs its index and one range. A reader that catches up requests one block itself.
    let (requests, elapsed) = (store.record_reads(), started.elapsed());
    assert!((2 * OBJECTS..=3 * OBJECTS).contains(&requests), "{requests}");
    assert!(elapsed < Duration::from_millis(30 * OBJECTS / 2), "{elapsed:?}");
    assert!(reads < OBJECTS, "{reads} reads, although a response can span objects");
    let stored: usize = store.objects().values().map(Bytes::len).sum();
    assert_eq!(bucket.traffic.downloaded_bytes.load(Relaxed), stored as u64);
}

/// After a leader change, the last uploaded offset can be inside a batch of the new leader's log.
#[test]
fn an_object_starts_where_the_last_one_ended_even_if_its_first_batch_starts_earlier() {
    let id = ObjectId { version: 1, nonce: 0 };
    let mut builder = ObjectBuilder::new(id, object_name(0), Cipher(None), 7);
    builder.push(RemoteBatches::gap(2..10).batches);
    let (entry, _) = builder.finish(&[]).unwrap();
    assert_eq!(entry.span.from..entry.span.until, 7..10);
}

#[tokio::test(start_paused = true)]
async fn one_object_answers_a_committed_read() {
    let (store, log) = filled().await;
    let bucket = open(&store);
    for (offset, aborted) in [(6, &[][..]), (9, &[ABORTED]), (11, &[ABORTED]), (14, &[])] {
        let read = bucket.read(partition(), &log, offset..END, 1).await.unwrap();
        assert_eq!((read.batches, &read.aborted[..]), (batch(offset), aborted));
    }
    let both = bucket.read(partition(), &log, 8..12, 1 << 20).await.unwrap();
    let batches = (8..12).map(batch).collect::<Vec<_>>().concat();
    assert_eq!((&both.batches[..], &both.aborted[..]), (&batches[..], &[ABORTED][..]));
}

#[tokio::test(start_paused = true)]
async fn records_are_found_by_time_above_the_log_start() {
    let (store, log) = filled().await;
    let bucket = open(&store);
    for (from, time, found) in [
        (0, 0, Some(0)),
        (0, 1_231, Some(124)),
        (555, 0, Some(555)),
        (0, 29_990, Some(2_999)),
        (0, 29_991, None),
    ] {
        let result = bucket.find_time(partition(), &log, from..END, time).await.unwrap();
        assert_eq!(result, found.map(|offset| (offset, 10 * offset as i64)));
    }
    assert_eq!(store.record_reads(), 8, "an index and a block for each");
}

#[tokio::test(start_paused = true)]
async fn damage_and_outages_are_different_errors_and_never_a_gap() {
    let (store, log) = filled().await;
    store.objects().remove(&object_name(1));
    store.objects().get_mut(&object_name(2)).unwrap().truncate(20);
    let mut flipped = store.objects()[&object_name(299)].to_vec();
    flipped[30] ^= 1;
    store.objects().insert(object_name(299), flipped.into());
    let bucket = open(&store);
    for offset in [10, 20, 2_990] {
        assert_eq!(offsets(&bucket, &log, offset).await, Err(R::RemoteObjectCorrupt));
    }
    assert!(offsets(&bucket, &log, 30).await.unwrap().starts_with(&[30, 31]));
    for (deep, expected) in [(false, 2), (true, 3)] {
        let (mut objects, mut problems, mut resume) = (0, 0, Some(0));
        while let Some(offset) = resume {
            let found = bucket.verify(partition(), &log, offset, deep).await.unwrap();
            (objects, problems) = (objects + found.objects, problems + found.problems.len());
            resume = found.resume_offset;
        }
        assert_eq!((objects, problems), (OBJECTS, expected));
    }
    store.set_faults(Faults { reject_every: 1, ..Faults::default() });
    assert_eq!(offsets(&bucket, &log, 1_000).await, Err(R::RemoteStorageUnavailable));
    assert!(bucket.verify(partition(), &log, 0, false).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_sweep_keeps_live_objects_uploads_in_flight_and_foreign_files() {
    let (store, log) = filled().await;
    let (bucket, log) = (open(&store), log.starting_at(25));
    let name = |version| names::object(partition(), ObjectId { version, nonce: 77 }, Kind::Records);
    let (failed, in_flight) = (name(log.version), name(log.version + 1));
    for name in
        [failed.clone(), in_flight, format!("{}/notes.txt", names::partition_dir(partition()))]
    {
        store.objects().insert(name, Bytes::new());
    }
    let mut removed = store.objects().clone();
    sweep_partition(&bucket, partition(), &log, &log).await.unwrap();
    removed.retain(|name, _| !store.objects().contains_key(name));
    assert!(removed.into_keys().eq([object_name(0), object_name(1), failed]));
    // Without its manifest, nothing shows which objects are dead.
    store.objects().retain(|name, _| !name.ends_with(".manifest"));
    let before = store.objects().len();
    sweep_partition(&bucket, partition(), &log, &log).await.unwrap_err();
    assert_eq!(store.objects().len(), before);
}

#[tokio::test(start_paused = true)]
async fn a_catalog_of_another_history_cannot_sweep_live_objects() {
    let (store, current) = filled().await;
    let before = store.objects().len();
    for base in [current.starting_at(25), current.starting_at(END)] {
        sweep_partition(&open(&store), partition(), &base, &current).await.unwrap();
        assert_eq!(store.objects().len(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_read_ahead_of_a_slow_reader() {
    let (store, log) = filled().await;
    let bucket = open(&store);
    for offset in (0..20).step_by(2) {
        // With a larger limit, one read would take several of these tiny blocks.
        bucket.read(partition(), &log, offset..END, 2).await.unwrap();
        tokio::time::advance(Duration::from_secs(6)).await;
    }
    assert_eq!(store.record_reads(), 12, "2 indexes and 10 blocks");
}

#[tokio::test(start_paused = true)]
async fn requests_and_bandwidth_are_limited() {
    for (requests, rate, expected) in [(4, 0, 3), (32, 50, 23)] {
        let (throttle, started) =
            (crate::limits::Throttle::new(requests, rate), tokio::time::Instant::now());
        let request = async |_| {
            let _permit = throttle.admit(100).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        futures::future::join_all((0..12).map(request)).await;
        assert_eq!(started.elapsed().as_secs(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn records_after_a_lowered_end_are_invisible() {
    let (store, log) = filled().await;
    let (bucket, log) = (open(&store), log.ending_at(13));
    assert_eq!(offsets(&bucket, &log, 12).await.unwrap(), [12]);
    assert_eq!(bucket.find_time(partition(), &log, 0..END, 130).await.unwrap(), None);
    assert_eq!(bucket.verify(partition(), &log, 0, true).await.unwrap().objects, 2);
}

#[test]
fn an_older_manifest_counts_only_up_to_the_next_truncation() {
    let mut log = RemoteLog::default();
    for version in [10, 20, 30, 40, 50] {
        log = RemoteLog { version, end: 999, ..log }.ending_at(10 * version);
    }
    log.end = 999;
    assert_eq!([5, 15, 25, 51, 52].map(|it| log.shared_with(it)), [100, 100, 300, 500, 999]);
    assert_eq!(log.ending_at(250).shared_with(45), 250);
}

#[test]
fn small_reads_are_joined_into_a_block_within_its_limit() {
    let size = batch(0).len();
    for (limit, step, expected) in
        [(3 * size, size, 3), (3 * size - 1, 1, 2), (1, 1, 1), (9 * size, size, 5)]
    {
        let read = |from, _| Ok::<_, ()>((if from < 5 { batch(from) } else { Bytes::new() }, step));
        let block = crate::core::object::read_block(0, limit, read).unwrap();
        assert_eq!(block, Vec::from_iter((0..expected).flat_map(batch)));
    }
}
