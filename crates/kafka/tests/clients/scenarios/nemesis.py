"""Faults for the nodes of a cluster. Each returns once the node has caught up again."""

import contextlib
import os
import signal

from .clients import TIMEOUT, wait_until


def restart_check(cluster, node, *flags):
    wait = ["--wait", "--timeout", f"{TIMEOUT}s"]
    cluster.command("cluster", "restart-check", str(node), *wait, *flags)


@contextlib.contextmanager
def frozen(cluster, node):
    pid = cluster.pids[int(node)]
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)
    restart_check(cluster, node, "--after")


def restart(cluster, node, how):
    pid = cluster.pids[int(node)]
    os.kill(pid, how)
    wait_until(f"node {node} to restart", lambda: cluster.pids[int(node)] != pid)
    restart_check(cluster, node, "--after")


def rolling_restart(cluster):
    """The procedure of docs/operations.md."""
    for node in sorted(cluster.pids):
        restart_check(cluster, node)
        restart(cluster, node, signal.SIGTERM)
