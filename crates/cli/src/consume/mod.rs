//! `ottla consume`: prints the records of a topic to standard output.

mod alone;
mod group;
mod position;
mod printer;
pub(crate) mod render;
mod template;

pub(crate) use position::{doubt, parse_from};
pub(crate) use render::optional as json_bytes;

use crate::connection::Connection;
use ottla_cli::output::Format;
use ottla_client::IsolationLevel;
use position::{Begin, Until, parse_begin, parse_until};
use std::process::ExitCode;
use template::Template;

/// Read a topic's records to standard output.
///
/// As text, each record is its value and a newline, or what --output says; as JSON, an object with
/// topic, offset, partition, timestamp, key, value and headers. The records of a partition come in
/// order, those of different partitions as they arrive. New partitions of the topic are read too,
/// from their start, unless --until is given.
///
/// With --group it is a member of a consumer group: it shares the partitions with the other
/// members, continues where the group stopped, and commits what it has printed, also when it ends
/// by SIGINT or SIGTERM. With --until it exits when the group has read everything up to there.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla consume orders --until end        everything there is, then exit
  ottla consume orders --from end         only what comes from now on
  ottla consume orders --from -10         and the last ten of each partition
  ottla consume orders refunds --from @2026-12-24 --until @2026-12-25
  ottla consume orders --from @-10m --format json
  ottla consume history --partition 0 --from 1000 --max 10
  ottla consume orders refunds --group billing  as a member of a group
  ottla consume --pattern 'orders-.*' --group audit
  ottla consume orders --output '%t-%p@%o %d %k: %v\\n'
  ottla consume orders --until end --format json \\
      | ottla produce copy --input json

--output takes these; what stands between them is written as it is:
  %t topic   %p partition   %o offset   %h headers, as name=value,name=value
  %k key     %K its bytes   %v value    %V its bytes (-1: null)
  %m milliseconds since 1970            %d date and time     %% a percent sign
  \\n newline   \\t tab   \\r carriage return   \\0 NUL   \\\\ backslash
  \\xHH any byte")]
pub(crate) struct Args {
    /// The topics.
    #[arg(value_name = "TOPIC", required_unless_present = "pattern")]
    topics: Vec<String>,

    /// Read as a member of this group.
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,

    /// All topics whose whole name matches this regular expression, those to come
    /// included.
    #[arg(long, value_name = "REGEX", requires = "group")]
    pattern: Option<String>,

    /// Static member name: it gets its partitions back if it returns within the session.
    #[arg(long, value_name = "NAME", requires = "group")]
    instance: Option<String>,

    /// Where to begin in each partition: start, end, an offset, -N for the last N, or @TIME,
    /// which is milliseconds since 1970, 2026-01-31T12:00:00+02:00 (UTC if it names no zone), or
    /// @-1h for an hour ago. With --group start or end, for where the group has committed
    /// nothing yet.
    #[arg(long, short_alias = 'o', alias = "offset", value_name = "POSITION", default_value = "start", value_parser = parse_begin, allow_hyphen_values = true)]
    from: Begin,

    /// Read only this partition.
    #[arg(long, value_name = "P")]
    partition: Option<u32>,

    /// Exit after this many records.
    #[arg(long, alias = "max-messages", value_name = "N")]
    max: Option<u64>,

    /// Stop at this offset of each partition, at the first record of this @TIME or later, or at the
    /// end as of now. Later records are not read.
    #[arg(long, value_name = "end|OFFSET|@TIME", value_parser = parse_until)]
    until: Option<Until>,

    /// How each record is written, with placeholders such as %k and %v: see below. No
    /// newline is added.
    #[arg(long, value_name = "TEMPLATE", value_parser = Template::parse, conflicts_with = "format")]
    output: Option<Template>,

    /// What --output writes for a key, a value or a header's value that is null.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        requires = "output",
        hide_default_value = true
    )]
    null: String,

    /// Read from in-sync followers in this rack where the leader is elsewhere. The
    /// records are the same, perhaps a moment later.
    #[arg(long, value_name = "RACK")]
    rack: Option<String>,

    /// Which records of transactions are read. With read-committed only those of committed ones:
    /// an open one holds back all that comes after it began.
    #[arg(long, value_name = "LEVEL", default_value = "read-uncommitted")]
    isolation: Isolation,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

impl From<Isolation> for IsolationLevel {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::ReadUncommitted => Self::ReadUncommitted,
            Isolation::ReadCommitted => Self::ReadCommitted,
        }
    }
}

impl Args {
    pub(crate) fn format(&self) -> Format {
        self.connection.format
    }
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.group.clone() {
        Some(group) => group::run(&args, &group).await,
        None => alone::run(args).await,
    }
}
