"""Each class creates one kind of state. `check` verifies and uses it; `finish` ends it."""

import functools

import ottla
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

from system.harness.cli import kafka_login
from system.harness.cluster import Cluster
from system.harness.wait import TIMEOUT, wait_until

PASSWORD = "a password for the upgrade"

# Longer than the test may take, because transactions stay open throughout.
TRANSACTION_TIMEOUT_MS = 3_600_000


class State:
    # The first feature level that supports it.
    level = 4
    topic_options = ()

    def __init__(self, cluster, name, stack, directory):
        self.cluster, self.cli, self.name = cluster, cluster.cli, name
        self.stack, self.directory, self.written = stack, directory / name, []
        self.directory.mkdir()
        self.kafka = {"bootstrap.servers": cluster.kafka, "reconnect.backoff.max.ms": 500}
        self.kafka |= kafka_login(self.cli.env)
        self.create()

    @functools.cached_property
    def client(self):
        ca, user, password = (
            self.cli.env.get(f"OTTLA_{it}") for it in ("TLS_CA", "USER", "PASSWORD")
        )
        login = ottla.Credentials(ca=ca, user=user, password=password, tls=bool(ca))
        return self.stack.enter_context(ottla.Client(self.cluster.bootstrap, credentials=login))

    def create(self):
        options = (f"--config={option}" for option in self.topic_options)
        self.cli("topic", "create", self.name, "--partitions=1", *options)

    def write(self, *flags, cli=None, width=1):
        self.written.append(str(len(self.written)).zfill(width))
        (cli or self.cli)("produce", self.name, *flags, stdin=self.written[-1] + "\n")

    def read(self, *flags, **options):
        return self.cli("consume", self.name, "--until=end", *flags, **options).split()

    def finish(self):
        assert self.read() == self.written


class Offsets(State):
    """A group without members, which cannot repair a lost commit with a later one."""

    def check(self):
        self.write()
        first = self.cli("consume", self.name, "--group", self.name, "--from=start", "--max=1")
        assert first.split() == self.written[-1:]


class Transactions(State):
    """Two stay open from the first check to the end. Each also commits a group's offset."""

    def create(self):
        super().create()
        self.group = Consumer({**self.kafka, "group.id": self.name})
        self.stack.callback(self.group.close)
        self.committed, self.aborted = self.begin(1), self.begin(2)

    def begin(self, offset):
        config = {
            "transactional.id": f"{self.name}-{offset}",
            "transaction.timeout.ms": TRANSACTION_TIMEOUT_MS,
        }
        producer = Producer({**self.kafka, **config})
        producer.init_transactions(TIMEOUT)
        producer.begin_transaction()
        offsets = [TopicPartition(self.name, 0, offset)]
        producer.send_offsets_to_transaction(offsets, self.group.consumer_group_metadata(), TIMEOUT)
        return producer

    def check(self):
        self.written.append(str(len(self.written)))
        for producer, value in (self.committed, self.written[-1]), (self.aborted, "aborted"):
            producer.produce(self.name, value)
            assert producer.flush(TIMEOUT) == 0
        assert len(self.read("--isolation=read-uncommitted")) == 2 * len(self.written)
        assert wait_until("the leader", self.stable_offsets) == (0, 0)

    def stable_offsets(self):
        # librdkafka forgets a broker while it restarts, but keeps it as the cached leader.
        self.group.list_topics(self.name, TIMEOUT)
        try:
            return self.group.get_watermark_offsets(TopicPartition(self.name, 0), TIMEOUT)
        except KafkaException as error:
            # librdkafka sends this request to the cached leader, and does not retry it.
            if error.args[0].code() != KafkaError.NOT_LEADER_FOR_PARTITION:
                raise
            print(f"retrying after {error}")
            return None

    def finish(self):
        self.committed.commit_transaction(TIMEOUT)
        self.aborted.abort_transaction(TIMEOUT)
        wait_until("the markers", lambda: self.read("--isolation=read-committed"), self.written)
        assert self.group.committed([TopicPartition(self.name, 0)], TIMEOUT)[0].offset == 1


class Queue(State):
    def join(self):
        return self.client.worker(self.name, topics=[self.name])

    def work(self):
        with self.join() as worker:
            job = worker.take(TIMEOUT)
            job.accept()
            return job.text()

    def counts(self):
        queue = self.cli.json("queue", "describe", self.name)
        return queue["waiting"], queue["working"], queue["dead_letters"]


