"""A server as one case sees it: asked over plain sockets, with every answer noted."""

import copy
import socket
import struct
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, cast

from system.harness.kafka import PASSWORD
from system.harness.wait import wait_until

from . import scram
from .protocol import Malformed, Message, Protocol
from .topic_ids import TopicIds

# An answer may take so long, in seconds, and so may all that a case waits for: much longer than
# it should.
PATIENCE = 30

# Stands for the highest version that both servers have.
HIGHEST = -1

# What a server that ends the connection is noted with.
CLOSED: Message = {"connection": "closed"}

# Errors for which clients ask again: no leader is known yet, or no coordinator, and the like.
NOT_YET = {5, 6, 14, 15, 16, 51}


def errors(answer: Any) -> Iterator[int]:
    """All error codes in an answer."""
    if isinstance(answer, list):
        for one in answer:
            yield from errors(one)
    elif isinstance(answer, dict):
        yield answer.get("ErrorCode", 0)
        for one in answer.values():
            yield from errors(one)


class Connection:
    """Connects on first use, and authenticates if it has a `user`."""

    def __init__(self, protocol: Protocol, port: int, user: str | None, ids: TopicIds) -> None:
        self.ids = ids
        self.protocol, self.port, self.user = protocol, port, user
        self.socket: socket.socket | None = None
        self.asked = ("", 0)

    def send(self, api: str, version: int, message: Message) -> None:
        if self.socket is None and self.user is not None:
            self.connect()
            if any(errors(response := self.authenticate(self.user))) or self.socket is None:
                raise RuntimeError(f"cannot authenticate as {self.user}: {response}")
        self.asked = (api, version)
        self.send_bytes(
            self.protocol.request(api, version, self.ids.translate(api, version, message))
        )

    def call(self, api: str, version: int, **message: Any) -> Message:
        self.send(api, version, message)
        return self.receive()

    def authenticate(self, user: str, password: str = PASSWORD, version: int = 2) -> Message:
        """Runs a SCRAM exchange. Returns the last response, which is the first that fails."""
        response = self.call("SaslHandshake", 1, Mechanism=scram.MECHANISM)
        if response.get("ErrorCode") == 0:
            first = scram.client_first(user)
            response = self.call("SaslAuthenticate", version, AuthBytes=first)
            if response.get("ErrorCode") == 0:
                final = scram.client_final(first, response["AuthBytes"], password)
                response = self.call("SaslAuthenticate", version, AuthBytes=final)
        return response

    def connect(self) -> socket.socket:
        if self.socket is None:
            self.socket = socket.create_connection(("127.0.0.1", self.port), PATIENCE)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.socket

    def send_bytes(self, request: bytes) -> None:
        self.connect().sendall(struct.pack(">i", len(request)) + request)

    def receive(self) -> Message:
        try:
            (length,) = struct.unpack(">i", self.read(4))
            answer = self.read(length)
        except ConnectionError:
            self.close()
            return CLOSED
        api, version = self.asked
        try:
            response = self.protocol.response(api, version, answer)
            return cast(Message, self.ids.translate(api, version, response))
        except Malformed as error:
            self.close()
            return {"malformed": str(error)}

    def read(self, count: int) -> bytes:
        assert self.socket is not None
        data = b""
        while len(data) < count:
            piece = self.socket.recv(count - len(data))
            if not piece:
                raise ConnectionResetError
            data += piece
        return data

    def close(self) -> None:
        if self.socket is not None:
            self.socket.close()
        self.socket = None


@dataclass
class Waiting:
    """A request on a connection of its own, whose answer is noted later."""

    peer: "Peer"
    connection: Connection

    def answer(self, step: str) -> Message:
        answer = self.connection.receive()
        self.connection.close()
        return self.peer.note(step, answer)


