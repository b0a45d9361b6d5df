use super::cipher::{Cipher, Keyring, Unreadable};
use super::erasure::Due;
use super::manifest::{Entry, Manifest, PAGE_ENTRIES};
use super::names::{self, Kind};
use super::plan::{Situation, Step};
use bytes::Bytes;
use ottla_commitlog::{Held, Retention};
use ottla_metadata::records::{
    CopyState, ManifestSummary, ObjectId, ObjectSpan, RemoteLog, Tiering,
};
use ottla_proto::{MetadataOffset, PartitionId, TopicId};
use proptest::prelude::*;

pub(crate) fn partition() -> PartitionId {
    PartitionId { topic: TopicId::from_wire(&[7; 16]).unwrap(), index: 3 }
}

fn keys(digits: &str) -> Keyring {
    let lines: Vec<_> = digits.chars().map(|digit| digit.to_string().repeat(64)).collect();
    Keyring::parse(&lines.join("\r\n")).unwrap()
}

fn span(from: u64) -> ObjectSpan {
    ObjectSpan {
        from,
        until: from + 10,
        bytes: 100,
        first_timestamp: 0,
        max_timestamp: from as i64,
    }
}

proptest! {
    #[test]
    fn any_change_of_a_document_is_detected(
        body in prop::collection::vec(any::<u8>(), 0..200),
        is_encrypted: bool,
        bit: prop::sample::Index,
    ) {
        let keys = if is_encrypted { keys("a") } else { Keyring::default() };
        let mut sealed = keys.seal("name", [1; 32], body.clone().into()).concat();
        prop_assert_eq!(&keys.open("name", sealed.clone().into()).unwrap().1[..], &body[..]);
        prop_assert!(keys.open("other", sealed.clone().into()).is_err());
        prop_assert!(keys.open("name", sealed[..bit.index(sealed.len())].to_vec().into()).is_err());
        let bit = bit.index(8 * sealed.len());
        sealed[bit / 8] ^= 1 << (bit % 8);
        // Only encryption uses the salt.
        let is_unused = !is_encrypted && (13..45).contains(&(bit / 8));
        prop_assert_eq!(keys.open("name", sealed.into()).is_ok(), is_unused);
    }
}

#[test]
fn blocks_cannot_be_exchanged() {
    for cipher in [Cipher(None), Cipher(Some([5; 32]))] {
        let sealed = Bytes::from(cipher.seal(("a", 7), "records".into()).concat());
        assert_eq!(cipher.open(("a", 7), sealed.clone()).unwrap(), "records");
        assert!(cipher.open(("a", 8), sealed.clone()).is_err());
        assert_eq!(sealed.starts_with(b"records"), cipher.0.is_none());
    }
}

#[test]
fn every_listed_key_decrypts_and_the_first_encrypts() {
    let sealed = Bytes::from(keys("a").seal("name", [1; 32], "secret".into()).concat());
    assert_eq!(
        keys("ba").open("name", sealed.clone()).unwrap(),
        (keys("a").active(), "secret".into())
    );
    assert_eq!(keys("ba").active(), keys("b").active());
    for wrong in [keys("b"), Keyring::default()] {
        assert_eq!(
            wrong.open("name", sealed.clone()),
            Err(Unreadable::UnknownKey(keys("a").active()))
        );
    }
}

#[test]
fn an_invalid_key_file_is_rejected_without_quoting_it() {
    for text in ["", "# none\n", "secret", &"a".repeat(63), &"a".repeat(65), &"é".repeat(32)] {
        let error = Keyring::parse(text).err().unwrap();
        assert!(!error.contains("secret") && !error.contains("aaaa"), "{error}");
    }
}

#[test]
fn names_are_parsed_and_foreign_ones_are_not() {
    let id = ObjectId { version: 12, nonce: u64::MAX };
    assert_eq!(names::object_id(&names::object(partition(), id, Kind::Page)), Some(id));
    assert_eq!(names::object_id("topics/x/0/12-ff.txt"), None);
    assert_eq!(names::topic_of(&names::topic_dir(partition().topic)), Some(partition().topic));
    assert_eq!(names::topic_of("topics/notes"), None);
    let (newer, deposed) =
        (names::catalog(1, MetadataOffset(10), 5), names::catalog(1, MetadataOffset(9), 6));
    assert!(newer > deposed);
}

