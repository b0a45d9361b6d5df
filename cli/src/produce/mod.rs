//! `ottla produce`: writes each line of standard input as a record.

mod dates;
mod encode;
mod json;
mod lines;
mod report;
mod shape;

use crate::connection::Connection;
use crate::escapes::unescape;
use anyhow::Context;
use dates::Dates;
use ottla_cli::failure::{diagnose, warn};
use ottla_cli::flags::{AcksArg, CompressionArg, key_value};
use ottla_cli::output::{self, Format};
use ottla_cli::progress::{Progress, Unit};
use ottla_client::{Delivery, Exporter, Producer, ProducerOptions, TopicProducer};
use report::Report;
use shape::{Input, Shape};
use std::process::ExitCode;
use std::time::Instant;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Most lines whose delivery is not counted yet. The producer's buffer bounds their bytes.
const MAX_UNNOTED: usize = 64 * 1024;

/// Exit code after Ctrl-C, by the convention of shells: 128 + SIGINT.
pub(crate) const INTERRUPTED: u8 = 130;

/// Exit code after SIGTERM: 128 + SIGTERM.
pub(crate) const TERMINATED: u8 = 143;

/// Write lines from standard input to a topic.
///
/// By default, each line becomes a record value, byte for byte. With --key-separator, a line is a
/// key and a value; with --input json, it is a JSON object. With either of these or --null, the
/// input is treated as text: both \r\n and \n end a line, and empty lines are skipped.
///
/// Writes are idempotent, so retries do not create duplicates. With --acks 0 or --no-idempotence, a
/// retried line may be written twice; the summary on standard error counts possible duplicates. The
/// command exits on the first failure.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  echo hello | ottla produce orders
  git log -p | ottla produce history --partition 0
  printf 'alice:1\\nbob:2\\n' | ottla produce accounts --key-separator :
  printf 'alice:NULL\\n' | ottla produce accounts --key-separator : --null NULL
  echo '{\"key\":\"k\",\"value\":\"v\",\"headers\":[{\"name\":\"h\",\"value\":\"1\"}]}' |
      ottla produce orders --input json --header source=shell")]
pub(crate) struct Args {
    /// Topic to write to.
    topic: String,

    /// Split each line into key and value at the first SEPARATOR, such as : or \t for a tab.
    /// Supports the same escapes as `ottla consume --output`.
    #[arg(long, value_name = "SEPARATOR", value_parser = separator, conflicts_with_all = ["key", "input"])]
    key_separator: Option<Separator>,

    /// Use this key for every record.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,

    /// Write a value that equals this text as null (a tombstone in a compacted topic).
    #[arg(long, value_name = "TEXT", conflicts_with = "input")]
    null: Option<String>,

    /// Add this header to every record. May be repeated, even with the same name.
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = key_value)]
    headers: Vec<(String, String)>,

    /// Input format.
    #[arg(long, value_enum, default_value_t)]
    input: Input,

    /// Required acknowledgements: 0 does not wait, 1 waits for the leader, and all waits for every
    /// in-sync replica.
    #[arg(long, value_enum, default_value_t)]
    acks: AcksArg,

    /// Compression codec for batches, on the network and on disk.
    #[arg(long, value_enum, default_value_t)]
    compression: CompressionArg,

    /// Write to this partition regardless of the key.
    #[arg(long, value_name = "P")]
    partition: Option<u32>,

    /// Write without a producer ID, so retries may create duplicates. Use this for old
    /// clusters that cannot allocate producer IDs.
    #[arg(long)]
    no_idempotence: bool,

    /// Trace writes and export the spans to this OTLP collector (gRPC). Nodes export their own
    /// spans if they have a collector configured.
    #[arg(long, value_name = "URL", env = "OTTLA_OTLP_ENDPOINT")]
    otlp_endpoint: Option<String>,

    #[command(flatten)]
    schemas: encode::EncodeArgs,

    #[command(flatten)]
    connection: Connection,
}

/// Separates the key from the value.
#[derive(Clone, Debug)]
struct Separator(Vec<u8>);