class Peer:
    """One server in one case. Names begin with those of the case, so that cases may run at the
    same time."""

    def __init__(
        self, protocol: Protocol, port: int, case: str, highest: dict[str, int], user: str | None
    ) -> None:
        self.protocol, self.port, self.highest = protocol, port, highest
        self.prefix = f"{case}-"
        self.ids = TopicIds()
        self.connection = Connection(protocol, port, user, self.ids)
        self.connections = [self.connection]
        self.deadline = time.monotonic() + PATIENCE
        self.settled = 0
        self.answers: dict[str, Message] = {}

    def as_user(self, user: str | None) -> "Peer":
        """The same case on a new connection, which is unauthenticated if `user` is None."""
        peer = copy.copy(self)
        peer.connection = Connection(self.protocol, self.port, user, self.ids)
        self.connections.append(peer.connection)
        return peer

    def named(self, name: str) -> str:
        return self.prefix + name

    def note(self, step: str, answer: Message) -> Message:
        if step in self.answers:
            raise ValueError(f"two steps are named {step!r}")
        self.answers[step] = answer
        return answer

    def ask(self, step: str, api: str, version: int, **message: Any) -> Message:
        """Asks, and notes the answer for the comparison."""
        return self.note(step, self.quietly(api, version, **message))

    def quietly(self, api: str, version: int, **message: Any) -> Message:
        """Asks until the server is ready to answer, as clients do."""
        while True:
            self.connection.send(api, self.version(api, version), message)
            answer = self.connection.receive()
            if not NOT_YET & set(errors(answer)) or time.monotonic() > self.deadline:
                return answer
            time.sleep(0.02)

    def begin(self, api: str, version: int, **message: Any) -> Waiting:
        connection = Connection(self.protocol, self.port, self.connection.user, self.ids)
        connection.send(api, self.version(api, version), message)
        return Waiting(self, connection)

    def version(self, api: str, asked: int) -> int:
        return self.highest[api] if asked == HIGHEST else asked

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        wait_until(what, holds, timeout=self.deadline - time.monotonic(), interval=0.02)

    def topic(self, name: str = "t", partitions: int = 1, **configs: str) -> str:
        """Creates a topic, whose partitions have leaders then. `_` in options stands for a dot."""
        topic = self.named(name)
        # The records are dated 1970, so the default retention could delete them.
        configs = {"retention_ms": "-1"} | configs
        options = [{"Name": k.replace("_", "."), "Value": v} for k, v in configs.items()]
        wanted = {"Name": topic, "NumPartitions": partitions, "ReplicationFactor": 1}
        wanted["Configs"] = options
        created = self.quietly("CreateTopics", HIGHEST, Topics=[wanted], TimeoutMs=10_000)
        if created["Topics"][0]["ErrorCode"]:
            raise RuntimeError(f"the topic of the case is not created: {created}")
        self.ids[topic] = created["Topics"][0]["TopicId"]
        places = [{"PartitionIndex": index, "Timestamp": -1} for index in range(partitions)]
        asked = [{"Name": topic, "Partitions": places}]

        def is_led() -> bool:
            # Not by what brokers say of each other: Kafka's leader learns of it a moment later.
            return not any(errors(self.quietly("ListOffsets", HIGHEST, ReplicaId=-1, Topics=asked)))

        self.until(f"leaders of {topic}", is_led)
        return topic

    def settle(self) -> None:
        """Waits until the server answers by what was changed before: it learns of changes in their
        order, and a new topic is the last of them."""
        self.settled += 1
        self.topic(f"settled-{self.settled}")

    def topic_id(self, topic: str) -> uuid.UUID:
        found = self.quietly("Metadata", HIGHEST, Topics=[{"Name": topic}])["Topics"][0]
        return cast(uuid.UUID, found["TopicId"])

    def producer_id(self) -> int:
        new = {"TransactionalId": None, "TransactionTimeoutMs": 0}
        return int(self.quietly("InitProducerId", HIGHEST, **new)["ProducerId"])

    def close(self) -> None:
        for connection in self.connections:
            connection.close()


Steps = Callable[[Peer, int], None]


@dataclass
class Case:
    name: str
    api: str
    steps: Steps
    # The first version in which it makes sense.
    lowest: int
    # Whether it runs on the servers with authentication and ACLs.
    secured: bool = False


CASES: list[Case] = []


def case(api: str, lowest: int = 0) -> Callable[[Steps], Steps]:
    """A case that is run in the lowest, a middle and the highest version of `api` that both
    servers have."""

    def register(steps: Steps) -> Steps:
        CASES.append(Case(steps.__name__.replace("_", " "), api, steps, lowest))
        return steps

    return register
