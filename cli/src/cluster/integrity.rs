//! The part of `ottla cluster health` about damage, repairs and clocks.

use ottla_proto::v1::NodeIntegrity;
use serde_json::{Value, json};

/// A pass over less data ends within minutes, so its progress is not worth a line.
const LONG_PASS_BYTES: u64 = 1 << 30;

pub(super) fn lines(node: &NodeIntegrity) -> Vec<String> {
    let mut lines = node.problems.clone();
    if node.repairs > 0 {
        lines.push(format!("repairs of damaged data since its start: {}", node.repairs));
    }
    if node.scrub_total_bytes >= LONG_PASS_BYTES && node.scrubbed_bytes < node.scrub_total_bytes {
        let percent = node.scrubbed_bytes / (node.scrub_total_bytes / 100);
        lines.push(format!("scrubbing, {percent} % done"));
    }
    lines.iter().map(|line| format!("  node {}: {line}", node.node_id)).collect()
}

pub(super) fn json(node: &NodeIntegrity) -> Value {
    json!({
        "node_id": node.node_id,
        "problems": node.problems,
        "repairs": node.repairs,
        "scrub_passes": node.scrub_passes,
        "scrubbed_bytes": node.scrubbed_bytes,
        "scrub_total_bytes": node.scrub_total_bytes,
    })
}
