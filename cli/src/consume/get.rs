//! `ottla get`: prints the records of one key.

use super::printer::{Enough, PrintArgs, Printer};
use crate::connection::Connection;
use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::{Bytes, HistoryOptions};
use std::ffi::OsString;
use std::process::ExitCode;

/// Print the latest record of a key, or its history.
///
/// The topic needs the option key.index=true. Records are printed as by `ottla consume`, and the
/// offset of the latest one is the key's version. The command fails if the key has no record or,
/// without --history, if the latest one is a tombstone.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla get accounts alice
  ottla get accounts alice --history --output '%o %d %v\\n'
  ottla get accounts alice --history --reverse --max 10 --format json

`ottla consume --help` lists the placeholders of --output.")]
pub(crate) struct Args {
    /// Topic to read.
    topic: String,

    /// Key to look up.
    key: OsString,

    /// The key is given in Base64.
    #[arg(long)]
    base64: bool,

    /// Print all records of the key, oldest first.
    #[arg(long)]
    history: bool,

    /// Print the newest record first.
    #[arg(long, requires = "history")]
    reverse: bool,

    /// Start at this offset.
    #[arg(long, value_name = "OFFSET", requires = "history")]
    from: Option<u64>,

    /// Exit after this many records.
    #[arg(long, value_name = "N", requires = "history", value_parser = clap::value_parser!(u32).range(1..))]
    max: Option<u32>,

    #[command(flatten)]
    print: PrintArgs,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let (name, key) = (args.key.display(), args.key.as_encoded_bytes());
    let key = Bytes::from(if args.base64 {
        STANDARD.decode(key).context("the key is not Base64")?
    } else {
        key.to_vec()
    });
    let max = if args.history { args.max } else { Some(1) };
    let client = args.connection.client().await?;
    let topic = client.keys(&args.topic);
    let mut printer =
        Printer::with(&client, &args.print, args.connection.format, max.map(u64::from), None)?;
    let (newest_first, max_records) = (args.reverse || !args.history, max.unwrap_or(u32::MAX));
    let mut next = Some(HistoryOptions { newest_first, from: args.from, max_records });
    let mut must_warn = args.history;
    while let Some(options) = next {
        let page = topic.history(key.clone(), options).await?;
        if !page.is_complete && std::mem::take(&mut must_warn) {
            let warning = format!(
                "the history may be incomplete: records below offset {} were deleted",
                page.cleaned_offset
            );
            ottla_cli::failure::warn(&warning, args.connection.format);
        }
        ensure!(page.version.is_some(), "key `{name}` has no record in topic `{}`", args.topic);
        next = page.next;
        for record in &page.records {
            ensure!(
                args.history || record.value.is_some(),
                "key `{name}` was deleted at version {}",
                record.offset
            );
            if printer.record(&args.topic, page.partition, record)? == Enough::Yes {
                next = None;
                break;
            }
        }
        printer.flush()?;
    }
    Ok(ExitCode::SUCCESS)
}
