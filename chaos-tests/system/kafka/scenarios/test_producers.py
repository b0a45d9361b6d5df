"""Transactions at their edges: delayed requests, timeouts, fencing, rebalances and lost topics."""

import contextlib
import itertools

import pytest

from system.harness.dev import DevCluster
from system.harness.kafka import Kafka
from system.harness.wait import wait_until

from .clients import (
    CURRENT,
    JAVA_2,
    JAVA_3,
    JAVA_4,
    JAVA_4_1,
    LIBRDKAFKA,
    PARTITIONS,
    ClientError,
    Clients,
    await_balance,
    in_parallel,
    retrying,
)

pytestmark = pytest.mark.clients


def test_a_delayed_end_does_not_end_the_next_transaction(cluster, clients):
    """EndTxn waits in a frozen coordinator, which thaws in the middle of the next transaction."""
    node = "1"

    def steps(client, first_end, second_end):
        topic = f"{client}-{first_end}"
        clients.admin.create_topic(topic, 3)
        # With its default, librdkafka's transaction expires before it abandons the request.
        settings = {"socket_timeout_ms": 20_000} if client == LIBRDKAFKA else {}
        settings["transaction_timeout_ms"] = 300_000
        for number in range(100):
            producer = clients.producer(client, transactional_id=f"{topic}-{number}", **settings)
            producer.init()
            if clients.admin.transaction(f"{topic}-{number}").coordinator == node:
                break
            producer.close()
        else:
            raise AssertionError(f"node {node} coordinates no transaction")
        others = [at for at, leader in enumerate(clients.admin.leaders(topic)) if leader != node]
        yield
        producer.begin()
        producer.send(topic, f"{others[0]}:first")
        yield
        retrying(producer.call, first_end)
        producer.begin()
        producer.send(topic, f"{others[0]}:debit")
        yield
        producer.send(topic, f"{others[-1]}:credit")
        producer.call(second_end)
        found = clients.read_committed(client, topic)
        expected = ["first"] if first_end == "commit" else ["credit", "debit"]
        yield found != expected and f"{client}: {first_end}, then {second_end}: read {found}"

    orders = list(itertools.permutations(["commit", "abort"]))
    runs = [steps(client, *order) for client in CURRENT for order in orders]
    in_parallel(next, runs)
    in_parallel(next, runs)
    with cluster.frozen(int(node)):
        in_parallel(next, runs)
    torn = list(filter(None, in_parallel(next, runs)))
    assert not torn, "\n".join(torn)


class Trial:
    """A producer with an open transaction of one record, and the results of its further calls."""

    def __init__(self, clients, client, case):
        self.clients, self.client, self.name = clients, client, f"{case.__name__}-{client}"
        self.results = []
        clients.admin.create_topic(self.name, 1)

    def open(self, **settings):
        self.producer = self.new_producer(**settings)
        self.producer.init()
        self.producer.begin()
        self.producer.send(self.name, "0:first")
        return self.clients.admin.transaction(self.name)

    def new_producer(self, **settings):
        return self.clients.producer(self.client, transactional_id=self.name, **settings)

    def expire(self):
        opened = self.open(transaction_timeout_ms=15_000)
        describe = self.clients.admin.transaction
        wait_until("the timeout", lambda: describe(self.name).state == "CompleteAbort")
        return opened

    def attempt(self, method, *arguments):
        try:
            self.producer.call(method, *arguments)
        except ClientError as error:
            self.results.append(f"{method}: {error.name}")
            return False
        self.results.append(method)
        return True

    def next_transaction(self):
        if self.attempt("begin") and self.attempt("send", self.name, "0:next"):
            self.attempt("commit")

    def recover(self):
        if self.attempt("abort"):
            self.next_transaction()

    def commit_like_flink(self, opened):
        self.producer = self.new_producer()
        # Java 4 bumps the epoch after a commit only if it has already seen the cluster's features.
        # Without this call, the commit races with the first connection.
        self.producer.connect(self.name)
        self.producer.resume(opened.producer_id, opened.epoch)
        self.attempt("commit")


def send_after_timeout(trial):
    trial.expire()
    trial.attempt("send", trial.name, "0:late")
    trial.recover()


def commit_after_timeout(trial):
    trial.expire()
    trial.attempt("commit")
    trial.recover()


def abort_after_timeout(trial):
    trial.expire()
    trial.recover()


def flink_commits_twice(trial):
    opened = trial.open()
    trial.commit_like_flink(opened)
    trial.commit_like_flink(opened)


def flink_commits_after_timeout(trial):
    trial.commit_like_flink(trial.expire())


def commit_after_fencing(trial):
    trial.open()
    trial.new_producer().init()
    trial.attempt("commit")


def offsets_of_an_earlier_member_epoch(trial):
    topic = f"{trial.name}-input"
    trial.clients.admin.create_topic(topic, PARTITIONS)

    def join():
        return trial.clients.consumer(trial.client, topic, trial.name, group_protocol="consumer")

    first = join()
    await_balance(first)
    first.save_metadata()
    await_balance(first, join())
    trial.open()
    if trial.attempt("send_offsets", first.name, f"{first.assignment()[0]}:0"):
        trial.attempt("commit")
    else:
        trial.recover()


CASES = {
    send_after_timeout: [*CURRENT, JAVA_4_1],
    commit_after_timeout: CURRENT,
    abort_after_timeout: CURRENT,
    flink_commits_twice: [JAVA_3, JAVA_4],
    flink_commits_after_timeout: [JAVA_3, JAVA_4],
    commit_after_fencing: [*CURRENT, JAVA_2],
    offsets_of_an_earlier_member_epoch: [JAVA_4_1, JAVA_4, LIBRDKAFKA],
}


RUNS = [(case, client) for case, versions in CASES.items() for client in versions]


def run_cases(bootstrap, directory):
    """Runs all cases concurrently, because many wait for a transaction timeout."""

    def run_case(case, client):
        trial = Trial(clients, client, case)
        case(trial)
        return [*trial.results, clients.read_committed(JAVA_3, trial.name)]

    with contextlib.closing(Clients(bootstrap, directory)) as clients:
        return dict(zip(RUNS, in_parallel(lambda pair: run_case(*pair), RUNS), strict=True))


@pytest.fixture(scope="module")
def on_ottla(tmp_path_factory):
    with DevCluster(tmp_path_factory.mktemp("ottla")) as cluster:
        return run_cases(cluster.kafka, cluster.directory)


@pytest.fixture(scope="module")
def on_kafka(tmp_path_factory):
    directory = tmp_path_factory.mktemp("kafka")
    with Kafka(directory) as kafka:
        return run_cases(kafka.bootstrap, directory)


@pytest.mark.parametrize(("case", "client"), RUNS)
def test_producers_get_the_errors_that_kafka_gives(on_ottla, on_kafka, case, client):
    assert on_ottla[case, client] == on_kafka[case, client]


def test_a_recreated_topic_costs_at_most_one_transaction(clients):
    def recreate(client):
        trial = Trial(clients, client, recreate)
        trial.open()
        clients.admin.delete_topic(trial.name)
        clients.admin.create_topic(trial.name, 1)
        committed = trial.attempt("send", trial.name, "0:second") and trial.attempt("commit")
        if not committed:
            trial.producer.abort()
        trial.next_transaction()
        assert trial.results[-3:] == ["begin", "send", "commit"], f"{client}: {trial.results}"
        found = clients.read_committed(client, trial.name)
        assert found == (["next", "second"] if committed else ["next"]), f"{client} read {found}"

    in_parallel(recreate, CURRENT)