class Lease(Queue):
    """A worker holds the first job to the end. A lost lease would make it a dead letter."""

    def create(self):
        super().create()
        self.cli("queue", "set", self.name, "--max-deliveries=1")
        self.write()
        self.worker = self.stack.enter_context(self.join())
        self.job = self.worker.take(TIMEOUT)

    def check(self):
        self.write()
        assert self.work() == self.written[-1]
        assert self.counts() == (0, 1, 0)

    def finish(self):
        self.job.accept()
        assert self.counts() == (0, 0, 0)


class Binding(Queue):
    level = 5

    def create(self):
        super().create()
        self.cli("queue", "bind", self.name, self.name, "--header=kind=job")

    def check(self):
        self.write("--header=kind=other")
        self.write("--header=kind=job")
        assert self.work() == self.written[-1]


class Redrive(Queue):
    """Each check finishes the job that the previous one has redriven."""

    level = 5

    def create(self):
        super().create()
        self.redrive()

    def redrive(self):
        self.write()
        with self.join() as worker:
            worker.take(TIMEOUT).reject("a bug")
        wait_until("the redrive", lambda: self.cli.json("queue", "redrive", self.name)["sent"], 1)

    def check(self):
        self.finish()
        self.redrive()

    def finish(self):
        assert self.work() == self.written[-1]


class User(State):
    def create(self):
        super().create()
        self.write()
        self.cli("user", "create", self.name, "--new-password-file=-", stdin=PASSWORD)
        self.cli("acl", "add", self.name, "read", "--topic", self.name)

    def check(self):
        assert self.name in self.cli("user", "list").split()
        assert self.name in self.cli("acl", "list").split()

    def log_in(self, address):
        login = {"sasl.username": self.name, "sasl.password": PASSWORD}
        sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256"}
        client = Producer({"bootstrap.servers": address, **login, **sasl})
        assert list(client.list_topics(timeout=TIMEOUT).topics) == [self.name]


class Mirror(State):
    level = 5

    def create(self):
        self.source = self.stack.enter_context(Cluster(self.directory, size=1))
        self.source.cli("topic", "create", self.name, "--partitions=1")
        self.cli("mirror", "create", self.name, "--source", self.source.kafka)

    def check(self):
        self.write(cli=self.source.cli)
        wait_until("the copy", lambda: self.read(status=None), self.written)

    def finish(self):
        self.cli("mirror", "promote", self.name)
        self.write()
        super().finish()


class Tiered(State):
    level = 5
    topic_options = ("remote.storage.enable=true", "local.retention.ms=1", "segment.bytes=4096")

    def check(self):
        def is_evicted():
            [topic] = self.cli.json("bucket", "status", self.name)["topics"]
            return topic["partitions"][0]["local_start_offset"] >= len(self.written) - 1

        for _ in range(2):
            self.write(width=3000)
        wait_until("the eviction of all but the last segment", is_evicted)
        assert self.read() == self.written

    def finish(self):
        assert self.cli.json("bucket", "verify", self.name, "--deep")["objects"] > 0


class Keys(State):
    """The index is rejected until the level is raised, and then covers the older records."""

    topic_options = ("retention.ms=-1",)

    def check(self):
        self.write("--key=a")
        enable = ("topic", "alter", self.name, "--config=key.index=true")
        if self.cli.json("cluster", "features")["feature_level"] < 6:
            assert self.cli.run(*enable, status=None).returncode != 0
            return
        self.cli(*enable)
        assert [it.text() for it in self.client.keys(self.name).history("a")] == self.written


class Deleted(State):
    level = 6

    def create(self):
        super().create()
        self.write()
        self.cli("topic", "delete", self.name)

    def check(self):
        assert self.name in self.cli("topic", "list", "--deleted").split()

    def finish(self):
        self.cli("topic", "restore", self.name)
        super().finish()


class Quota(State):
    """An option of the cluster."""

    def create(self):
        super().create()
        self.cli("cluster", "config", "--set=client_quotas=limited:producer_byte_rate=100000")

    def check(self):
        self.write("--client-id=limited")
        assert "limited:producer_byte_rate=100000" in self.cli("cluster", "config")


KINDS = (Offsets, Transactions, Lease, Binding, Redrive, User, Mirror, Tiered, Keys, Deleted, Quota)
