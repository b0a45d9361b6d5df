"""The recipe of docs/develop/data-lake.md copies each committed record once, while nodes are killed."""

import itertools
import re
from collections import Counter

import pytest

from system.harness.cluster import Cluster
from system.harness.process import run, stop
from system.harness.tools import binary
from system.harness.wait import wait_until

from .recipe import Recipe
from .source import Source

pytestmark = [pytest.mark.lake, pytest.mark.timeout(1800)]

# What the sink logs at each moment. A task logs the first just before its transaction.
MOMENTS = {
    "during a commit": "Sending event of type: DATA_COMPLETE",
    "between commits": "table(s), valid-through",
}


@pytest.fixture
def cluster(tmp_path):
    """Three secured nodes, which stay down when they are killed."""
    run(binary(), "certs", "node", "node", "--host=localhost", "--create-ca", cwd=tmp_path)
    files = {"tls_ca": "ca.pem", "tls_certificate": "node.pem", "tls_key": "node.key"}
    tls = {option: str(tmp_path / "certs" / name) for option, name in files.items()}
    cluster = Cluster(tmp_path, options={"tls": "require", "access_control": "on", **tls})
    cluster.cli.env |= {f"OTTLA_{option.upper()}": path for option, path in tls.items()}
    with cluster:
        yield cluster


@pytest.fixture
def superuser(cluster):
    """The configuration of the test's own producer."""
    cluster.cli("user", "create", "root", "--superuser", "--new-password-file=-", stdin="r" * 16)
    return {
        "bootstrap.servers": cluster.kafka,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": cluster.cli.env["OTTLA_TLS_CA"],
        "sasl.mechanism": "PLAIN",
        "sasl.username": "root",
        "sasl.password": "r" * 16,
        "log_level": "2",
    }


@pytest.fixture
def recipe(cluster, tmp_path):
    recipe = Recipe(cluster, tmp_path)
    recipe.prepare()
    return recipe


def start_sink(recipe, stack):
    worker = stack.enter_context(recipe.start_worker())
    worker.wait_ready(recipe.is_ready)
    recipe.create_connector()
    return worker


def wait_for_log(recipe, text):
    """Returns within milliseconds of the next occurrence."""
    with recipe.log.open() as log:
        log.read()
        wait_until(text, lambda: text in log.read(), interval=0.002)


def check_table(recipe, source):
    """Waits for the records that are committed so far, and returns the ids in the table."""
    expected, copies = set(source.committed), Counter()

    def missing():
        nonlocal copies
        copies = Counter(row["id"] for row in recipe.rows())
        duplicates = [one for one, count in copies.items() if count > 1]
        assert not duplicates, f"{len(duplicates)} records are duplicated"
        aborted = source.aborted & set(copies)
        assert not aborted, f"{len(aborted)} aborted records are in the table"
        return len(expected - set(copies))

    wait_until("the number of missing records", missing, 0, interval=3)
    return set(copies)


def check_progress(recipe, source):
    """Waits until newly committed records are in the table."""
    before = len(source.committed)
    wait_until("a commit of the source", lambda: len(source.committed) > before)
    check_table(recipe, source)


def test_each_record_arrives_once(cluster, superuser, recipe, stack):
    def last_logged(pattern):
        return re.findall(pattern, recipe.log.read_text())[-1]

    def leader(topic):
        return cluster.cli.json("topic", "describe", topic)["partitions"][0]["leader"]

    def group_coordinator(group):
        port = last_logged(rf"groupId={group}\] Discovered group coordinator \S+(:\d+)")
        return next(node.id for node in cluster.nodes.values() if node.kafka.endswith(port))

    def transaction_coordinator(prefix):
        newest = last_logged(rf"transactional\.id = ({prefix}\S+)")
        return cluster.cli.json("transaction", "describe", newest)["coordinator"]

    roles = [
        (leader, "events"),
        (leader, "connect-control"),
        (group_coordinator, "connect-lake"),
        (group_coordinator, "connect-workers"),
        (transaction_coordinator, "connect-worker"),
    ]
    worker = start_sink(recipe, stack)
    with Source(superuser) as source:
        check_progress(recipe, source)
        for moment, (role, name) in itertools.product(MOMENTS, roles):
            node = cluster.nodes[role(name)]
            print(f"  killing node {node.id}, the {role.__name__} of {name}, {moment}")
            wait_for_log(recipe, MOMENTS[moment])
            node.kill()
            check_progress(recipe, source)
            node.start()
            cluster.cli.restart_check(node.id, "--after")

        print("  restarting Connect, which reads the connector and its offsets from the cluster")
        stop(worker)
        stack.enter_context(recipe.start_worker())
        check_progress(recipe, source)

    check_table(recipe, source)
    # A later commit could still add duplicates.
    wait_for_log(recipe, MOMENTS["between commits"])
    assert check_table(recipe, source) == source.committed
    print(f"  {len(source.committed)} records arrived, and {len(source.aborted)} were aborted")


def test_default_isolation_copies_aborted_records(superuser, recipe, stack):
    """Confirms the page's warning, and that the check can fail."""
    recipe.properties = recipe.properties.replace("consumer.isolation.level=read_committed", "")
    start_sink(recipe, stack)
    with Source(superuser) as source, pytest.raises(AssertionError, match="aborted records are"):
        check_progress(recipe, source)
