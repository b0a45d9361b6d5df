//! Every command against `ottla dev --secure`, logged in with a password.

use super::{next_event, ottla, stderr};
use ottla_client::{
    ClientOptions, Credentials, HostPort, Producer, ProducerOptions, ProducerRecord,
};
use std::collections::BTreeSet;
use std::io::BufReader;
use std::path::Path;
use std::process::{Child, Output, Stdio};

/// Command lines in the order in which they run, each with a text that its output contains. A
/// text after `!` belongs to a failure that the cluster reports after authorizing the request.
const COMMANDS: &[(&str, &str)] = &[
    ("cluster info", "LISTENER"),
    ("cluster health --watch --exit-when-healthy", "healthy"),
    // So that `cluster disk` does not depend on this machine's free space.
    ("cluster config --set disk_alert_free_bytes=0", "disk_alert_free_bytes"),
    ("cluster features --upgrade", "level"),
    ("cluster new-id", "-"),
    ("topic create jobs --partitions 1 --replication-factor 2", "jobs"),
    ("topic list", "jobs"),
    ("cluster disk", "node-3"),
    ("cluster clients", "grpc"),
    ("cluster check", "write and read"),
    ("topic alter jobs --config retention.ms=3600000", "1h"),
    ("topic describe jobs", "retention.ms"),
    ("topic elect jobs --partition 0", "jobs"),
    ("produce jobs", "2 records"),
    ("consume jobs --group readers --from start --max 2", "two"),
    ("topic create keyed --config key.index=true --config retention.ms=-1", "keyed"),
    ("produce keyed --key a", "2 records"),
    ("get keyed a", "two"),
    ("topic delete keyed --now", "keyed"),
    ("group list", "readers"),
    ("group seek readers jobs --to start", "WAS"),
    ("group describe readers", "jobs"),
    ("queue set jobs --topic jobs --max-deliveries 3", "3"),
    ("queue list", "jobs"),
    ("queue describe jobs", "jobs"),
    ("queue peek jobs", "one"),
    ("queue cancel jobs --partition 0 --offset 0", "1"),
    ("topic create jobs-dead", "jobs-dead"),
    ("queue redrive jobs", "0"),
    ("queue work jobs --max 1 -- cat", "two"),
    ("queue bind jobs jobs --routing-key a", "1 binding"),
    ("queue unbind jobs jobs --routing-key a", "0 bindings"),
    ("queue push jobs --remove", "no longer pushes"),
    ("queue purge jobs", "cancelled"),
    ("queue delete jobs", "jobs"),
    ("transaction list", "open-one"),
    ("transaction describe open-one", "transfers"),
    ("transaction abort open-one", "open-one"),
    ("backup create backup", "backup"),
    ("backup verify backup", "clean"),
    ("backup restore backup --topic jobs --as copy --replication-factor 3", "2 records"),
    ("consume copy --until end", "two"),
    ("group delete readers", "readers"),
    ("cluster debug-bundle --output bundle.tar.gz --format json", "\"missing\":[]"),
    ("user create shop", "password"),
    ("user password shop", "password"),
    ("user list", "shop"),
    ("acl add shop write --transactional-id-prefix shop- --topic jobs", "added 2"),
    ("acl add shop write --topic jobs --host localhost", "!IP address"),
    ("acl add other write --group g", "no request needs Write"),
    ("acl add other read --group g* --deny", "not a wildcard"),
    ("acl check shop write --transactional-id shop-1", "allowed"),
    ("acl list", "shop-"),
    ("acl remove shop write --topic jobs", "removed 1"),
    ("user delete shop --format json", "\"removed_acls\":1"),
    // The cluster is its own source, so a topic that matches is in the way.
    (
        "mirror check --source $KAFKA --source-config client.properties --topics jobs",
        "!exists here",
    ),
    ("mirror create own --source $KAFKA --source-config client.properties --topics none", "own"),
    ("mirror list", "own"),
    ("mirror alter own --bytes-per-second 1MB", "own"),
    ("mirror pause own", "own"),
    ("mirror reverse own --other-bootstrap $BOOTSTRAP --kafka-address $KAFKA", "!is paused"),
    ("mirror resume own", "own"),
    ("mirror describe own", "SASL_SSL (SCRAM-SHA-512)"),
    ("mirror verify own", "!has no topics"),
    ("mirror promote own", ""),
    ("mirror rollback own", "!no promoted topics"),
    ("mirror delete own", "own"),
    ("schema register jobs-value schema.avsc", "version 1"),
    ("schema check jobs-value schema.avsc", "compatible with"),
    ("schema config jobs-value --compatibility full", "FULL"),
    ("schema list", "AVRO"),
    ("schema show jobs-value", "\"int\""),
    (
        "schema copy --from https://$REST --registry-ca dev/certs/ca.pem --registry-credentials login",
        "1 subject",
    ),
    ("apply cluster.toml --dry-run", "!+ request_rate = 5"),
    ("apply cluster.toml", "made 1 change"),
    ("export", "[quotas.batch]\nrequest_rate = 5"),
    ("schema delete jobs-value", "jobs-value: 1"),
    ("topic alter jobs --config remote.storage.enable=true", "jobs"),
    ("bucket flush", "has all positions"),
    ("bucket status", "jobs"),
    ("bucket verify --deep", "0 problems"),
    ("bucket restore --dry-run", "!already belongs to this cluster"),
    ("topic reassign jobs --partition 0 --replicas 1,2,3", "jobs"),
    ("cluster rebalance --dry-run", ""),
    ("cluster autopilot advise --unpin jobs", "advise"),
    ("cluster maintenance 3 --for 2h", "maintenance"),
    ("cluster restart-check 2 --wait", "2"),
    ("cluster drain 3 --status", "3"),
    ("cluster add 3", "3"),
    ("cluster accept-loss --yes", "no partition"),
    ("cluster replace-disk 3", "!NODE_IN_USE"),
    ("cluster remove 3", "!NODE_IN_USE"),
    ("topic delete-records jobs --before end", "jobs"),
    ("topic delete jobs", "jobs"),
    ("topic list --deleted", "jobs"),
    ("topic restore jobs", "restored topic jobs"),
    ("topic delete jobs --now", "jobs"),
    (
        "bench produce --bootstrap $BOOTSTRAP --partitions 1 --duration 200ms --warm-up 0s",
        "records",
    ),
    ("topic list --deleted --format json", r#""topics":[]"#),
    ("node health --http $HTTP", "ready"),
    ("node --config dev/node-1/ottla.toml --check", "valid"),
    ("node format --config dev/node-1/ottla.toml", "already formatted"),
    ("node check-rollout --config dev/node-1/ottla.toml --no-restarts", "is safe"),
    ("node check-rollout --config dev/node-1/ottla.toml --replicas 2", "!cluster drain 3"),
    ("node check-rollout --config dev/node-1/ottla.toml --cluster-id b", "!cannot change"),
    ("node reference", "listeners"),
    ("node inventory --config dev/node-1/ottla.toml --output inventory", "!in use"),
    ("node mark-restored --config dev/node-1/ottla.toml", "!in use"),
    ("node recover-quorum --config dev/node-1/ottla.toml", "!in use"),
    ("node recover-logs --config dev/node-1/ottla.toml", "!in use"),
    ("log verify $SEGMENT", ""),
    ("log dump $SEGMENT", ""),
    ("certs ca --dir other", "ca.pem"),
    ("certs node one --dir other --host one.example.net", "one.pem"),
    ("certs client alice --dir other", "alice.pem"),
    ("certs kubernetes ottla --host one.example.net", "!must run in a pod"),
    ("cluster init shop one.example.net", "profile use shop"),
    ("profile set other --bootstrap $BOOTSTRAP", "other"),
    ("profile list", "dev"),
    ("profile use other", "other"),
    ("profile unuse", ""),
    ("profile delete other", "other"),
    ("completion bash", "ottla"),
];

struct Dev(Child);

impl Drop for Dev {
    fn drop(&mut self) {
        // Fails only if the process has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The commands that `--help` lists below `path`, and `path` itself unless it only groups them.
fn commands(path: &str) -> Vec<String> {
    let help = ottla().args(path.split_whitespace()).arg("--help").output().expect("started");
    let help = String::from_utf8(help.stdout).expect("UTF-8");
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let names = listed.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    let names = names.filter_map(|line| line.split_whitespace().next()).filter(|it| *it != "help");
    // Another program, whose commands start clusters of their own.
    let below =
        names.filter(|_| path != "bench").flat_map(|it| commands(format!("{path} {it}").trim()));
    let mut all: Vec<_> = below.collect();
    all.extend((all.is_empty() || path == "node").then(|| path.to_owned()));
    all
}

#[test]
fn the_table_has_every_command() {
    let is_listed = |name: &String| {
        COMMANDS.iter().any(|(line, _)| format!("{line} ").starts_with(&format!("{name} ")))
    };
    let missing: BTreeSet<_> = commands("").into_iter().filter(|name| !is_listed(name)).collect();
    assert_eq!(missing, ["dev".to_owned()].into(), "`dev` starts the cluster");
}

/// Leaves the transaction `open-one` open.
async fn open_transaction(bootstrap: &str, credentials: Credentials) -> anyhow::Result<impl Sized> {
    let client =
        credentials.connect(&HostPort::parse_list(bootstrap)?, ClientOptions::default()).await?;
    let topic = ottla_client::NewTopic { name: "transfers".to_owned(), ..Default::default() };
    client.admin().create_topic(topic).await?;
    let transactional_id = Some("open-one".to_owned());
    let producer =
        Producer::new(&client, ProducerOptions { transactional_id, ..Default::default() });
    let transaction = producer.begin().await?;
    producer.send_and_wait("transfers", ProducerRecord::value("uncommitted")).await?;
    Ok((producer, transaction))
}

fn first_segment(dir: &Path) -> Option<String> {
    let mut entries = std::fs::read_dir(dir).ok()?.flatten().map(|entry| entry.path());
    entries.find_map(|path| match path.extension() {
        Some(extension) if extension == "log" => Some(path.display().to_string()),
        _ => first_segment(&path),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_works_on_a_secured_cluster() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut dev = ottla();
    dev.args(["dev", "--secure", "--any-port", "--format", "json", "--dir"])
        .arg(dir.path().join("dev"));
    let mut dev = Dev(dev.stdout(Stdio::piped()).spawn()?);
    let mut output = BufReader::new(dev.0.stdout.take().expect("piped"));
    let mut events = Vec::new();
    while events.last().is_none_or(|event: &serde_json::Value| event["event"] != "ready") {
        events.push(next_event(&mut output).expect("ready before the output ends"));
    }
    let field =
        |name: &str| events.iter().find_map(|event| event[name].as_str()).expect("announced");
    let ca = dir.path().join("dev/certs/ca.pem");
    let credentials = Credentials {
        tls_ca: Some(ca.clone()),
        user: Some("admin".to_owned()),
        password_file: Some(field("password_file").into()),
        ..Credentials::default()
    };
    let _open = open_transaction(field("bootstrap"), credentials).await?;
    std::fs::write(dir.path().join("input"), "one\ntwo\n")?;
    let password = std::fs::read_to_string(field("password_file"))?;
    std::fs::write(dir.path().join("schema.avsc"), "\u{feff}\"int\"\r\n")?;
    std::fs::write(dir.path().join("cluster.toml"), "quotas.batch.request_rate = 5")?;
    std::fs::write(dir.path().join("login"), format!("admin:{password}"))?;
    let properties = format!(
        "security.protocol=SASL_SSL\nssl.ca.location=dev/certs/ca.pem\n\
         sasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password={password}"
    );
    std::fs::write(dir.path().join("client.properties"), properties)?;

    let mut failures = Vec::new();
    for (line, expected) in COMMANDS {
        let segment = first_segment(&dir.path().join("backup")).unwrap_or_default();
        let line = line.replace("$BOOTSTRAP", field("bootstrap")).replace("$HTTP", field("http"));
        let line = line.replace("$KAFKA", field("kafka")).replace("$REST", field("rest"));
        let mut command = ottla();
        command.args(line.replace("$SEGMENT", &segment).split(' ')).current_dir(dir.path());
        command.env("OTTLA_PROFILES", field("profiles")).env_remove("KUBERNETES_SERVICE_PORT");
        if line.starts_with("bench") {
            // It ignores profiles.
            command.env("OTTLA_TLS_CA", &ca).env("OTTLA_USER", "admin");
            command.env("OTTLA_PASSWORD_FILE", field("password_file"));
        }
        let output: Output =
            command.stdin(std::fs::File::open(dir.path().join("input"))?).output()?;
        let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), stderr(&output));
        let failure = expected.strip_prefix('!');
        if output.status.success() == failure.is_some()
            || !text.contains(failure.unwrap_or(expected))
        {
            failures
                .push(format!("ottla {line}: {}, expected {expected:?} in\n{text}", output.status));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
