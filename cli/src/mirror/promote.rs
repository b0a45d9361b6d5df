//! `ottla mirror promote` and `ottla mirror reverse`.

use super::describe::{errors, partition_table};
use super::{Named, json, section, source};
use crate::connection::Connection;
use anyhow::Context as _;
use ottla_cli::failure::warn;
use ottla_cli::flags::span;
use ottla_cli::output::{Format, count, printable};
use ottla_client::{Admin, Client, ClientError, Credentials, HostPort, v1};
use ottla_profiles::ProfileFile;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Stop copying, and make the topics writable. This cannot be undone.
///
/// Stop the source's producers and consumers first. The command waits for the copy to catch up, and
/// fails unless all records and group offsets are here. With --force, it promotes immediately and
/// reports what may be missing.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror promote old-kafka
  ottla mirror promote old-kafka --topic orders --topic refunds --wait 1h
  ottla mirror promote east --force       # the source is lost")]
pub(crate) struct Promote {
    /// Promote only this topic, and keep copying the others. Repeatable.
    #[arg(long = "topic", alias = "topics", value_name = "TOPIC")]
    topics: Vec<String>,

    /// Promote without contacting the source, even if records are missing.
    #[arg(long)]
    force: bool,

    /// How long to wait for the copy to catch up.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = span)]
    wait: Duration,

    #[command(flatten)]
    mirror: Named,
}

/// Swap the roles of two Ottla clusters, without copying records again.
///
/// Run it against the cluster that has the mirror, after stopping the other cluster's clients. It
/// makes the other cluster's topics read-only, promotes them here, and creates a mirror with the
/// same name there. After a forced promotion, it turns the recovered cluster into the copy: records
/// that only it has move to another topic there. If the command is interrupted, run it again.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla mirror reverse east --other-bootstrap east:7401 \\
      --kafka-address west:9092
  ottla mirror reverse east --profile west --other-profile east \\
      --kafka-address west:9092 --kafka-config west.properties")]
pub(crate) struct Reverse {
    /// gRPC addresses of the other cluster, which is the mirror's source. The connection uses the
    /// same TLS settings and login as the one to this cluster.
    #[arg(long, value_name = "HOST:PORT[,…]", required_unless_present = "other_profile")]
    other_bootstrap: Option<String>,

    /// Profile with the other cluster's addresses, TLS settings and login.
    #[arg(long, value_name = "PROFILE", conflicts_with = "other_bootstrap")]
    other_profile: Option<String>,

    /// Kafka addresses of this cluster, as the other cluster reaches them. Defaults to
    /// bootstrap.servers in --kafka-config.
    #[arg(long, value_name = "HOST:PORT[,…]", required_unless_present = "kafka_config")]
    kafka_address: Option<String>,

    /// Kafka client properties with which the other cluster logs in to this one.
    #[arg(long, value_name = "FILE")]
    kafka_config: Option<PathBuf>,

