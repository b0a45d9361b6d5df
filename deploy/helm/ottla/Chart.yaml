apiVersion: v2
name: ottla
description: A Kafka-compatible, replicated commit log
type: application
# That of the chart. If values change, docs/operate/kubernetes.md may have to.
version: 0.6.0
# That of the workspace (Cargo.toml).
appVersion: 0.6.0
# Ordinals that begin with 1 (`spec.ordinals.start`) and the label that tells a pod its own.
kubeVersion: ">=1.28.0-0"
