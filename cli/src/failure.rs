//! Reports a failure in one line: what happened, the name of its reason, and what to do about
//! it.

use crate::output::{Format, printable};
use crate::wrap::for_terminal;
use ottla_client::v1::ErrorReason as R;
use ottla_client::{ClientError, ConsumerError};
use std::io::{self, Write};
use std::process::ExitCode;

/// Key in a node's error: a topic was deleted, and a new one has its name.
const NOW: &str = "topic_id_now";

/// Prints an error and returns its exit code.
pub fn report(error: &anyhow::Error, format: Format) -> ExitCode {
    if is_closed_pipe(error) {
        // The reader of the output, such as `head`, has closed the pipe on purpose.
        return ExitCode::SUCCESS;
    }
    diagnose(&render(error, format));
    ExitCode::FAILURE
}

/// Warns the user about input that is valid, but perhaps not what was meant.
pub fn warn(text: &str, format: Format) {
    diagnose(&match format {
        Format::Text => format!("ottla: {}", printable(text)),
        Format::Json => serde_json::json!({ "warning": text }).to_string(),
    });
}

/// Writes one line to standard error.
pub fn diagnose(line: &str) {
    // If standard error is closed too, the message has nowhere to go.
    let _ = writeln!(io::stderr(), "{}", for_terminal(line, io::stderr()));
}

fn render(error: &anyhow::Error, format: Format) -> String {
    let client = error.chain().find_map(|cause| {
        let consumer = cause.downcast_ref::<ConsumerError>();
        consumer.map_or_else(|| cause.downcast_ref::<ClientError>(), ConsumerError::client)
    });
    if format == Format::Json {
        let mut object = serde_json::json!({ "error": told(error) });
        if let Some(error) = client {
            object["reason"] = error.reason_name().into();
            object["retriable"] = error.is_retriable().into();
            object["indefinite"] = error.is_indefinite().into();
        }
        return object.to_string();
    }
    let mut line = format!("ottla: {}", told(error));
    if let Some(error) = client {
        // The message may contain names chosen by others.
        line = printable(&line).into_owned();
        let reason = error.reason_name();
        if !line.contains(reason) {
            line = format!("{line} ({reason})");
        }
        if let Some(advice) = advice(error) {
            line = format!("{line}; {advice}");
        }
    }
    line
}

/// The error and its causes. A cause that an error's own text includes is not repeated.
fn told(error: &anyhow::Error) -> String {
    let mut told = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if told.is_empty() {
            told = cause;
        } else if !told.contains(&cause) {
            told = format!("{told}: {cause}");
        }
    }
    told
}

/// What the user can do about the error, where that is not obvious.
fn advice(error: &ClientError) -> Option<&'static str> {
    Some(match error.reason() {
        None if matches!(error.reason_name(), "CONNECT_FAILED" | "DISCONNECTED" | "NO_ANSWER") => {
            "is the cluster running? --bootstrap (or OTTLA_BOOTSTRAP) must name a gRPC port, such as \
             7401, not the Kafka port. With TLS, pass --tls-ca; if a node rejects a client \
             certificate, its log says why. Each node must also be reachable at the address that it \
             advertises"
        }
        None => return None,
        Some(R::UnknownTopic) if error.api().is_some_and(|api| api.metadata.contains_key(NOW)) => {
            "start again to read the new topic"
        }
        Some(R::UnknownTopic)
            if error.api().is_some_and(|api| api.metadata.contains_key("deleted")) =>
        {
            "`ottla topic list --deleted` shows the restorable topics"
        }
        Some(R::UnknownTopic) => "`ottla topic list` shows the existing topics",
        Some(R::UnknownGroup) => {
            "`ottla group list` and `ottla queue list` show the existing groups and queues"
        }
        Some(R::GroupNotEmpty) => {
            "stop its members first: `ottla group describe` or `ottla queue describe` shows them"
        }
        Some(R::NotEnoughReplicas) => {
            "`ottla cluster health` shows which replicas are out of sync; \
             --acks 1 writes without waiting for them"
        }
        Some(R::LeaderNotAvailable | R::ControllerNotAvailable | R::NotLeader)
        | Some(R::NotCoordinator | R::CoordinatorNotAvailable) => {
            "`ottla cluster health` shows the cause"
        }
        Some(R::OffsetOutOfRange) => {
            "`ottla topic describe TOPIC` shows its first and last offsets"
        }
        Some(R::InvalidTimestamp) => {
            "`ottla topic alter TOPIC --config OPTION=TIME` changes which timestamps it accepts"
        }
        Some(R::RecordTooLarge) => "the topic option max.message.bytes is the limit",
        Some(R::DiskFull) => "free disk space on that node, then retry the write",
        Some(R::Overloaded | R::ShuttingDown) => "try again in a moment",
        Some(R::TopicReadOnly) if error.to_string().contains("until mirror") => {
            "write to the mirror's source, or make the topic writable with `ottla mirror promote`"
        }
        Some(R::UnknownMirror) => "`ottla mirror list` shows the existing mirrors",
        Some(R::MirrorAlreadyExists) => "`ottla mirror alter` changes its settings",
        Some(R::MirrorNotReady) => {
            "nothing was promoted. `ottla mirror describe` shows the lag and the problems"
        }
        Some(R::SourceUnavailable) if !error.to_string().contains("login failed") => {
            "the nodes must reach the advertised Kafka address of every broker of the source, with \
             the TLS and SASL settings of its listener"
        }
        Some(_) => return None,
    })
}

/// Whether the failure is only that the reader of the output closed the pipe.
pub fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::BrokenPipe)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;
    use ottla_client::HostPort;
    use ottla_proto::ApiError;

    fn unknown_topic() -> ClientError {
        ApiError::new(R::UnknownTopic, "topic \"x\" does not exist").into()
    }

    #[test]
    fn one_line_with_reason_and_advice() {
        let error = Err::<(), _>(unknown_topic()).context("line 7").expect_err("an error");
        assert_eq!(
            render(&error, Format::Text),
            "ottla: line 7: UNKNOWN_TOPIC: topic \"x\" does not exist; \
             `ottla topic list` shows the existing topics"
        );
        let endpoint = HostPort::new("localhost", 1);
        let connect = ClientError::Connect { endpoint, message: "refused".to_owned() };
        let line = render(&connect.into(), Format::Text);
        assert!(line.contains("(CONNECT_FAILED); is the cluster running"), "{line}");
    }

    #[test]
    fn json_says_what_a_program_can_do() {
        let json: serde_json::Value =
            serde_json::from_str(&render(&unknown_topic().into(), Format::Json)).expect("JSON");
        assert_eq!(json["reason"], "UNKNOWN_TOPIC");
        assert_eq!(
            (json["retriable"].as_bool(), json["indefinite"].as_bool()),
            (Some(true), Some(false))
        );
    }

    #[test]
    fn a_cause_is_said_once_and_does_nothing() {
        let error = anyhow::anyhow!("no such file").context("a.toml: no such file").context("x");
        assert_eq!(render(&error, Format::Text), "ottla: x: a.toml: no such file");
        let error = ApiError::new(R::Internal, "group \x1b[31m\n is odd");
        let line = render(&ClientError::from(error).into(), Format::Text);
        assert!(line.contains("group \\u{1b}[31m\\n is odd"), "{line}");
    }

    #[test]
    fn a_closed_pipe_is_no_failure() {
        let pipe =
            anyhow::Error::new(io::Error::from(io::ErrorKind::BrokenPipe)).context("writing");
        assert!(is_closed_pipe(&pipe));
        assert!(!is_closed_pipe(&unknown_topic().into()));
    }
}