    /// How long to wait for the copy to catch up.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = span)]
    wait: Duration,

    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn promote(args: &Promote) -> anyhow::Result<()> {
    let Named { name, connection } = &args.mirror;
    let admin = connection.client().await?.admin();
    let (topics, force) = (args.topics.clone(), args.force);
    let request = v1::PromoteMirrorRequest { name: name.clone(), topics, force };
    let attempt = || admin.promote_mirror(request.clone());
    let promoted = until_caught_up(args.wait, connection.format, attempt).await?;
    Ok(connection.format.print(|| text(name, &promoted, force), || json::promotion(&promoted))?)
}

pub(super) async fn reverse(args: &Reverse) -> anyhow::Result<()> {
    let Named { name, connection } = &args.mirror;
    let back = source::load(args.kafka_address.as_deref(), args.kafka_config.as_deref());
    let back = back.map_err(anyhow::Error::msg)?;
    if back.bootstrap_servers.is_empty() {
        anyhow::bail!("pass --kafka-address, or set bootstrap.servers in --kafka-config");
    }
    let admin = connection.client().await?.admin();
    let other = Box::pin(args.other()).await.context("connecting to the other cluster")?.admin();
    let mirror = args.mirror.fetch(&admin, false).await?;
    let is_failback = mirror.state() == v1::MirrorState::Promoted;
    let unmatched =
        if is_failback { groups_only_in_other(&admin, &other).await? } else { Vec::new() };
    // Before anything changes, because a repeated command no longer finds them.
    unmatched.iter().for_each(|it| warn(it, connection.format));
    if is_failback {
        check_partition_counts(&mirror, &admin, &other).await?;
    }
    let attempt = || Box::pin(admin.reverse_mirror(name, &other, back.clone()));
    let result = until_caught_up(args.wait, connection.format, attempt).await;
    if result.is_err()
        && let Ok(mirrors) = other.describe_mirrors(name, false).await
        && mirrors.iter().any(|mirror| mirror.state() == v1::MirrorState::Waiting)
    {
        let advice = format!(
            "the other cluster's topics are now read-only. Run this command again to finish, or \
             run `ottla mirror promote {name} --force` against the other cluster to go back"
        );
        warn(&advice, connection.format);
    }
    let mut promoted = result?;
    let compared = until_compared(args, &other).await;
    if compared.is_err() {
        promoted.warnings.iter().for_each(|it| warn(it, connection.format));
    }
    promoted.warnings.extend(unmatched);
    promoted.warnings.extend(
        compared.context(
            "the topics are writable here, but the other cluster does not copy them all",
        )?,
    );
    let text = || {
        format!(
            "reversed mirror {name}: the topics are writable here, and the other cluster copies \
             them{}",
            section("warnings", &promoted.warnings)
        )
    };
    Ok(connection.format.print(text, || json::promotion(&promoted))?)
}

/// A partition that only the other cluster has could never be compared.
async fn check_partition_counts(
    mirror: &v1::Mirror,
    here: &Admin,
    other: &Admin,
) -> anyhow::Result<()> {
    let counts = BTreeMap::from_iter(
        here.list_topics().await?.into_iter().map(|it| (it.name, it.partitions)),
    );
    let originals = BTreeSet::from_iter(mirror.topics.iter().map(|it| &it.source_topic_id));
    let mut grown = other.list_topics().await?;
    grown.retain(|it| {
        originals.contains(&it.topic_id)
            && counts.get(&it.name).is_some_and(|count| *count < it.partitions)
    });
    let commands = Vec::from_iter(
        grown
            .iter()
            .map(|it| format!("`ottla topic alter {} --partitions {}`", it.name, it.partitions)),
    );
    anyhow::ensure!(
        commands.is_empty(),
        "nothing was changed, because the other cluster has more partitions. First run {} against this cluster",
        commands.join(" and ")
    );
    Ok(())
}

/// Describes the groups and queues that were never copied here, or were deleted here during the outage.
async fn groups_only_in_other(here: &Admin, other: &Admin) -> Result<Vec<String>, ClientError> {
    let groups = async |admin: &Admin| {
        let groups =
            admin.list_groups().await?.into_iter().map(|it| format!("group `{}`", it.group));
        let queues =
            admin.list_share_groups().await?.into_iter().map(|it| format!("queue `{}`", it.group));
        Ok::<BTreeSet<_>, ClientError>(groups.chain(queues).collect())
    };
    let groups = (&groups(other).await? - &groups(here).await?).into_iter();
    Ok(groups
        .map(|it| {
            format!(
                "only the other cluster had {it}, which is deleted there if the mirror selects it"
            )
        })
        .collect())
}

/// Waits until the other cluster has compared its logs with this one's, and returns the differences.
async fn until_compared(args: &Reverse, other: &Admin) -> anyhow::Result<Vec<String>> {
    let deadline = Instant::now() + args.wait;
    let (format, mut reported) = (args.mirror.connection.format, BTreeSet::new());
    loop {
        let mirror = args.mirror.fetch(other, false).await?;
        if mirror.lag.is_some_and(|lag| lag.records.is_some()) {
            return Ok(mirror
                .warnings
                .iter()
                .map(|it| format!("in the other cluster, {it}"))
                .collect());
        }
        let mut causes = [errors(&mirror.topics), mirror.problems.clone()].concat();
        if causes.is_empty() {
            causes.push("the logs are still being compared".to_owned());
        }
        if mirror.state() == v1::MirrorState::Stopped || Instant::now() >= deadline {
            anyhow::bail!("{}", causes.join("; "));
        }
        for cause in causes.into_iter().filter(|it| reported.insert(it.clone())) {
            report_wait(&format!("in the other cluster, {cause}"), args.wait, format);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

impl Reverse {
    async fn other(&self) -> anyhow::Result<Client> {
        let own = &self.mirror.connection;
        let Some(name) = &self.other_profile else {
            let bootstrap = self.other_bootstrap.clone().unwrap_or_default();
            return Ok(Connection { bootstrap, profile: None, ..own.clone() }.client().await?);
        };
        let profile = ProfileFile::open()?.get(name)?;
        let file = |setting: &str| profile.get(setting).map(PathBuf::from);
        let credentials = Credentials {
            tls_ca: file("tls_ca"),
            tls_certificate: file("tls_certificate"),
            tls_key: file("tls_key"),
            user: profile.get("user").cloned(),
            password_file: file("password_file"),
            token_file: None,
        };
        let bootstrap = HostPort::parse_list(profile.get("bootstrap").map_or("", String::as_str))?;
        Ok(credentials.connect(&bootstrap, own.options()).await?)
    }
}

/// Repeats `attempt` for up to `wait`, while it fails only because the copy is behind.
async fn until_caught_up<T, F: Future<Output = Result<T, ClientError>>>(
    wait: Duration,
    format: Format,
    mut attempt: impl FnMut() -> F,
) -> Result<T, ClientError> {
    let (deadline, mut is_first) = (Instant::now() + wait, true);
    loop {
        let result = attempt().await;
        let error = result.as_ref().err().and_then(ClientError::api);
        let behind = error.filter(|error| error.metadata.contains_key("catching_up"));
        let Some(behind) = behind.filter(|_| Instant::now() < deadline) else { return result };
        if std::mem::take(&mut is_first) {
            report_wait(&behind.message, wait, format);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn report_wait(cause: &str, wait: Duration, format: Format) {
    if format == Format::Text {
        warn(&format!("{cause}; waiting for up to {}", humantime::format_duration(wait)), format);
    }
}

fn text(name: &str, promoted: &v1::PromoteMirrorResponse, is_forced: bool) -> String {
    let (name, topics) = (printable(name), &promoted.topics);
    let done = format!("promoted {} of mirror {name}", count(topics.len() as u64, "topic"));
    let text = if topics.is_empty() {
        format!("no topic of mirror {name} was left to promote")
    } else if is_forced {
        format!(
            "{done} without verification\n\n{}\n\nMISSING counts the offsets that the source had \
             at the last contact; it may have accepted more since. `-` means unknown.{}",
            partition_table(topics, "MISSING"),
            section("partitions that were not copying", &errors(topics)),
        )
    } else {
        let verdict = if promoted.warnings.is_empty() {
            "nothing is missing"
        } else {
            "the copy has caught up, but see the warnings"
        };
        format!(
            "{done}; {verdict}. Restart the clients with this cluster's addresses\n\n{}",
            partition_table(topics, "MISSING")
        )
    };
    text + &section("warnings", &promoted.warnings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::parse;
    use ottla_proto::ApiError;
    use std::future::ready;

    #[tokio::test(start_paused = true)]
    async fn only_a_copy_that_is_catching_up_is_awaited() {
        let not_ready = ApiError::new(v1::ErrorReason::MirrorNotReady, "not ready");
        let behind = not_ready.clone().with("catching_up", true);
        for (error, wait_ms, expected) in
            [(&behind, 1000, (true, 4)), (&behind, 250, (false, 2)), (&not_ready, 1000, (false, 1))]
        {
            let mut attempts = 0;
            let attempt = || {
                attempts += 1;
                ready(if attempts < 4 { Err(error.clone().into()) } else { Ok(()) })
            };
            let result =
                until_caught_up(Duration::from_millis(wait_ms), Format::Json, attempt).await;
            assert_eq!((result.is_ok(), attempts), expected);
        }
    }

    #[test]
    fn a_forced_promotion_shows_what_may_be_missing() {
        let partition = v1::MirrorPartition {
            partition: 0,
            state: v1::MirrorState::Retrying.into(),
            end_offset: Some(90),
            source_end_offset: Some(100),
            lag: Some(v1::MirrorLag { records: Some(10), ms: Some(12_000) }),
            error: "down\x07".into(),
        };
        let topic =
            v1::MirrorTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
        let (topics, warnings) = (vec![topic], vec!["group \x1b".into()]);
        let promoted = v1::PromoteMirrorResponse { header: None, topics, warnings };
        let forced = text("m", &promoted, true);
        for expected in [
            "TOPIC  PARTITION  STATE     END  SOURCE END  MISSING  BEHIND\n",
            "t      0          retrying  90   100         10       12s\n",
            r"t-0 (retrying): down\u{7}",
            r"group \u{1b}",
        ] {
            assert!(forced.contains(expected), "{forced}");
        }
        assert!(!forced.contains("nothing is missing"));
        assert!(!text("m", &promoted, false).contains("nothing is missing"));
        let promoted = v1::PromoteMirrorResponse { warnings: Vec::new(), ..promoted };
        assert!(text("m", &promoted, false).contains("nothing is missing"));
    }

    #[test]
    fn reverse_needs_exactly_one_other_cluster() {
        let parses = |flags| parse(&format!("reverse m --kafka-address w:1{flags}")).is_ok();
        assert!(parses(" --other-bootstrap e:1") && parses(" --other-profile e"));
        assert!(!parses("") && !parses(" --other-bootstrap e:1 --other-profile e"));
    }
}