#[test]
fn a_manifest_of_100_000_objects_is_small_and_counts_only_live_ones() {
    let (mut manifest, mut pages) = (Manifest::default(), Vec::new());
    let (id, cipher) = (ObjectId { version: 100_000, nonce: u64::MAX }, Cipher(Some([200; 32])));
    // Sparse offsets above 32 bits.
    let base = 1 << 40;
    for index in 0..100_000 {
        manifest.tail.push(Entry {
            id,
            span: span(base + 10 * index),
            objects: 1,
            index_position: 0,
            cipher,
        });
        if let Some(entries) = manifest.take_full_tail() {
            manifest.pages.extend(Entry::of_page(id, cipher, &entries));
            pages.push(entries);
        }
    }
    assert!(super::encode(&manifest).len() < 160_000);
    let deleted = PAGE_ENTRIES as u64 + 4;
    let start = base + 10 * deleted + 5;
    manifest.trim(start);
    let summary = manifest.summary((id, 0), &pages[1], start).unwrap();
    assert_eq!((summary.objects, summary.bytes), (100_000 - deleted, 100 * (100_000 - deleted)));
    assert_eq!(summary.oldest, span(start - 5));
}

/// Ten objects of ten records and 100 bytes.
fn remote() -> RemoteLog {
    let summary = ManifestSummary {
        objects: 10,
        bytes: 1_000,
        max_timestamp: 90,
        oldest: span(0),
        ..Default::default()
    };
    RemoteLog {
        version: 10,
        end: 100,
        manifest: Some(summary),
        uploaded_at_ms: 990,
        ..Default::default()
    }
}

fn idle(remote: &RemoteLog) -> Situation<'_> {
    Situation {
        tiering: Tiering::Offload,
        uploads: true,
        retention: Retention { ms: None, bytes: None },
        held: None,
        remote,
        continues: true,
        local_start: 80,
        stable_end: 105,
        local_bytes: 250,
        pending_bytes: 50,
        object_bytes: 100,
        due_bytes: 100,
        flush_until: 0,
        is_stalled: false,
        erasure: Due::default(),
        max_compaction_lag_ms: u64::MAX,
        has_copy_states: true,
        interval_ms: 60,
        key_id: 0,
        now_ms: 1_000,
        confirmed_ms: Some(1_000),
    }
}

#[test]
fn records_are_uploaded_by_size_or_by_age_and_only_when_stable() {
    let remote = remote();
    assert_eq!(idle(&remote).next_step(), None);
    let full = || Situation { pending_bytes: 100, ..idle(&remote) };
    assert_eq!(full().next_step(), Some(Step::Upload));
    for now_ms in [1_050, 900] {
        assert_eq!(
            Situation { now_ms, ..idle(&remote) }.next_step(),
            Some(Step::Upload),
            "clocks jump"
        );
    }
    assert_eq!(Situation { stable_end: 100, ..full() }.next_step(), None);
    assert_eq!(Situation { uploads: false, ..full() }.next_step(), None);
    assert_eq!(Situation { continues: false, ..full() }.next_step(), None);
}

#[test]
fn retention_deletes_whole_objects_that_no_queue_needs() {
    let remote = remote();
    let retained = |ms, bytes, held| {
        let situation = Situation { retention: Retention { ms, bytes }, held, ..idle(&remote) };
        let start = situation.retained_from((0..10).map(|index| span(10 * index)));
        assert_eq!(situation.next_step(), (start > 0).then_some(Step::Expire));
        start
    };
    assert_eq!(retained(Some(975), None, None), 30);
    // 1,050 bytes: the committed objects and the pending records, but not the local duplicates.
    assert_eq!(retained(None, Some(750), None), 30);
    assert_eq!(retained(None, Some(951), None), 0);
    let (patient, impatient) = (Held::new(25, 5_000), Held::new(25, 955));
    assert_eq!(retained(Some(1), None, Some(&patient)), 20);
    assert_eq!(retained(Some(1), None, Some(&impatient)), 50);
}

