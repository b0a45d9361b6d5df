"""Cases of Produce and InitProducerId."""

import time
from typing import Any

from ..batches import Batch, damaged
from ..peer import HIGHEST, Peer, case
from ..protocol import Message

TWO = Batch([b"one", b"two"])


def write(topic: str, records: Any, partition: int = 0, **more: Any) -> dict[str, Any]:
    """The fields of a Produce request."""
    partitions = [{"Index": partition, "Records": records}]
    of_topic = {"Name": topic, "PartitionData": partitions}
    return {"Acks": -1, "TimeoutMs": 10_000, "TopicData": [of_topic], **more}


def produced(peer: Peer, topic: str, *batches: Batch, partition: int = 0) -> None:
    """Writes what a case begins with."""
    for batch in batches:
        answer = peer.quietly("Produce", HIGHEST, **write(topic, batch.encode(), partition))
        error = answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"]
        if error:
            raise RuntimeError(f"nothing is written: error {error}")


def log(peer: Peer, step: str, topic: str) -> Message:
    """Notes all that is in the first partition."""
    partitions = [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}]
    topics = [{"Topic": topic, "Partitions": partitions}]
    return peer.ask(step, "Fetch", HIGHEST, MaxWaitMs=0, MinBytes=0, Topics=topics)


@case("Produce", lowest=3)
def produce(peer: Peer, version: int) -> None:
    topic = peer.topic(partitions=2)
    peer.ask("first", "Produce", version, **write(topic, TWO.encode()))
    peer.ask("second", "Produce", version, **write(topic, TWO.encode()))
    peer.ask("of the leader", "Produce", version, **write(topic, TWO.encode(), Acks=1))
    other = {"Index": 1, "Records": TWO.encode()}
    missing = {"Index": 7, "Records": TWO.encode()}
    both = [{"Index": 0, "Records": TWO.encode()}, missing, other]
    topics = [{"Name": topic, "PartitionData": both}]
    peer.ask("partly", "Produce", version, Acks=-1, TimeoutMs=10_000, TopicData=topics)
    log(peer, "log", topic)


@case("Produce", lowest=3)
def produce_without_an_answer(peer: Peer, version: int) -> None:
    topic = peer.topic()
    sent = write(topic, TWO.encode(), Acks=0)
    peer.connection.send("Produce", version, sent)
    asked = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Timestamp": -1}]}]

    def is_written() -> bool:
        found = peer.quietly("ListOffsets", HIGHEST, ReplicaId=-1, Topics=asked)
        return bool(found["Topics"][0]["Partitions"][0]["Offset"] == len(TWO.values))

    peer.until("the write", is_written)
    log(peer, "log", topic)
    unknown = write(peer.named("unknown"), TWO.encode(), Acks=0)
    peer.connection.send("Produce", version, unknown)
    peer.ask("after a refused write", "Metadata", HIGHEST, Topics=[])


@case("Produce", lowest=3)
def produce_refused(peer: Peer, version: int) -> None:
    topic = peer.topic(max_message_bytes="1000")

    def refused(step: str, records: Any, partition: int = 0, **more: Any) -> None:
        peer.ask(step, "Produce", version, **write(topic, records, partition, **more))

    batch = TWO.encode()
    refused("acks 2", batch, Acks=2)
    refused("acks -2", batch, Acks=-2)
    refused("negative timeout", batch, partition=3, TimeoutMs=-1)
    refused("unknown partition", batch, partition=3)
    refused("negative partition", batch, partition=-1)
    peer.ask("unknown topic", "Produce", version, **write(peer.named("none"), batch))
    peer.ask("invalid topic", "Produce", version, **write("a b/c", batch))
    refused("damaged", damaged(batch))
    refused("cut off", batch[:-5])
    refused("shorter than a header", batch[:30])
    refused("no batch", b"")
    refused("two batches", batch + batch)
    refused("batch without records", Batch([]).encode())
    refused("too large", Batch([b"x" * 2_000]).encode())
    refused("fewer records than it says", Batch([b"a"], count=2, last=1).encode())
    refused("more records than it says", Batch([b"a", b"b"], count=1, last=0).encode())
    refused("offsets that do not fit", Batch([b"a", b"b"], last=5).encode())
    refused("format 1", Batch([b"a"], magic=1).encode())
    refused("control batch", Batch([b"a"], attributes=0x20).encode())
    refused("unknown compression", Batch([b"a"], attributes=6).encode())
    refused("not compressed as it says", Batch([b"a"], attributes=1).encode(compress=False))
    log(peer, "log", topic)
    refused("with an offset", Batch([b"a"], base_offset=77).encode())


