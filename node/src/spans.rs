//! Export of a node's spans.
//!
//! Not its job: what is traced, which the sender of a write decides (`ottla_trace`).

use crate::config::NodeConfig;
use anyhow::Context as _;
use ottla_host::blocking;
use ottla_trace::Exporter;

/// The exporter, if an endpoint is configured.
pub(crate) fn exporter(config: &NodeConfig) -> anyhow::Result<Option<Exporter>> {
    let Some(endpoint) = &config.otlp_endpoint else { return Ok(None) };
    // Nodes begin no traces, so the sampling share does not matter.
    let exporter = Exporter::to(endpoint, "ottla-node", config.node_id.to_string(), 0.0);
    Ok(Some(exporter.context("configuration option `otlp_endpoint`")?))
}

/// Exports what is left. An unreachable collector does not keep a node from stopping.
pub(crate) async fn end(exporter: Option<Exporter>) {
    let Some(exporter) = exporter else { return };
    match blocking(move || exporter.shutdown()).await {
        Ok(Ok(())) => {}
        Ok(Err(reason)) => tracing::info!(reason, "failed to export some spans"),
        Err(lost) => tracing::info!(reason = %lost, "failed to export some spans"),
    }
}
