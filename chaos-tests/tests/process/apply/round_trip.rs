//! Random files give a cluster a history. Its export then reproduces it on an empty one.

use super::{PUSH_ALLOW, apply, export, plan};
use crate::queues::client;
use anyhow::{Context as _, ensure};
use ottla_apply::Mode;
use ottla_chaos::process::Cluster;
use proptest::prelude::*;
use proptest::sample::select;
use std::time::Duration;

/// A declaration has at most one line of each group. `$` becomes a random text.
type Groups = &'static [&'static [&'static str]];

const TOPIC: Groups = &[
    &["config.retention.ms = '36h'", "config.retention.ms = -1", "config.retention.ms = 1001"],
    &["config.cleanup.policy = 'delete,compact'", "config.cleanup.policy = []"],
    &["config.segment.bytes = '1.5MB'", "config.segment.bytes = 4096"],
    &["config.flush.ms = 9223372036854775807", "config.min.cleanable.dirty.ratio = 0.25"],
    &[
        "config.preallocate = true",
        "config.segment.jitter.ms = 1000",
        "config.schema.value.validation = 'id'",
    ],
];
const QUEUE: Groups = &[
    &[
        "topics = []",
        "topics = 'a.b'",
        "bindings = [{ topic = 'a.b', routing_key = $ }, { topic = '1' }]",
        "bindings = [{ topic = '1', value_policy.k = [$, 1.5] }, { topic = '1', routing_pattern = 'a.#' }]",
    ],
    &["max_deliveries = 5", "max_deliveries = 84"],
    &[
        "lease = '90s'",
        "ordered = true",
        "ttl = '1d'",
        "begin = 'end'",
        "begin_within = '1h'",
        "keep = 0",
    ],
    &["overflow = 'dead-letter'", "priorities = true"],
    &["max_length = 7", "dead_letters = 'none'", "dead_letters = '007'"],
    &[
        "push = { url_file = 'url', secret_file = 'secret' }",
        "push = { url_file = 'url', secret_file = 'secret', headers_file = 'headers', concurrency = 2, paused = true }",
    ],
];
const SUBJECT: Groups = &[
    &["compatibility = 'none'", "compatibility = 'full-transitive'"],
    &["compatibility_policy = 'lenient'", "validate_new_schemas = false"],
    &[
        "absent = true",
        "breaking = true\ntype = 'avro'\ntext = '\"int\"'\nmetadata.properties.note = $",
        "breaking = true\ntype = 'avro'\ntext = '[\"null\", \"E\"]'\nreferences = { name = 'E', subject = 'shared' }",
        "breaking = true\ntype = 'json'\ntext = '{ \"type\": \"object\" }'",
        "breaking = true\ntype = 'protobuf'\ntext = 'message A { optional int32 b = 1; }'",
    ],
];
const USER: Groups = &[
    &["password_file = 'password'", "superuser = true", "absent = true"],
    &[
        "allow = { operations = ['read', 'DescribeConfigs'], topic_prefix = 'a.', group = [$, '*'] }",
        "allow = { operations = 'describe', cluster = [true, '*'], host = '::1' }",
    ],
    &["deny = { operations = 'all', transactional_id = $, host = '10.0.0.0/8' }"],
];
const QUOTA: Groups = &[
    &["producer_byte_rate = '1.5MiB'", "consumer_byte_rate = 0"],
    &["request_rate = 2048", "absent = true"],
];

const NAMES: &[&str] = &["a.b", "1", "config", "CN=é, \"O\"=../\\'"];

fn file(generation: usize) -> impl Strategy<Value = String> {
    let sections = [
        ("topics", &NAMES[..3], TOPIC),
        ("queues", NAMES, QUEUE),
        ("schemas", NAMES, SUBJECT),
        ("users", NAMES, USER),
        ("quotas", &["*", "user:CN=a,O=b", "user:*/client:c"], QUOTA),
    ];
    let mut lines = Vec::new();
    for (section, names, groups) in sections {
        for name in names {
            lines.push(Just(format!("[{section}.{name:?}]")).boxed());
            lines.extend(
                (section == "topics").then(|| Just(format!("partitions = {generation}")).boxed()),
            );
            lines.extend(groups.iter().map(|it| {
                (select([it, &[""][..]].concat()), "[\\PC\n\"'\\\\]{2,8}")
                    .prop_map(|(line, text)| {
                        line.replace('$', &toml::Value::from(text).to_string())
                    })
                    .boxed()
            }));
        }
    }
    let shared = serde_json::json!({ "type": "enum", "name": "E", "symbols": (["A", "B", "C"][..generation]) });
    lines.prop_map(move |it| format!("users.root.superuser = true\nschemas.shared = {{ type = 'avro', text = '{shared}' }}\n{}", it.join("\n")))
}

async fn check(files: &[String], interrupt_after: usize) -> anyhow::Result<()> {
    let (source, target) = tokio::try_join!(
        Cluster::start_patient_with(1, PUSH_ALLOW),
        Cluster::start_patient_with(1, PUSH_ALLOW)
    )?;
    let (dir, admin, other) =
        (source.dir(), client(&source).await?.admin(), client(&target).await?.admin());
    let receiver = std::net::TcpListener::bind("127.0.0.1:0")?;
    let secrets = [
        ("url", format!("http://{}/HIDE", receiver.local_addr()?)),
        ("secret", format!("whsec_{}", "HIDE".repeat(8))),
        ("headers", "Token: HIDE".into()),
        ("password", "HIDE".into()),
    ];
    secrets.iter().try_for_each(|(name, text)| std::fs::write(dir.join(name), text))?;
    let is_applied = async |text: &str| {
        let left = plan(&admin, dir, text, Mode::DryRun).await?.changes;
        ensure!(left.is_empty(), "{}\nremains of\n{text}", serde_json::json!(left));
        Ok(())
    };
    for text in files {
        let mut interrupted = plan(&admin, dir, text, Mode::Apply).await.context(text.clone())?;
        ensure!(!serde_json::json!(interrupted.changes).to_string().contains("HIDE"));
        interrupted.changes.truncate(interrupt_after);
        ottla_apply::execute(&admin, &interrupted, Duration::ZERO).await?;
        apply(&admin, dir, text).await?;
        is_applied(text).await?;
    }

    let exported = export(&admin).await?;
    ensure!(!exported.contains("HIDE") && exported.contains("partitions = 3"), "{exported}");
    is_applied(&exported).await?;
    std::fs::create_dir(dir.join("secrets"))?;
    for (path, kind) in exported
        .split('"')
        .filter_map(|it| Some((it, it.strip_prefix("secrets/")?.rsplit('.').next()?)))
    {
        std::fs::copy(dir.join(kind), dir.join(path))?;
    }
    is_applied(&exported).await?;
    apply(&other, dir, &exported).await.context(exported.clone())?;
    let again = export(&other).await?;
    ensure!(again == exported, "{exported}\nbecame\n{again}");
    Ok(())
}

proptest! {
    // Each case starts two clusters. PROPTEST_CASES sets another number.
    #![proptest_config(ProptestConfig { cases: 3, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn an_export_reproduces_its_cluster(files in [file(1), file(2), file(3)], interrupt_after in 0..20_usize) {
        tokio::runtime::Runtime::new()?.block_on(check(&files, interrupt_after)).unwrap();
    }
}