#[test]
fn deletions_and_key_changes_reach_the_manifest() {
    let deleted = remote().starting_at(85);
    assert_eq!(idle(&deleted).next_step(), Some(Step::Delete(85)));
    assert_eq!(Situation { local_start: 85, ..idle(&deleted) }.next_step(), Some(Step::Rewrite));
    assert_eq!(Situation { key_id: 1, ..idle(&remote()) }.next_step(), Some(Step::Rewrite));
}

#[test]
fn a_compacted_log_is_copied_again_when_it_has_shrunk_but_not_when_it_has_diverged() {
    let remote = remote();
    let copy =
        || Situation { tiering: Tiering::Copy, local_start: 0, now_ms: 2_000, ..idle(&remote) };
    assert_eq!(copy().next_step(), Some(Step::PrepareRecopy));
    let large = || Situation {
        local_bytes: 500,
        retention: Retention { ms: Some(1), bytes: None },
        ..copy()
    };
    assert_eq!(large().next_step(), Some(Step::Upload));
    assert_eq!(Situation { continues: false, ..large() }.next_step(), Some(Step::Reconcile));
}

#[test]
fn retention_follows_only_the_confirmed_time() {
    let (remote, later) = (remote(), 1 << 40);
    let retention = Retention { ms: Some(1 << 30), bytes: None };
    let expires = |confirmed_ms| {
        Situation { retention, now_ms: later, confirmed_ms, ..idle(&remote) }.next_step()
            == Some(Step::Delete(100))
    };
    assert_eq!([None, Some(1_000), Some(later)].map(expires), [false, false, true]);
}

#[test]
fn a_flush_or_a_full_object_precedes_a_rewrite() {
    let remote = remote().starting_at(80);
    assert_eq!(Situation { flush_until: 101, ..idle(&remote) }.next_step(), Some(Step::Upload));
    assert_eq!(Situation { due_bytes: 50, ..idle(&remote) }.next_step(), Some(Step::Upload));
}

#[test]
fn compaction_passes_a_copy_only_if_that_is_replaced_afterwards() {
    let steps = |uploads, is_stalled| {
        [CopyState::Current, CopyState::Outdated, CopyState::Replacing].map(|copy| {
            let remote = RemoteLog { copy, ..remote() };
            let (tiering, local_start, local_bytes, pending_bytes) = (Tiering::Copy, 0, 900, 500);
            Situation {
                tiering,
                local_start,
                local_bytes,
                pending_bytes,
                uploads,
                is_stalled,
                ..idle(&remote)
            }
            .next_step()
        })
    };
    assert_eq!(steps(true, false), [Step::Upload, Step::PrepareRecopy, Step::Recopy].map(Some));
    assert_eq!(steps(true, true), [Step::Abandon, Step::PrepareRecopy, Step::Abandon].map(Some));
    assert_eq!(steps(false, false), [Some(Step::Abandon), None, Some(Step::Abandon)]);
}

#[test]
fn objects_with_deleted_bytes_are_replaced_when_that_is_due() {
    let (whole, cut) = (remote(), remote().starting_at(5));
    let erasure = Due { trim: true, recopy: true };
    assert_eq!(idle(&cut).next_step(), None);
    assert_eq!(Situation { erasure, ..idle(&whole) }.next_step(), None);
    let busy = |is_stalled| Situation { erasure, is_stalled, pending_bytes: 100, ..idle(&cut) };
    assert_eq!([false, true].map(|it| busy(it).next_step()), [Step::Trim, Step::Upload].map(Some));

    let copy =
        || Situation { tiering: Tiering::Copy, local_start: 0, local_bytes: 900, ..idle(&whole) };
    assert_eq!(copy().next_step(), None);
    assert_eq!(Situation { erasure, ..copy() }.next_step(), Some(Step::PrepareRecopy));
}
