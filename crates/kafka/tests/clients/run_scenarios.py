#!/usr/bin/env python3
"""Checks docs/promises.md with the Java client and librdkafka, each scenario on three new nodes.

    crates/kafka/tests/clients/run_scenarios.py [PATTERN...]    all scenarios, or those whose names match

Needs Java 17, Maven Central and PyPI. Builds `ottla` unless OTTLA names a binary.
"""

import contextlib
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback

from run_in_ci import Cluster, binary
from scenarios import consumers, migration, pipeline, producers
from scenarios.clients import ClientError, Clients, install

SCENARIOS = [
    consumers.groups_survive_a_rolling_restart,
    consumers.streams_keeps_its_state_in_a_rolling_restart,
    consumers.static_members_restart_without_a_rebalance,
    consumers.polling_a_leaderless_partition_raises_nothing,
    consumers.a_fetch_quota_only_throttles,
    migration.groups_migrate_between_protocols,
    producers.a_delayed_end_does_not_end_the_next_transaction,
    producers.a_recreated_topic_costs_at_most_one_transaction,
    producers.producers_get_the_errors_that_kafka_gives,
    pipeline.exactly_once_pipeline,
]

# Seconds for the whole run.
LIMIT = 40 * 60


def passes(scenario, ottla):
    print(scenario.__name__)
    started, directory = time.monotonic(), pathlib.Path(tempfile.mkdtemp(prefix="ottla-scenario-"))
    cluster = Cluster(ottla, str(directory / "nodes"))
    try:
        with contextlib.closing(Clients(",".join(cluster.kafka), directory)) as clients:
            scenario(cluster, clients)
    except (AssertionError, ClientError, subprocess.CalledProcessError) as error:
        print(traceback.format_exc(), (getattr(error, "stderr", None) or b"").decode(), end="")
        print(f" FAILED after {time.monotonic() - started:.0f} s; the logs are in {directory}")
        return False
    finally:
        cluster.stop()
    shutil.rmtree(directory)
    print(f"  passed in {time.monotonic() - started:.0f} s")
    return True


def main():
    sys.stdout.reconfigure(line_buffering=True)
    patterns = sys.argv[1:] or [""]
    chosen = [one for one in SCENARIOS if any(pattern in one.__name__ for pattern in patterns)]
    if not chosen:
        sys.exit(f"no scenario matches {patterns}")
    install()
    ottla = binary()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"not done after {LIMIT} s"))
    signal.alarm(LIMIT)
    if failed := [one.__name__ for one in chosen if not passes(one, ottla)]:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
