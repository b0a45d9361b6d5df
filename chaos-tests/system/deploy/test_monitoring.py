"""Every alert and dashboard panel finds its metrics in a Prometheus that scrapes real nodes.

deploy/alerts/ottla.test.yml tests when the alerts fire.
"""

import json
import math
import os
import re
from contextlib import ExitStack

import pytest
import yaml

from system.harness.dev import DevCluster
from system.harness.loop import Loop
from system.harness.ports import reserve_ports
from system.harness.process import Process
from system.harness.wait import wait_until

from . import metric_reference
from .engine import DEPLOY
from .prometheus import Prometheus, installed

pytestmark = [pytest.mark.deploy, pytest.mark.quick]

RULES = DEPLOY / "alerts/ottla.rules.yml"

ALERTS = [rule for it in yaml.safe_load(RULES.read_text())["groups"] for rule in it["rules"]]

QUERIES = [
    pytest.param(panel["type"], target["expr"], target.get("legendFormat", ""), id=panel["title"])
    for file in sorted((DEPLOY / "grafana/dashboards").glob("*.json"))
    for panel in json.loads(file.read_text())["panels"]
    for target in panel.get("targets", [])
]

# A comparison outside a selector. Without `bool`, it returns no series on a healthy cluster.
COMPARISON = re.compile(r" (==|!=|<|>) ")

PROMPT_UPLOADS = {"OTTLA_REMOTE_UPLOAD_INTERVAL_MS": "1s", "OTTLA_LOG_RETENTION_CHECK_MS": "1s"}


def start_prometheus(cluster, directory, stack):
    """Uses the Compose configuration, with this cluster's addresses and login."""
    config = yaml.safe_load((DEPLOY / "compose/prometheus-secure.yml").read_text())
    config["global"]["scrape_interval"] = "1s"
    config["rule_files"] = [str(RULES)]
    config["scrape_configs"][0] |= {
        "static_configs": [{"targets": [node.http for node in cluster.nodes.values()]}],
        "tls_config": {"ca_file": str(cluster.ca)},
        "basic_auth": {"username": "admin", "password": cluster.password},
    }
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{reserve_ports(1)[0]}"
    command = [installed("prometheus"), f"--web.listen-address={address}"]
    command += ["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]
    stack.enter_context(Process(command, directory / "prometheus.log", cwd=directory))
    return Prometheus(address)


def start_load(cli, source):
    """Uses each feature that has metrics. It repeats, because one event has a rate of 0."""
    tiered = ["--config=remote.storage.enable=true", "--config=local.retention.ms=1"]
    cli("topic", "create", "history", "--partitions=1", "--config=segment.ms=1s", *tiered)
    counts = ["--config=schema.value.validation=id", "--config=schema.validation.action=count"]
    cli("topic", "create", "orders", "--partitions=3", *counts)
    cli("produce", "orders", stdin="order\n" * 20)
    cli("consume", "orders", "--group=billing", "--from=start", "--max=10")
    cli("topic", "describe", "missing", status=1)
    cli("queue", "set", "shipping", "--topic=orders")
    source.cli("topic", "create", "mirrored")
    cli("mirror", "create", "source", "--source", source.kafka)

    def step():
        source.cli("produce", "mirrored", stdin="record\n")
        for topic in ["orders", "history"]:
            cli("produce", topic, stdin="record\n")
            cli.records(topic)
        cli("consume", "orders", "--from=1000000", "--max=1", status=1)

    return Loop(step, interval=0.5)


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory):
    directory = tmp_path_factory.mktemp("monitoring")
    with (
        DevCluster(directory / "source", "--nodes=1") as source,
        DevCluster(directory / "ottla", "--secure", "--restart", env=PROMPT_UPLOADS) as cluster,
        ExitStack() as stack,
    ):
        prometheus = start_prometheus(cluster, directory, stack)
        stack.callback(start_load(cluster.cli, source).stop)
        prometheus.wait_for_targets(len(cluster.nodes))
        # For elections and ISR changes.
        cluster.restart(1)
        yield prometheus


@pytest.mark.parametrize("rule", ALERTS, ids=lambda rule: rule["alert"])
def test_alert_finds_its_metrics(prometheus, rule):
    loaded = [
        it["name"] for group in prometheus.request("rules")["groups"] for it in group["rules"]
    ]
    assert rule["alert"] in loaded
    expression = COMPARISON.sub(r" \1 bool ", rule["expr"])
    wait_until(expression, lambda: prometheus.series(expression), timeout=60)


def what_is_missing(prometheus, kind, expression, legend):
    """Why a panel would be empty or wrong; None if it is neither."""
    series = prometheus.series(expression)
    numbers = [value for _, values in series for value in values if math.isfinite(value)]
    if not numbers:
        return "is empty"
    if kind == "stat" and len(series) != 1:
        return f"shows one number, and there are {len(series)}"
    # What is counted has happened. A gauge may be 0 whenever it is looked at, as where nothing
    # is waited for.
    if "rate(" in expression and not any(numbers):
        return "was never anything but 0"
    for label in re.findall(r"{{(\w+)}}", legend):
        if any(label not in labels for labels, _ in series):
            return f"names `{label}` in its legend, which not every series has"
    return None


@pytest.mark.parametrize(("kind", "expression", "legend"), QUERIES)
def test_panel_shows_data(prometheus, kind, expression, legend):
    wait_until(
        expression, lambda: what_is_missing(prometheus, kind, expression, legend), None, timeout=60
    )


def test_metric_reference_is_current(prometheus):
    wait_until("a sample of each metric", lambda: metric_reference.render(prometheus)[1], [])
    page, file = metric_reference.render(prometheus)[0], DEPLOY.parent / "docs/reference/metrics.md"
    if "OTTLA_GENERATE" in os.environ:
        file.write_text(page)
    assert file.read_text() == page, "run the command at the top of the page"
