use super::plan::Extent;
use super::state::State;
use super::topics::amount;
use crate::fuzz::{declarations, plan, state};
use ottla_proto::v1;
use proptest::prelude::*;

const ERRORS: &[(&str, &str, &str)] = &[
    ("\n[topic.t]", "a:2:", "mean `topics`"),
    ("[topics.t]\r\n\r\npartitons = 3", "a:3:", "mean `partitions`"),
    ("[topics.t.config]\nretension.ms = 1", "a:2:", "mean `retention.ms`"),
    ("[topics.t]\nretention.ms = 1", "a:2:", "belong in `config`"),
    ("[topics.shop.orders]", "a:1:", "\"shop.orders\""),
    ("[topics.t.config]\nflush.ms = 1\n'flush.ms' = 2", "a:", "twice"),
    ("[topics.t]\npartitions = 1", "a:2:", "cannot shrink"),
    ("[topics.t]|\n[topics.t]", "b:2:", "declared at a:1"),
    ("topics:\n  t: {}", "a:1:", "not YAML"),
    ("[queues.q]\nlease = “1m”", "a:2:", "typographic"),
    ("[queues.q]\nttl = 30", "a:2:", "with a unit"),
    ("[queues.q]\nlease = '1ms'", "a:2:", "between 1s and 1d"),
    ("[topics.orders]\n[queues.q]\ntopics = 'order'", "a:3:", "mean `orders`"),
    ("topics.t.absent = true\nqueues.q.topics = 't'", "a:2:", "would not exist"),
    ("[queues.t]\ndead_letters = 't'", "a:1:", "jobs again"),
    ("[users.u]\npassword = 'x'", "a:2:", "mean `password_file`"),
    ("[users.u]\npassword_file = 'x'", "a:2:", "does not have this secret"),
    ("users.u.allow = [\n{ operations = 'wirte', topic = 't' }]", "a:2:", "mean `write`"),
    ("users.u.deny = { operations = 'all', topic = 't*' }", "a:1:", "`topic_prefix`"),
    ("quotas.c.producer_byte_rate = 10", "a:1:", "1KiB"),
    ("[schemas.s]\ncompatibility = 'backwards'", "a:2:", "mean `BACKWARD`"),
    (
        "schemas.s.versions = [{ type = 'avro', text = '\"long\"' },\n{ type = 'avro', text = '\"int\"' }]",
        "a:2:",
        "incompatible",
    ),
    (
        "schemas.s = { type = 'json', text = '{}', references = { name = 'a', subject = 's' } }",
        "a:1:",
        "cyclic",
    ),
    ("[clusters.west]", "a:1:", "this is cluster `east`"),
    ("[clusters.east]\n[clusters.west]\ntopics.t.partition = 3", "a:3:", "mean `partitions`"),
];

#[test]
fn an_error_names_its_file_its_line_and_the_remedy() {
    for (text, at, remedy) in ERRORS {
        let error = plan(&state(&[]), text).err().expect(text).to_string();
        assert!(error.starts_with(at) && error.contains(remedy), "{text}: {error}");
    }
}

proptest! {
    #[test]
    fn no_damaged_file_panics(case in prop::sample::select(ERRORS), cut: prop::sample::Index, length in 0..8_usize, insert in "[\\[\\]{}.,='\"0-9a\n-]{0,3}") {
        let mut text = Vec::from_iter(case.0.chars());
        let start = cut.index(text.len());
        text.splice(start..text.len().min(start + length), insert.chars());
        declarations(String::from_iter(text).as_bytes());
    }
}

#[test]
fn other_spellings_and_absence_are_no_change() {
    let state = state(&[
        ("cleanup.policy", "compact,delete"),
        ("retention.ms", "86400000"),
        ("key.index", "checking"),
        ("key.partitioner", "crc32"),
    ]);
    let topic = "[topics.t.config]\ncleanup.policy = ['delete', 'compact']\nkey.index = true\n";
    for text in [
        "",
        "topics.other.absent = true\nqueues.t = { lease = '30000ms', topics = [] }",
        &format!("{topic}'retention.ms' = '24h'\n[clusters.dev]"),
        &format!(
            "{topic}'retention.ms' = 1|[clusters.main]\nid = 'east'\ntopics.t.config.retention.ms = '1d'"
        ),
    ] {
        assert_eq!(plan(&state, text).unwrap().changes.len(), 0, "{text}");
    }
}

