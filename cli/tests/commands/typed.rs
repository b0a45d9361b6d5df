//! Input as people type and save it, against a real node: accepted, or refused with the cause.

use super::{Dev, ottla, stderr};
use std::io::{BufRead as _, BufReader};
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Well below a group member's session timeout and a stream's wait for records. A command that
/// hangs until one of them expires takes longer.
const SOON: Duration = Duration::from_secs(8);

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("text")
}

/// The command succeeded with this warning.
fn told(output: &Output, what: &str) {
    let told = stderr(output);
    assert!(output.status.success() && told.contains(what), "{what}: {told}");
}

/// The command failed with this cause.
fn refused(output: &Output, what: &str) {
    let told = stderr(output);
    assert!(output.status.code() == Some(1) && told.contains(what), "{what}: {told}");
}

#[test]
fn options_without_effect_are_reported() {
    let dev = Dev::start(TempDir::new().expect("a directory"));
    let create = ["topic", "create", "tuned", "--config", "preallocate=True"];
    told(&dev.run(&create, b""), "preallocate is accepted as in Kafka, but has no effect");
    let alter = ["topic", "alter", "tuned", "--config", "segment.jitter.ms=1s"];
    told(&dev.run(&alter, b""), "segment.jitter.ms is accepted as in Kafka, but has no effect");
    let described = text(dev.ok(&["topic", "describe", "tuned"], b""));
    assert!(described.contains("true (no effect)"), "{described}");
    assert!(!described.contains("segment.index.bytes"), "{described}");
    let lacking = ["topic", "alter", "tuned", "--config", "max.decompressed.message.bytes=9999"];
    refused(&dev.run(&lacking, b""), "no limit of their own");
}

#[test]
fn input_is_read_however_it_was_saved() {
    let dev = Dev::start(TempDir::new().expect("a directory"));
    dev.ok(&["topic", "create", "people", "--config", "cleanup.policy=compact, delete"], b"");
    let all = ["consume", "people", "--until", "end", "--output", r"%k=%v\n", "--null", "GONE"];
    let json = ["produce", "people", "--input", "json"];
    dev.ok(&json, b"\xef\xbb\xbf{\"key\":\"alice\",\"value\":\"42\"}\r\n\r\n");
    refused(&dev.run(&json, b"{\"key\":\"alice\"}\n"), "line 1: ");
    refused(&dev.run(&json, b"[\"alice\",\"42\"]\n"), "expected an object");
    let keyed = ["produce", "people", "--key-separator", r"\t", "--null", "NULL"];
    dev.ok(&keyed, b"\xef\xbb\xbfbob\t7\r\nalice\tNULL\r\n\n");
    refused(&dev.run(&keyed, b"\xff\xfea\0\t\0b\0\n\0"), "UTF-16");
    assert_eq!(text(dev.ok(&all, b"")), "alice=42\nbob=7\nalice=GONE\n");

    // Plain lines are stored byte for byte, with a warning about suspicious ones.
    dev.ok(&["topic", "create", "plain", "--config", "max.message.bytes=8MiB"], b"");
    told(&dev.run(&["produce", "plain"], b"a\r\n"), "carriage return");
    dev.ok(&["produce", "plain"], &vec![0; 2_000_000]);
    let read = ["consume", "plain", "--until", "end"];
    let before = dev.ok(&read, b"");
    assert_eq!(&before[..3], b"a\r\n");
    // In JSON each of these zero bytes takes six characters.
    let copy = dev.ok(&[&read[..], &["--format", "json"]].concat(), b"");
    dev.ok(&["produce", "plain", "--input", "json"], &copy);
    assert!(dev.ok(&read, b"") == [&before[..], &before[..]].concat());
    drop(dev.kill());
}

#[test]
fn times_mean_what_they_say() {
    let dev = Dev::start(TempDir::new().expect("a directory"));
    dev.ok(&["topic", "create", "when", "--config", "retention.ms=-1"], b"");
    dev.ok(&["topic", "create", "day", "--config", "retention.ms=1d"], b"");
    let json = |topic| ["produce", topic, "--input", "json"];
    dev.ok(&json("when"), b"{\"value\":\"noon in Berlin\",\"timestamp\":1785578400000}");
    let read = |topic, from| ["consume", topic, "--until", "end", "--from", from];
    let found = dev.ok(&read("when", "@2026-08-01T12:00:00+02:00"), b"");
    assert_eq!(text(found), "noon in Berlin\n");
    assert!(dev.ok(&read("when", "@2026-08-01 12:00"), b"").is_empty(), "that is UTC");
    told(&dev.run(&read("when", "@1785578400"), b""), "looks like seconds");
    let seconds = b"{\"value\":\"v\",\"timestamp\":1785578400}";
    told(&dev.run(&json("day"), seconds), "line 1: the record is dated 1970-01-21T");
    // Retention would never delete a log with such a record.
    let microseconds = b"{\"value\":\"v\",\"timestamp\":1785578400000000}";
    refused(&dev.run(&json("day"), microseconds), "INVALID_TIMESTAMP");
    let any = "message.timestamp.after.max.ms=9223372036854775807";
    dev.ok(&["topic", "alter", "day", "--config", any], b"");
    dev.ok(&json("day"), microseconds);
    drop(dev.kill());
}

