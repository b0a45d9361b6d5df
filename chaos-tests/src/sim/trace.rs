//! Everything that happens in the simulation of this thread, in order: connections and what is
//! sent over them, faults, what clients saw. A hash of it is always kept, so that two runs can
//! be compared, and the lines themselves if they are asked for.
//!
//! Not its job: judging, which the checker does.

use std::cell::RefCell;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use tracing::{Level, subscriber::DefaultGuard};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::layer;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::{Layer as _, registry};

/// Logs are only taken from our own crates.
const LOGGED: &str = "ottla";

/// Where lines are written.
pub type Lines = Box<dyn Write + Send>;

/// A hash of everything that happened. Equal for equal runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    pub events: u64,
    /// Hash of all events, in order.
    pub hash: u64,
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x} of {} events", self.hash, self.events)
    }
}

#[derive(Hash)]
pub(super) enum Event<'a> {
    /// A fault, or an answer that a client got.
    Told(&'a str),
    Connected(&'a str),
    Refused(&'a str, &'a str),
    Accepted(&'a str),
    Sent(&'a str, &'a [u8]),
    /// So many bytes were sent in a run with TLS, whose keys do not follow from the seed.
    SentOpaque(&'a str, usize),
    /// So many bytes were received. Which ones was recorded when they were sent.
    Received(&'a str, usize),
    Closed(&'a str),
}

impl fmt::Display for Event<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Told(what) => f.write_str(what),
            Self::Connected(connection) => write!(f, "{connection} connected"),
            Self::Refused(connection, why) => write!(f, "{connection} not connected: {why}"),
            Self::Accepted(connection) => write!(f, "{connection} accepted"),
            Self::Sent(connection, bytes) => write!(f, "{connection} sends {}", Bytes(bytes)),
            Self::SentOpaque(connection, bytes) => write!(f, "{connection} sends {bytes} B"),
            Self::Received(connection, bytes) => write!(f, "{connection} gets {bytes} B"),
            Self::Closed(connection) => write!(f, "{connection} is dropped"),
        }
    }
}

/// Shows the length, and some digits of the hash.
struct Bytes<'a>(&'a [u8]);

impl fmt::Display for Bytes<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut hasher = DefaultHasher::new();
        self.0.hash(&mut hasher);
        write!(f, "{} B ({:08x})", self.0.len(), hasher.finish() >> 32)
    }
}

struct Trace {
    events: u64,
    hasher: DefaultHasher,
    lines: Option<Lines>,
}

thread_local! {
    static TRACE: RefCell<Option<Trace>> = const { RefCell::new(None) };
}

/// Records all events of this thread from now on.
pub(super) fn begin(lines: Option<Lines>) {
    // The same keys each time.
    TRACE.set(Some(Trace { events: 0, hasher: DefaultHasher::new(), lines }));
}

/// The result since `begin`.
pub(super) fn end() -> Fingerprint {
    let Some(mut trace) = TRACE.take() else { return Fingerprint::default() };
    if let Some(lines) = &mut trace.lines {
        // A failure to write lines does not change the run.
        let _ = lines.flush();
    }
    Fingerprint { events: trace.events, hash: trace.hasher.finish() }
}

/// Records an event.
pub(super) fn note(event: &Event<'_>) {
    TRACE.with_borrow_mut(|trace| {
        let Some(trace) = trace else { return };
        let now = super::os::now();
        trace.events += 1;
        (now, event).hash(&mut trace.hasher);
        if let Some(lines) = &mut trace.lines {
            // As above.
            let _ = writeln!(lines, "{:11.6} {event}", now.as_secs_f64());
        }
    });
}

/// Writes the log output of nodes and clients to the lines, if there are any, but not to the
/// hash: log messages may change while the run stays the same.
pub(super) fn logs() -> Option<DefaultGuard> {
    TRACE.with_borrow(|trace| trace.as_ref()?.lines.as_ref().map(drop))?;
    let lines = layer().with_ansi(false).without_time().with_writer(|| Logs);
    // No filter with a hash map: its random keys would change all later random numbers.
    let logged = lines.with_filter(Targets::new().with_target(LOGGED, Level::DEBUG));
    Some(tracing::subscriber::set_default(registry().with(logged)))
}

struct Logs;

impl Write for Logs {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        TRACE.with_borrow_mut(|trace| {
            if let Some(lines) = trace.as_mut().and_then(|trace| trace.lines.as_mut()) {
                let (now, text) = (super::os::now().as_secs_f64(), String::from_utf8_lossy(text));
                writeln!(lines, "{now:11.6} log: {}", text.trim_end())?;
            }
            Ok(text.len())
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Records a fault or an answer.
pub(super) fn told(what: &str) {
    note(&Event::Told(what));
}