fn separator(text: &str) -> Result<Separator, String> {
    match text {
        "" => Err("must not be empty".to_owned()),
        // A lone backslash can only mean itself.
        "\\" => Ok(Separator(text.into())),
        _ => unescape(text).map(Separator),
    }
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let shape = Shape {
        input: args.input,
        is_encoded: !args.schemas.encode.is_empty(),
        key_separator: args.key_separator.clone().map(|Separator(bytes)| bytes),
        key: args.key.clone(),
        null: args.null.clone(),
        headers: args.headers.clone(),
        partition: args.partition,
    };
    let client = args.connection.client().await?;
    let spans = args.otlp_endpoint.as_deref().map(spans_to).transpose()?;
    let options = ProducerOptions {
        tracer: spans.as_ref().map(Exporter::tracer).unwrap_or_default(),
        acks: args.acks.into(),
        compression: args.compression.into(),
        delivery_timeout: args.connection.timeout,
        idempotent: !args.no_idempotence,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(&client, options);
    let topic = producer.topic(&args.topic).await?;
    let encoders = args.schemas.encoders(&client, &args.topic)?;
    let started = Instant::now();

    let stop = CancellationToken::new();
    let (deliveries, noted) = mpsc::channel(MAX_UNNOTED);
    let report = tokio::spawn(Report::collect(noted, stop.clone()));
    let progress = Progress::new(Unit::Bytes, lines::stdin_bytes(), lines::stdin_is_elsewhere());
    let dates = match args.input {
        Input::Json => Some(Dates::of(&client, &args.topic).await),
        Input::Lines => None,
    };
    let format = args.connection.format;
    let sender = Sender {
        shape,
        encoders,
        progress,
        topic,
        deliveries,
        dates,
        format,
        was_told: false,
        line: 0,
    };
    let mut terminate = signal(SignalKind::terminate())?;
    let sent = tokio::select! {
        sent = sender.send_all(&stop) => sent.map(|()| ExitCode::SUCCESS),
        _ = tokio::signal::ctrl_c() => Ok(ExitCode::from(INTERRUPTED)),
        _ = terminate.recv() => Ok(ExitCode::from(TERMINATED)),
    };
    tokio::select! {
        () = producer.shutdown() => {}
        // On a second signal, do not wait for the rest to be delivered.
        _ = tokio::signal::ctrl_c() => return Ok(ExitCode::from(INTERRUPTED)),
        _ = terminate.recv() => return Ok(ExitCode::from(TERMINATED)),
    }
    let report = report.await.context("counting deliveries")?;
    if let Some(spans) = spans {
        let sent = tokio::task::spawn_blocking(move || spans.shutdown()).await?;
        if let Err(reason) = sent {
            diagnose(&format!("ottla: not all spans were exported: {reason}"));
        }
    }

    let (stats, took) = (producer.stats(), started.elapsed());
    match format {
        Format::Text => diagnose(&report.text(stats, took)),
        Format::Json => output::json(&report.json(stats, took))?,
    }
    match report.failure {
        Some((line, error)) => Err(error).context(format!("line {line}")),
        None => sent,
    }
}

/// Exports a trace of every batch. The process id tells apart several producers.
fn spans_to(endpoint: &str) -> anyhow::Result<Exporter> {
    let process = std::process::id().to_string();
    Exporter::to(endpoint, "ottla-produce", process, 1.0).context("--otlp-endpoint")
}

struct Sender {
    shape: Shape,
    encoders: encode::Encoders,
    progress: Progress,
    topic: TopicProducer,
    deliveries: mpsc::Sender<(u64, Delivery)>,
    /// Only for JSON input, where records may carry timestamps.
    dates: Option<Dates>,
    format: Format,
    /// Whether a warning about a suspicious line was printed. Only the first one is.
    was_told: bool,
    /// Number of the current line, from 1.
    line: u64,
}

impl Sender {
    /// Sends until the input ends, a line cannot be sent, or `stop` is cancelled.
    async fn send_all(mut self, stop: &CancellationToken) -> anyhow::Result<()> {
        let limit = match self.shape.input {
            Input::Lines => lines::MAX_LINE_BYTES,
            Input::Json => lines::MAX_JSON_LINE_BYTES,
        };
        let mut chunks = lines::read_stdin(limit);
        loop {
            let chunk = tokio::select! {
                chunk = chunks.recv() => chunk,
                () = stop.cancelled() => return Ok(()),
            };
            let Some(chunk) = chunk else { return Ok(()) };
            for line in chunk? {
                self.line += 1;
                self.progress.add(line.len() as u64 + 1);
                let is_first = self.line == 1;
                if !self.was_told
                    && let Some(doubt) = self.shape.doubt(&line, is_first)
                {
                    self.was_told = true;
                    warn(&format!("line {}: {doubt}", self.line), self.format);
                }
                let record = self.shape.record(line, is_first);
                let record = record.and_then(|it| it.map(|it| self.encoders.apply(it)).transpose());
                let Some(record) = record.with_context(|| format!("line {}", self.line))? else {
                    continue;
                };
                let doubt = self.dates.as_mut().and_then(|dates| dates.doubt(record.timestamp_ms));
                if let Some(doubt) = doubt {
                    warn(&format!("line {}: {doubt}", self.line), self.format);
                }
                let delivery = tokio::select! {
                    delivery = self.topic.send(record) => delivery,
                    () = stop.cancelled() => return Ok(()),
                };
                let delivery = delivery.with_context(|| format!("line {}", self.line))?;
                if self.deliveries.send((self.line, delivery)).await.is_err() {
                    return Ok(());
                }
            }
        }
    }
}
