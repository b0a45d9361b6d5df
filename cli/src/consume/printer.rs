//! Prints records to standard output, in the requested format and up to the requested number.

use super::template::Template;
use super::terminal::displayed;
use super::{Args, render, schemas};
use anyhow::Context as _;
use ottla_cli::output::Format;
use ottla_cli::progress::{Progress, Unit, output_is_elsewhere};
use ottla_client::{Client, ReadBatch, Record};
use ottla_schemas::Decoder;
use std::borrow::Cow;
use std::io::{self, BufWriter, Write};

/// Bytes buffered before a write. When no record is waiting, the buffer is flushed earlier.
const OUTPUT_BUFFER_BYTES: usize = 256 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Enough {
    Yes,
    No,
}

#[derive(clap::Args)]
pub(super) struct PrintArgs {
    /// Template for each record, with placeholders such as %k and %v (see below). No newline is
    /// appended.
    #[arg(long, value_name = "TEMPLATE", value_parser = Template::parse, conflicts_with = "format")]
    output: Option<Template>,

    /// Text that --output prints for a null key, value or header value.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        requires = "output",
        hide_default_value = true
    )]
    null: String,

    /// Do not decode. By default, keys and values with a registered schema are printed as JSON, or
    /// added as decoded_key and decoded_value with --format json.
    #[arg(long)]
    raw: bool,

    #[command(flatten)]
    registry: crate::registry::RegistryArgs,
}

/// Output format of a record.
enum Shape {
    Raw,
    Json,
    /// A template, and the text for null.
    Template(Template, String),
}

pub(super) struct Printer<W> {
    out: W,
    shape: Shape,
    decoder: Option<Decoder>,
    progress: Progress,
    /// Records still to print; `None` for no limit.
    pub(super) left: Option<u64>,
}

impl Printer<BufWriter<io::StdoutLock<'static>>> {
    /// `total` is the number of records to expect, if known.
    pub(super) fn new(client: &Client, args: &Args, total: Option<u64>) -> anyhow::Result<Self> {
        Self::with(client, &args.print, args.format(), args.max, total)
    }

    pub(super) fn with(
        client: &Client,
        args: &PrintArgs,
        format: Format,
        max: Option<u64>,
        total: Option<u64>,
    ) -> anyhow::Result<Self> {
        let out = BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, io::stdout().lock());
        let shape = match (format, args.output.clone()) {
            (Format::Json, _) => Shape::Json,
            (Format::Text, None) => Shape::Raw,
            (Format::Text, Some(template)) => Shape::Template(template, args.null.clone()),
        };
        let progress = Progress::new(Unit::Things("records"), total, output_is_elsewhere());
        let decoder =
            if args.raw { None } else { Some(Decoder::new(args.registry.connect(client)?)) };
        Ok(Self { out, shape, decoder, left: max, progress })
    }
}

impl<W: Write> Printer<W> {
    pub(super) fn print(&mut self, topic: &str, batch: &ReadBatch) -> anyhow::Result<Enough> {
        for record in &batch.records {
            if self.record(topic, batch.partition, record)? == Enough::Yes {
                return Ok(Enough::Yes);
            }
        }
        Ok(Enough::No)
    }

    pub(super) fn record(
        &mut self,
        topic: &str,
        partition: u32,
        record: &Record,
    ) -> anyhow::Result<Enough> {
        let out = &mut self.out;
        // A key that is not printed must cause neither requests nor errors.
        let key = record.key.as_ref().filter(|_| !matches!(self.shape, Shape::Raw));
        let decoded =
            self.decoder.as_mut().map(|decoder| schemas::decode(decoder, topic, key, record));
        let decoded = decoded.filter(|parts| parts.iter().any(|it| it.1.is_some()));
        let as_text = |decoded: Option<_>| {
            let replace = |it| Cow::Owned(schemas::replaced(topic, partition, record, it));
            decoded.map_or(Cow::Borrowed(record), replace)
        };
        match &self.shape {
            Shape::Raw => render::raw(out, &displayed(&as_text(decoded))),
            Shape::Json => render::json(out, topic, partition, record, decoded),
            Shape::Template(template, null) => {
                let record = as_text(decoded);
                template.write(out, topic, partition, (&record, &displayed(&record)), null)
            }
        }
        .context("writing to standard output")?;
        self.progress.add(1);
        let Some(left) = &mut self.left else { return Ok(Enough::No) };
        *left -= 1;
        Ok(if *left == 0 { Enough::Yes } else { Enough::No })
    }

    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        self.out.flush().context("writing to standard output")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printing_stops_at_the_number_asked_for() {
        let record = |offset| Record {
            offset,
            timestamp_ms: 0,
            key: None,
            value: Some(offset.to_string().into()),
            headers: Vec::new(),
        };
        let batch = ReadBatch {
            partition: 0,
            records: (0..5).map(record).collect(),
            next_offset: 5,
            high_watermark: 5,
            log_start_offset: 0,
        };
        let progress = Progress::new(Unit::Things("records"), None, false);
        let shape = Shape::Raw;
        let mut printer =
            Printer { out: Vec::new(), shape, decoder: None, left: Some(7), progress };
        assert_eq!(printer.print("t", &batch).expect("a vector takes it"), Enough::No);
        assert_eq!(printer.print("t", &batch).expect("a vector takes it"), Enough::Yes);
        assert_eq!(printer.out, b"0\n1\n2\n3\n4\n0\n1\n");
    }
}