#[test]
fn only_changes_that_destroy_or_move_records_have_an_impact() {
    let day = 86_400_000;
    for (old, new, extent) in [
        (("retention.ms", "-1"), "", Some(Extent::OlderThanMs(7 * day))),
        (("retention.ms", "1000"), "", None),
        (("cleanup.policy", "compact"), "", Some(Extent::OlderThanMs(7 * day))),
        (
            ("cleanup.policy", "compact"),
            "config = { cleanup.policy = 'compact', retention.ms = 1 }",
            None,
        ),
        (("remote.storage.enable", "true"), "", Some(Extent::OnlyInBucket)),
        (("key.partitioner", "crc32"), "", Some(Extent::All)),
        (("flush.ms", "1"), "config.cleanup.policy = 'compact'", Some(Extent::All)),
        (("flush.ms", "1"), "config.retention.bytes = '1kB'", Some(Extent::BeyondBytes(1000))),
        (("flush.ms", "1"), "partitions = 3", Some(Extent::All)),
        (("flush.ms", "1"), "replication_factor = 4", Some(Extent::All)),
        (("flush.ms", "1"), "absent = true", Some(Extent::All)),
    ] {
        let plan = plan(&state(&[old]), &format!("[topics.t]\n{new}")).unwrap();
        assert!(plan.changes[0].unmeasured.iter().map(|it| it.1).eq(extent), "{old:?} to {new}");
    }
    let state = State {
        topic_defaults: [("retention.ms".into(), "5".into())].into(),
        ..state(&[("retention.ms", "1000")])
    };
    assert_eq!(
        plan(&state, "[topics.t]").unwrap().changes[0].unmeasured[0].1,
        Extent::OlderThanMs(5)
    );

    for (new, is_safe) in [
        ("lease = '1m'", true),
        ("max_length = 5", true),
        ("max_length = 5\noverflow = 'dead-letter'", false),
        ("ttl = '1h'", false),
        ("keep = '1d'", false),
        ("remove_topics = 't'", false),
        ("absent = true", false),
    ] {
        let plan = plan(&state, &format!("[queues.t]\n{new}")).unwrap();
        assert_eq!(
            ["other", "t", "*"].map(|it| plan.check_consent(&[it.into()]).is_ok()),
            [is_safe, true, true],
            "{new}"
        );
    }
}

#[test]
fn a_partition_without_a_response_does_not_count_as_empty() {
    let log = v1::PartitionLog {
        log_start_offset: 10,
        high_watermark: 110,
        log_bytes: 4_000_000,
        records_since: Some(25),
        ..Default::default()
    };
    let logs = [log.clone(), v1::PartitionLog { records_since: None, ..log }];
    assert_eq!(
        amount(Extent::OlderThanMs(1), &logs, 3),
        "up to 75 of 100 records (about 3.0 MB), and an unknown number in 2 of 3 partitions"
    );
    assert_eq!(
        amount(Extent::BeyondBytes(3_000_000), &logs, 2),
        "up to 50 of 200 records (about 2.0 MB)"
    );
}

#[test]
fn a_standby_keeps_what_its_mirror_copies() {
    let mut state = state(&[]);
    state.topics.values_mut().for_each(|it| it.is_mirrored = true);
    let plan =
        plan(&state, "topics.t.partitions = 9\nqueues.t.absent = true\nusers.u.superuser = true")
            .unwrap();
    assert_eq!(
        (plan.warnings.len(), plan.changes.len(), &*plan.changes[0].resource),
        (2, 1, "user u")
    );
}

#[test]
fn the_limit_on_users_is_checked_in_advance() {
    let users = (1..ottla_metadata::controller::MAX_USERS)
        .map(|it| (it.to_string(), v1::User::default()))
        .collect();
    let error = plan(
        &State { users, ..State::default() },
        "users.a.superuser = true\nusers.b.superuser = true",
    )
    .err()
    .unwrap();
    assert!(error.to_string().starts_with("a:2: user b: a cluster can have"), "{error}");
}
