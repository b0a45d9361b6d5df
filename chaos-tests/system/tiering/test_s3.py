"""`ottla-chaos process --tiered` against an S3 server, which is killed and restarted meanwhile."""

import secrets
import subprocess
import time
from contextlib import closing, suppress

import pytest

from system.harness.garage import Garage
from system.harness.minio import Minio
from system.harness.process import Process
from system.harness.tools import binary

UP_SECONDS, DOWN_SECONDS = 25, 10

# For the start of the cluster, its recovery and the final reads.
GRACE_SECONDS = 600


def run_for(process, seconds):
    with suppress(subprocess.TimeoutExpired):
        process.wait(seconds)
    return process.poll() is None


@pytest.mark.tiering
@pytest.mark.timeout(0)  # The duration is an option, and each step has its own timeout.
@pytest.mark.parametrize("server", [Minio, Garage])
def test_topics_survive_faults_of_nodes_and_store(server, tmp_path, stack, seed, pytestconfig):
    """The run fails unless records were evicted, so its final reads come from the bucket."""
    minutes, nodes = pytestconfig.getoption("minutes") or 5, pytestconfig.getoption("nodes")
    command = [binary("ottla-chaos", release=True), "process", "--loopback", "--tiered"]
    command += ["--minutes", minutes, "--nodes", nodes, "--seed", seed]
    keys = tmp_path / "bucket.keys"
    keys.write_text(secrets.token_hex(32))
    settings = {
        "OTTLA": str(binary(release=True)),
        "OTTLA_REMOTE_ENCRYPTION_KEYS": str(keys),
        "OTTLA_REMOTE_OBJECT_BYTES": "256KiB",
        "OTTLA_REMOTE_UPLOAD_INTERVAL_MS": "1s",
        "OTTLA_REMOTE_DELETE_DELAY_MS": "20s",
        "OTTLA_LOG_RETENTION_CHECK_MS": "500",
    }
    store = stack.enter_context(closing(server(tmp_path)))
    store.start()
    # The store is up when the faults end.
    last_kill, kills = time.monotonic() + minutes * 60 - DOWN_SECONDS, 0
    chaos = stack.enter_context(Process(command, env=store.node_environment() | settings))
    while run_for(chaos, UP_SECONDS) and time.monotonic() < last_kill:
        store.close()
        kills += 1
        run_for(chaos, DOWN_SECONDS)
        store.start()
    assert chaos.wait(GRACE_SECONDS) == 0
    assert kills, "the run was too short to kill the store"
