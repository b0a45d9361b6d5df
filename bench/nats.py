"""Configures and probes a cluster of three NATS JetStream servers."""

import json
import urllib.error
import urllib.request


def configuration(index, clients, routes, monitors, folder):
    others = ", ".join(f"nats://127.0.0.1:{port}" for port in routes)
    return f"""
server_name: bench-{index}
listen: 127.0.0.1:{clients[index]}
http: 127.0.0.1:{monitors[index]}
jetstream {{ store_dir: "{folder}/nats-{index}" }}
cluster {{ name: bench, listen: 127.0.0.1:{routes[index]}, routes: [{others}] }}
"""


def has_leader(port, servers):
    """Whether a server knows the leader of JetStream's metadata, and all of its peers."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/jsz", timeout=1) as answer:
            meta = json.load(answer).get("meta_cluster") or {}
    except (urllib.error.URLError, OSError):
        return False
    return bool(meta.get("leader")) and meta.get("cluster_size") == servers
