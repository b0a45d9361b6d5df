"""A secured cluster of release 0.4.0 is upgraded, and then ages under load and faults.

`--minutes` is the duration after the upgrade. Each third has the same faults, and the run takes
longer if they do not fit.
"""

import os
import re
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from random import Random

import pytest

from system.autopilot.site import MIB, Site, network_namespace
from system.harness import tools
from system.harness.loop import Loop
from system.harness.process import run
from system.harness.wait import wait_until
from system.sdk.drivers import DRIVERS
from system.upgrade.states import (
    KINDS,
    TRANSACTION_TIMEOUT_MS,
    Deleted,
    Lease,
    Transactions,
)

from . import topics
from .bulk import Bulk
from .faults import MOVE_TIMEOUT, Faults
from .pipelines import Counters, Pipeline, java_driver
from .report import CONTROL_SECONDS, SAMPLE_SECONDS, Report

pytestmark = [pytest.mark.endurance, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

RELEASE, NODES, PARTITIONS = "6479a63a", 5, 1000
CYCLE_MINUTES, MIN_QUIET_SECONDS = 30, 3 * SAMPLE_SECONDS
MAX_GROWTH = 1.2
# Of one node. A warning for every retry would fill the disk that holds the node's log.
MAX_WARNINGS_PER_MINUTE = 200

# Work that takes hours or days by default must happen several times.
OPTIONS = {
    "log_retention_check_ms": "20s",
    "remote_upload_interval_ms": "30s",
    "remote_delete_delay_ms": "1m",
    "scrub_interval_ms": "10m",
    "transaction_max_timeout_ms": TRANSACTION_TIMEOUT_MS,
}


def start_applications(site, stack, drivers, java):
    prefixes = (f"--{it}-prefix=shop." for it in ("topic", "group", "transactional-id"))
    site.cli("acl", "add", "shop", "read,write", *prefixes)
    others = [
        Bulk(site, stack, "shop.compacted", 50, topics.COMPACTED, per_second=10),
        Bulk(site, stack, "shop.tiered", 20, topics.TIERED, per_second=5),
        Counters(site, stack, drivers),
        *(Pipeline(site, stack, *it) for it in (drivers | {"java": java}).items()),
    ]
    rest = PARTITIONS - sum(it["partitions"] for it in site.cli.json("topic", "list")["topics"])
    options = (*topics.EXPIRING, "segment.bytes=48KiB")
    return [Bulk(site, stack, "shop.wide", rest, options, per_second=50), *others]


def upgrade(site, binary, verify):
    for node in site.nodes.values():
        node.binary = binary
    for node in site.running():
        site.cli.restart_check(node.id)
        node.stop()
        node.start()
        site.cli.restart_check(node.id, "--after")
        verify()
    site.cli("cluster", "features", "--upgrade")
    site.cli("cluster", "autopilot", "on", "--heal-after=40s", "--balance-after=5s")


def verify_disks(site):
    assert all(it["repairs"] == 0 for it in site.cli.json("cluster", "health")["integrity"])
    for node in site.nodes.values():
        log = node.log.read_text()
        assert "panicked" not in log, node.log
        warnings = Counter(re.findall(r"^(\S+):\S+ +(?:WARN|ERROR) ", log, re.MULTILINE))
        assert max(warnings.values(), default=0) <= MAX_WARNINGS_PER_MINUTE, node.log
    for node in site.running():
        node.stop()
        run(node.binary, "log", "verify", node.data)


# Every step has its own timeout.
@pytest.mark.timeout(0)
def test_an_upgraded_cluster_stays_correct_and_does_not_grow(tmp_path, stack, seed, pytestconfig):
    minutes = pytestconfig.getoption("minutes") or 3 * CYCLE_MINUTES
    cycles = 3 * max(1, round(minutes / CYCLE_MINUTES / 3))
    # The namespace has no route to the package registries.
    old, new = tools.released(RELEASE, "--release"), tools.binary(release=True)
    drivers, java = {language: build() for language, build in DRIVERS.items()}, java_driver()
    tools.binary("ottla-chaos")
    stack.enter_context(network_namespace())
    (tmp_path / "bucket").mkdir()
    options = OPTIONS | {"remote_storage_url": f"file://{tmp_path}/bucket"}
    site = Site(tmp_path, stack, NODES, NODES + cycles, 4096 * MIB, options, old)
    site.cli.binary = new
    states = [kind(site.cluster, kind.__name__.lower(), stack, tmp_path) for kind in KINDS]
    clients = stack.enter_context(ExitStack())
    applications = start_applications(site, clients, drivers, java)
    report = Report(site, applications[0].latencies)
    stack.callback(report.write, tools.TARGET / "endurance")
    samplers = stack.enter_context(ExitStack())
    samplers.callback(Loop(report.sample, SAMPLE_SECONDS).stop)
    samplers.callback(Loop(report.sample_control, CONTROL_SECONDS).stop)

    def verify():
        for application in applications:
            application.verify()

    @contextmanager
    def event(name):
        start = time.monotonic()
        print(f"{time.strftime('%T')} {name}", flush=True)
        yield
        site.settle(MOVE_TIMEOUT)
        verify()
        for state in states:
            state.check()
        assert len(site.running()) == NODES
        report.faults.append((name, start, time.monotonic()))
        print(f"{time.strftime('%T')} settled after {time.monotonic() - start:.0f} s", flush=True)

    verify()
    for state in states:
        state.check()
    with event("upgrade"):
        upgrade(site, new, verify)
    # These would expire during the run.
    for state in [it for it in states if isinstance(it, Deleted | Lease | Transactions)]:
        state.finish()
        states.remove(state)
    site.cli("cluster", "config", "--set=deletion_grace_ms=2m")

    schedule, started = Faults(site, Random(seed), verify).cycle * cycles, time.monotonic()
    for index, fault in enumerate(schedule):
        with event(fault.__name__.replace("_", " ")):
            for application in applications:
                application.evolve_schema(index)
            fault()
        start = time.monotonic()
        end = max(start + MIN_QUIET_SECONDS, started + 60 * minutes * (index + 1) / len(schedule))
        wait_until(
            "the next fault", lambda end=end: time.monotonic() > end, timeout=end - start + 1
        )
        report.quiet[3 * index // len(schedule)].append((start, end))
    samplers.close()

    turnovers = {it.topic: round(it.finish(), 1) for it in applications}
    print(f"records written per record stored: {turnovers}")
    for state in states:
        state.finish()
    clients.close()
    verify_disks(site)
    assert min(turnovers.values()) >= 60 * minutes / topics.TURNOVER_SECONDS
    figures = report.comparison().items()
    assert [name for name, (second, last) in figures if last > MAX_GROWTH * second] == []
