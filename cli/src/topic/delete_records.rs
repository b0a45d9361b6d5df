//! `ottla topic delete-records`: deletes the records at the start of a partition by hand.

use crate::connection::Connection;
use ottla_cli::output::{self, Format};
use ottla_client::Client;
use serde_json::json;
use std::str::FromStr;

/// Delete the oldest records of a topic, or all records with `--before end`.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla topic delete-records orders refunds --before end
  ottla topic delete-records orders --partition 0 --before 1200")]
pub(crate) struct DeleteRecords {
    /// Topic names.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,

    /// Delete records only from this partition.
    #[arg(long, value_name = "P")]
    partition: Option<u32>,

    /// Delete records below this offset, or all committed records with `end`.
    #[arg(long, value_name = "OFFSET|end")]
    before: Before,

    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Before {
    Offset(u64),
    End,
}

impl FromStr for Before {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "end" => Ok(Self::End),
            _ => text.parse().map(Self::Offset).map_err(|_| "is neither an offset nor end".into()),
        }
    }
}

pub(super) async fn run(
    client: &Client,
    args: DeleteRecords,
    format: Format,
) -> anyhow::Result<()> {
    let before = match args.before {
        Before::Offset(offset) => Some(offset),
        Before::End => None,
    };
    let admin = client.admin();
    let mut places = Vec::new();
    for name in &args.names {
        match args.partition {
            Some(partition) => places.push((name, partition)),
            None => places.extend((0..client.partitions(name).await?).map(|one| (name, one))),
        }
    }
    let mut done = Vec::new();
    for (name, partition) in places {
        let start = admin.delete_records(name, partition, before).await?;
        done.push(json!({ "topic": name, "partition": partition, "low_watermark": start }));
        if format == Format::Text {
            output::line(&format!(
                "{name}-{partition} starts at {start} on every in-sync replica"
            ))?;
        }
    }
    if format == Format::Json {
        output::json(&match (&*args.names, args.partition) {
            ([_], Some(_)) => done.remove(0),
            _ => json!({ "partitions": done }),
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_or_the_end() {
        assert_eq!("12".parse(), Ok(Before::Offset(12)));
        assert_eq!("end".parse(), Ok(Before::End));
        assert!("-1".parse::<Before>().is_err());
    }
}
