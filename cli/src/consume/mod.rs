//! `ottla consume`: prints the records of a topic to standard output.

mod alone;
pub(crate) mod get;
mod group;
mod position;
mod printer;
pub(crate) mod render;
mod schemas;
mod template;
pub(crate) mod terminal;

pub(crate) use position::{doubt, parse_from};

use crate::connection::Connection;
use crate::filter::FilterArgs;
use ottla_cli::output::Format;
use ottla_client::IsolationLevel;
use position::{Begin, Until, parse_begin, parse_until};
use std::process::ExitCode;

/// Read records from topics and print them to standard output.
///
/// In text format, each record is printed as its value and a newline, or according to --output. In
/// JSON format, each record is an object with topic, offset, partition, timestamp, key, value and
/// headers. Records are ordered within a partition; partitions are interleaved as records arrive.
/// Partitions added later are read from their start, unless --until is set. On a terminal, control
/// characters in records are escaped; a pipe or a file gets the exact bytes.
///
/// With --group, the command joins a consumer group: it shares partitions with the other members,
/// resumes from the group's committed offsets, and commits what it has printed, including on SIGINT
/// or SIGTERM. With --until, it exits once the whole group has reached that position.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla consume orders --until end        # read existing records, then exit
  ottla consume orders --from end         # read only new records
  ottla consume orders --from -10         # last 10 per partition, then follow
  ottla consume orders refunds --from @2026-12-24 --until @2026-12-25
  ottla consume orders --from @-10m --format json
  ottla consume history --partition 0 --from 1000 --max 10
  ottla consume orders refunds --group billing    # join a consumer group
  ottla consume logs --routing-pattern '*.error'  # filter on the nodes
  ottla consume --pattern 'orders-.*' --group audit
  ottla consume orders --output '%t-%p@%o %d %k: %v\\n'
  ottla consume orders --until end --format json \\
      | ottla produce copy --input json

Placeholders and escapes for --output (other text is printed as is):
  %t topic   %p partition   %o offset   %h headers, as name=value,name=value
  %k key     %K key size    %v value    %V value size (in bytes; -1 if null)
  %m timestamp in Unix milliseconds     %d date and time     %% percent sign
  \\n newline   \\t tab   \\r carriage return   \\0 NUL   \\\\ backslash
  \\xHH any byte")]
pub(crate) struct Args {
    /// Topics to read.
    #[arg(value_name = "TOPIC", required_unless_present = "pattern")]
    topics: Vec<String>,

    /// Read as a member of this consumer group.
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,

    /// Subscribe to all topics whose full name matches this regular expression, including topics
    /// created later. Cannot be combined with --until.
    #[arg(long, value_name = "REGEX", requires = "group")]
    pattern: Option<String>,

    /// Instance ID for static membership. The member keeps its partitions if it rejoins within the
    /// session timeout.
    #[arg(long, value_name = "NAME", requires = "group")]
    instance: Option<String>,

    /// Continue at the earliest record if the group's offset is out of range, for example because
    /// retention deleted unread records. By default, that is an error.
    #[arg(long, requires = "group")]
    skip_deleted: bool,

    /// Start position in each partition: start, end, an offset, -N for the last N records, or
    /// @TIME. TIME is Unix time in milliseconds, a timestamp such as 2026-01-31T12:00:00+02:00 (UTC
    /// if no zone is given), or a relative time such as -1h for an hour ago. With --group, only
    /// start and end are allowed, and they apply to partitions without a committed offset.
    #[arg(long, short_alias = 'o', alias = "offset", value_name = "POSITION", default_value = "start", value_parser = parse_begin, allow_hyphen_values = true)]
    from: Begin,

    /// Read only this partition.
    #[arg(long, value_name = "P")]
    partition: Option<u32>,

    /// Exit after this many records.
    #[arg(long, alias = "max-messages", value_name = "N")]
    max: Option<u64>,

    /// Stop position in each partition: the current end, an offset, or the first record at or after
    /// @TIME. Records from that position on are not read.
    #[arg(long, value_name = "end|OFFSET|@TIME", value_parser = parse_until)]
    until: Option<Until>,

    /// Read from an in-sync follower in this rack if the leader is in another rack. Followers
    /// return the same records, possibly with a short delay.
    #[arg(long, value_name = "RACK")]
    rack: Option<String>,

    /// Transaction isolation level. read-uncommitted includes records of open and aborted
    /// transactions. read-committed skips aborted records and does not read past the start of an
    /// open transaction.
    #[arg(long, value_name = "LEVEL", default_value = "read-committed")]
    isolation: Isolation,

    #[command(flatten)]
    print: printer::PrintArgs,

    #[command(flatten)]
    filter: FilterArgs,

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
    args.filter.filter()?;
    match args.group.clone() {
        Some(group) => group::run(&args, &group).await,
        None => alone::run(args).await,
    }
}
