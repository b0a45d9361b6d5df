"""What a Prometheus that scrapes real nodes makes of the alerts and the dashboard: each of
their questions has an answer.

Not its job: when an alert is right to call somebody (deploy/alerts/ottla.test.yml).
"""

import contextlib
import json
import math
import re
import time
import urllib.parse
from collections.abc import Iterator

import yaml
from cluster import TOPIC, Cluster
from engine import DEPLOY, LABEL, PATIENT, Failed, get, wait_until

# What is asked for covers so many seconds, longer than any run, in steps as Grafana takes.
SPAN, STEP = 1800, 5

# A comparison outside of a selector: it gives nothing where all is well.
COMPARISON = re.compile(r" (==|!=|<|>) ")

MIRRORED_TOPIC = "mirrored"

# The Compose cluster has no bucket. A process test checks that these metrics exist.
TIERING = "ottla_remote_"


class Prometheus:
    def __init__(self, address):
        self.address = address

    def ask(self, path, **parameters):
        status, text = get(self.address, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        if status != 200:
            raise Failed(f"Prometheus is asked for {path} {parameters}: {status} {text}")
        return json.loads(text)["data"]

    def series(self, expression):
        """Labels and values of all that there was in this run."""
        now = time.time()
        span = {"start": now - SPAN, "end": now, "step": STEP}
        found = self.ask("query_range", query=expression, **span)["result"]
        return [(one["metric"], [float(value) for _, value in one["values"]]) for one in found]


def panels():
    """Type, title, expression and legend of everything that the dashboards show."""
    for file in (DEPLOY / "grafana/dashboards").glob("*.json"):
        for panel in json.loads(file.read_text())["panels"]:
            for target in panel.get("targets", []):
                legend = target.get("legendFormat", "")
                if TIERING not in target["expr"]:
                    yield panel["type"], panel["title"], target["expr"], legend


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


def alerts_ask_for_what_there_is(prometheus):
    """With yes and no for an answer, instead of yes and nothing."""
    rules = yaml.safe_load((DEPLOY / "alerts/ottla.rules.yml").read_text())
    rules = [rule for group in rules["groups"] for rule in group["rules"]]
    rules = [rule for rule in rules if TIERING not in rule["expr"]]
    silent = lambda: [
        rule["alert"]
        for rule in rules
        if not prometheus.series(COMPARISON.sub(r" \1 bool ", rule["expr"]))
    ]
    told = []

    def all_answered():
        told[:] = silent()
        return not told

    wait_until("every alert finds the figures that it asks for", all_answered, told)
    return len(rules)


def dashboard_shows_everything(prometheus, cluster, source):
    shown, told = list(panels()), []

    def all_shown():
        told.clear()
        # Refused; again each time, as the rate of what happens once is 0.
        cluster.ottla("consume", TOPIC, "--from", "1000000", "--max", "1", check=False)
        source.ottla("produce", MIRRORED_TOPIC, input="a record\n")
        for kind, title, expression, legend in shown:
            missing = what_is_missing(prometheus, kind, expression, legend)
            if missing is not None:
                told.append(f"\n`{title}` {missing}: {expression}")
        return not told

    wait_until("every panel of the dashboard shows something", all_shown, told)
    return len(shown)


@contextlib.contextmanager
def mirrored_source(cluster: Cluster) -> Iterator[Cluster]:
    """Starts a one-node cluster that `cluster` mirrors, so that the mirror metrics have values."""
    engine = cluster.engine
    source = Cluster(engine, cluster.network, "source:7401")
    options = {
        **PATIENT,
        "OTTLA_DEV": "true",
        "OTTLA_CLUSTER_ID": "source",
        "OTTLA_NODE_ID": "1",
        "OTTLA_VOTERS": f"1={source.bootstrap}",
        "OTTLA_LISTEN": "0.0.0.0:7401",
        "OTTLA_ADVERTISE": source.bootstrap,
        "OTTLA_KAFKA_LISTEN": "0.0.0.0:9092",
    }
    flags = [f"--env={name}={value}" for name, value in options.items()]
    flags += ["--network", cluster.network, "--network-alias", "source"]
    flags += ["--label", f"{LABEL}={engine.name}"]
    container = engine.docker("run", "--detach", *flags, engine.image).stdout.strip()
    try:
        source.wait_healthy()
        source.ottla("topic", "create", MIRRORED_TOPIC, "--replication-factor", "1")
        cluster.ottla("mirror", "create", "source", "--source", "source:9092")
        yield source
    finally:
        engine.docker("rm", "-fv", container, check=False)


def watched(address, cluster, nodes):
    """Prometheus with our configuration sees the nodes and knows our alerts; alerts and
    dashboard are answered."""
    prometheus = Prometheus(address)
    up = lambda: prometheus.ask("query", query='sum(up{job="ottla"})')["result"]
    wait_until("Prometheus sees every node", lambda: up() and up()[0]["value"][1] == str(nodes))
    # A group that is behind from then on.
    cluster.ottla("consume", TOPIC, "--group", "billing", "--from", "start", "--max", "10")
    rules = prometheus.ask("rules")["groups"]
    if "OttlaNodeDown" not in json.dumps(rules):
        raise Failed(f"Prometheus does not know our alerts: {rules}")
    with mirrored_source(cluster) as source:
        alerts = alerts_ask_for_what_there_is(prometheus)
        expressions = dashboard_shows_everything(prometheus, cluster, source)
    print(f"prometheus: {nodes} nodes answer {alerts} alerts and {expressions} of the dashboard")