@case("Produce", lowest=3)
def produce_as_old_clients_do(peer: Peer, version: int) -> None:
    topic = peer.topic()

    def send(step: str, request: Message | None = None, **fields: Any) -> None:
        batch = Batch([b"a" * 100, b"b" * 100], **fields).encode()
        peer.ask(step, "Produce", version, **write(topic, batch, **request or {}))

    send("no maximum timestamp", max_timestamp=-1)
    send("a rounded maximum timestamp", max_timestamp=2_001)
    send("compressed, with an early maximum timestamp", max_timestamp=1, attributes=1)
    send("append time", attributes=8)
    send("no timeout", {"Acks": 1, "TimeoutMs": 0})
    send("an unused transactional id", {"TransactionalId": peer.named("unused")})
    log(peer, "log", topic)
    # Kafka stores these as they are, or compresses them differently.
    send("unnumbered records", offset_step=0)
    send("a delete horizon", attributes=0x40)
    send("unknown attributes", attributes=0x100)
    send("producer id -2", producer=(-2, 0, 0))
    send("compressed unnumbered records", offset_step=0, attributes=1)


@case("Produce", lowest=3)
def produce_by_time(peer: Peer, version: int) -> None:
    now = int(time.time() * 1_000)
    topic = peer.topic("t", message_timestamp_type="CreateTime")
    future = Batch([b"a"], timestamp=now + 7_200_000).encode()
    peer.ask("in two hours", "Produce", version, **write(topic, future))
    peer.ask("no time", "Produce", version, **write(topic, Batch([b"a"], timestamp=-1).encode()))
    appended = peer.topic("appended", message_timestamp_type="LogAppendTime")
    answer = peer.quietly("Produce", version, **write(appended, TWO.encode()))
    partition = answer["Responses"][0]["PartitionResponses"][0]
    near = abs(partition["LogAppendTimeMs"] - now) < 60_000
    partition["LogAppendTimeMs"] = "now" if near else partition["LogAppendTimeMs"]
    peer.note("time of the broker", answer)


@case("Produce", lowest=3)
def produce_to_a_compacted_topic(peer: Peer, version: int) -> None:
    topic = peer.topic(cleanup_policy="compact")
    peer.ask("without a key", "Produce", version, **write(topic, TWO.encode()))
    keyed = Batch([b"one", b"two"], key=b"k").encode()
    peer.ask("with a key", "Produce", version, **write(topic, keyed))


@case("Produce", lowest=3)
def produce_compressed(peer: Peer, version: int) -> None:
    topic = peer.topic()
    batch = Batch([b"one", b"two"], attributes=1).encode()
    peer.ask("gzip", "Produce", version, **write(topic, batch))
    log(peer, "log", topic)
    peer.ask("damaged", "Produce", version, **write(topic, damaged(batch)))


@case("Produce", lowest=3)
def produce_idempotently(peer: Peer, version: int) -> None:
    topic = peer.topic()
    producer = peer.producer_id()

    def send(step: str, epoch: int, sequence: int, count: int = 2, of: int = producer) -> None:
        batch = Batch([b"v"] * count, producer=(of, epoch, sequence)).encode()
        answer = peer.quietly("Produce", version, **write(topic, batch))
        # Kafka has one for a repeated batch alone: that of its last record.
        del answer["Responses"][0]["PartitionResponses"][0]["LogAppendTimeMs"]
        peer.note(step, answer)

    send("first", 0, 0)
    send("second", 0, 2)
    send("second again", 0, 2)
    send("first again", 0, 0)
    send("with a part of an earlier one", 0, 3)
    send("gap", 0, 9)
    send("what follows the gap", 0, 11)
    send("third, after the gap", 0, 4)
    send("new epoch, not from its start", 1, 6)
    send("new epoch", 1, 0)
    send("old epoch", 0, 6)
    send("negative sequence", 1, -1)
    send("unknown producer in the middle", 0, 5, of=producer + 100_000)
    log(peer, "log", topic)


@case("InitProducerId")
def init_producer_id(peer: Peer, version: int) -> None:
    def ask(step: str, transactional_id: str | None, producer: int = -1, epoch: int = -1) -> None:
        old = {"ProducerId": producer, "ProducerEpoch": epoch}
        new = {"TransactionalId": transactional_id, "TransactionTimeoutMs": 60_000}
        answer = peer.quietly("InitProducerId", version, **new, **old)
        if answer["ErrorCode"]:
            del answer["ProducerEpoch"]
        peer.note(step, answer)

    peer.producer_id()
    ask("first", None)
    ask("second", None)
    ask("with an old one", None, 5, 3)
    if version >= 3:
        ask("with an epoch alone", None, -1, 3)
        ask("with an id alone", None, 5, -1)
    ask("empty transactional id", "")