#[test]
fn a_variable_that_is_empty_is_not_set() {
    let dev = Dev::start(TempDir::new().expect("a directory"));
    let empty = ["OTTLA_PROFILE", "OTTLA_CLIENT_ID", "OTTLA_OTLP_ENDPOINT", "OTTLA_BOOTSTRAP"];
    let run = |args: &[&str]| {
        let mut command = ottla();
        for name in empty {
            command.env(name, "");
        }
        command.args(args).output().expect("ended")
    };
    let dir = TempDir::new().expect("a directory");
    let file = dir.path().join("ottla.toml");
    let data = dir.path().join("data");
    let options = format!(
        "node_id = 1\ncluster_id = \"c\"\ndata_dir = {:?}\nvoters = \"1=127.0.0.1:7401\"\n",
        data.display().to_string()
    );
    std::fs::write(&file, options).expect("written");
    let mut format = ottla();
    format.env("OTTLA_DATA_DIR", "").env("OTTLA_ADVERTISE", "").args(["node", "format"]);
    let output = format.arg("--config").arg(&file).output().expect("ended");
    assert!(output.status.success() && data.is_dir(), "{}", stderr(&output));

    let at = ["--bootstrap", &dev.bootstrap];
    assert!(run(&[&["topic", "create", "t"], &at[..]].concat()).status.success());
    let produce = run(&[&["produce", "t", "--key", "k"], &at[..]].concat());
    assert!(produce.status.success(), "{}", stderr(&produce));
    drop(dev.kill());
}

#[test]
fn readers_end_where_they_should() {
    let dev = Dev::start(TempDir::new().expect("a directory"));
    dev.ok(&["topic", "create", "few", "--partitions", "3"], b"");
    dev.ok(&["produce", "few", "--partition", "0"], b"a\nb\n");
    for group in [&[][..], &["--group", "g"]] {
        // Partitions 1 and 2 are empty and never reach offset 2.
        let args = [&["consume", "few", "--until", "2"], group].concat();
        assert_eq!(text(dev.ok(&args, b"")), "a\nb\n");
    }
    let beyond = ["consume", "few", "--partition", "0", "--from", "9", "--until", "end"];
    refused(&dev.run(&beyond, b""), "OFFSET_OUT_OF_RANGE");

    // Each time as the first run of a scheduled job, with a new group.
    for run in 0..10 {
        let group = format!("first-{run}");
        let args = ["consume", "few", "--group", &group, "--until", "end"];
        assert_eq!(text(dev.ok(&args, b"")), "a\nb\n");
    }
    // A group's name may hold control characters. Text output escapes them, JSON is exact.
    let name = "\u{1b}[31mred\nfake  stable  7";
    dev.ok(&["consume", "few", "--group", name, "--until", "end"], b"");
    let groups = text(dev.ok(&["group", "list"], b""));
    assert!(groups.contains(r"\u{1b}[31mred\nfake  stable  7  empty"), "{groups}");
    let json = dev.ok(&["group", "list", "--format", "json"], b"");
    let groups: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    let is_it = |group: &serde_json::Value| group["group"] == name;
    assert!(groups["groups"].as_array().expect("a list").iter().any(is_it));

    // When the reader closes the pipe, as `head` does, nothing is committed and the member
    // leaves at once. So the next member starts from the same record, without a wait.
    dev.ok(&["topic", "create", "long"], b"");
    let lines: String = (0..200_000).map(|n| format!("{n}\n")).collect();
    dev.ok(&["produce", "long"], lines.as_bytes());
    let consume = ["consume", "long", "--group", "look", "--bootstrap", &dev.bootstrap];
    let mut child = ottla().args(consume).stdout(Stdio::piped()).spawn().expect("started");
    let mut first = String::new();
    let out = child.stdout.take().expect("piped");
    BufReader::new(out).read_line(&mut first).expect("a line");
    assert!(child.wait().expect("ended").success());
    let begun = Instant::now();
    let next = dev.ok(&["consume", "long", "--group", "look", "--max", "1"], b"");
    assert_eq!((&*first, &*text(next)), ("0\n", "0\n"));
    assert!(begun.elapsed() < SOON, "{:?}", begun.elapsed());
    drop(dev.kill());
}

/// A script deletes and re-creates a topic while it is being read.
#[test]
fn who_reads_a_topic_that_is_made_anew_is_told() {
    let dev = Dev::start(TempDir::new().expect("a directory"));
    dev.ok(&["topic", "create", "feed"], b"");
    dev.ok(&["produce", "feed"], b"before\n");
    let args = ["consume", "feed", "--verbose", "--bootstrap", &dev.bootstrap];
    let (out, err) = (Stdio::piped(), Stdio::piped());
    let mut child = ottla().args(args).stdout(out).stderr(err).spawn().expect("started");
    let mut first = String::new();
    let mut out = BufReader::new(child.stdout.take().expect("piped"));
    out.read_line(&mut first).expect("a line");
    dev.ok(&["topic", "delete", "feed"], b"");
    dev.ok(&["topic", "create", "feed"], b"");
    let begun = Instant::now();
    let output = child.wait_with_output().expect("ended");
    refused(&output, "start again to read the new topic");
    assert!(begun.elapsed() < SOON, "{:?}", begun.elapsed());
    let attempts = stderr(&output).matches("trying again").count();
    assert!(attempts < 100, "{attempts} in {SOON:?}");
    drop(dev.kill());
}

#[test]
fn a_slip_is_told_and_leads_to_nothing() {
    let dev = Dev::start(TempDir::new().expect("a directory"));
    dev.ok(&["topic", "create", "orders"], b"");
    let args = ["consume", "order", "--group", "billing", "--bootstrap", &dev.bootstrap];
    let mut child = ottla().args(args).stderr(Stdio::piped()).spawn().expect("started");
    let mut line = String::new();
    BufReader::new(child.stderr.take().expect("piped")).read_line(&mut line).expect("a line");
    assert!(line.contains("topic \"order\" does not exist yet"), "{line}");
    child.kill().and_then(|()| child.wait()).expect("ended");
    told(&dev.run(&["group", "reset", "billng", "orders", "--to", "end"], b""), "does not exist");
    drop(dev.kill());
}
