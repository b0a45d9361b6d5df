"""A Kafka broker and an Ottla node get the same requests, and their responses are compared.

A difference fails its case, unless beside/accepted.py lists it with a reason. Cases named `acl *`
run on a second pair of servers, with SASL and ACLs.
"""

import concurrent.futures
import contextlib
import functools
import pathlib
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from system.harness.cluster import Cluster
from system.harness.dev import DevCluster
from system.harness.java import jars
from system.harness.kafka import ADMIN, BROKER, PASSWORD, Kafka
from system.harness.ports import port_of, reserve_ports

from .beside import accepted, cases
from .beside.comparison import Answers, differences
from .beside.peer import Case, Peer
from .beside.protocol import Protocol

pytestmark = pytest.mark.kafka

Ranges = dict[str, range]


@dataclass
class Server:
    name: str
    port: int
    # The user that sets cases up, if the server requires authentication.
    admin: str | None


@dataclass
class Difference:
    case: str
    version: int
    field: str
    kafka: Any
    ours: Any


def offered(protocol: Protocol, server: Server) -> Ranges:
    """The versions of each request that a server has."""
    peer = Peer(protocol, server.port, "versions", {}, None)
    keys = {one["ApiKey"]: one for one in peer.quietly("ApiVersions", 0)["ApiKeys"]}
    peer.close()
    return {
        api.name: range(keys[api.key]["MinVersion"], keys[api.key]["MaxVersion"] + 1)
        for api in protocol.apis.values()
        if api.key in keys
    }


def common(first: Ranges, second: Ranges) -> Ranges:
    def both(name: str) -> range:
        one, other = first[name], second[name]
        return range(max(one.start, other.start), min(one.stop, other.stop))

    return {name: both(name) for name in first if name in second}


class Trial:
    """Puts cases to both servers."""

    def __init__(self, protocol: Protocol, kafka: Server, ours: Server) -> None:
        self.protocol, self.servers = protocol, [kafka, ours]
        self.offered = [offered(protocol, server) for server in self.servers]
        self.versions = common(*self.offered)
        self.results: dict[str, list[Difference]] = {}

    def runs(self, case: Case) -> list[int]:
        """The lowest, a middle and the highest version."""
        all_of = self.versions.get(case.api, range(0))
        found = [version for version in all_of if version >= case.lowest]
        return sorted({found[0], found[len(found) // 2], found[-1]}) if found else []

    def answers(self, server: Server, case: Case, version: int) -> dict[str, Any]:
        name = f"{case.name.replace(' ', '-')}-{version}"
        highest = {api: versions.stop - 1 for api, versions in self.versions.items()}
        peer = Peer(self.protocol, server.port, name, highest, server.admin)
        try:
            case.steps(peer, version)
        except (LookupError, TypeError, OSError, RuntimeError):
            # An answer was not what the next step needs, or there was none. That is a difference
            # even where both fail.
            peer.note("it goes on", {server.name: traceback.format_exc(limit=-3)})
        finally:
            peer.close()
        answers = Answers(server.port, peer.prefix)
        return {step: answers.of(step, answer) for step, answer in peer.answers.items()}

    def compare(self, case: Case, version: int) -> list[Difference]:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            both = pool.map(lambda server: self.answers(server, case, version), self.servers)
            kafka, ours = both
        return [Difference(case.name, version, *found) for found in differences(kafka, ours)]

    def result(self, case: Case) -> list[Difference]:
        """Runs a case only once, because its topics and groups remain."""
        if case.name not in self.results:
            assert self.runs(case), "the servers share no request version"
            with concurrent.futures.ThreadPoolExecutor() as pool:
                runs = pool.map(functools.partial(self.compare, case), self.runs(case))
                self.results[case.name] = [one for found in runs for one in found]
        return self.results[case.name]


def start_secured_node(directory: pathlib.Path, stack: contextlib.ExitStack) -> int:
    """Returns the port of a SASL_PLAINTEXT listener. The default listener is reserved for nodes."""
    [port] = reserve_ports(1)
    options = {
        "auto_create_topics": True,
        "access_control": "on",
        "tls": "off",
        "authentication": ["node"],
        "kafka_listen": None,
        "listeners.clients.kafka_listen": f"127.0.0.1:{port}",
        "listeners.clients.authentication": ["plain", "scram"],
    }
    cli = stack.enter_context(Cluster(directory, 1, options)).cli
    cli("user", "create", ADMIN, "--new-password-file", "-", stdin=PASSWORD)
    cli("acl", "add", ADMIN, "all", "--cluster", "--topic=*", "--group=*", "--transactional-id=*")
    return port


Trials = Callable[[bool], Trial]


@pytest.fixture(scope="module")
def trials(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trials]:
    """Starts the open or the secured pair of servers on first use."""

    @functools.cache
    def start(secured: bool) -> Trial:
        directory, admin = tmp_path_factory.mktemp("responses"), ADMIN if secured else None
        kafka = port_of(stack.enter_context(Kafka(directory / "kafka", secured=secured)).bootstrap)
        if secured:
            ours = start_secured_node(directory / "ottla", stack)
        else:
            ours = port_of(stack.enter_context(DevCluster(directory / "ottla", "--nodes=1")).kafka)
        protocol = Protocol(next(jars(*BROKER).glob("kafka-clients-*.jar")))
        return Trial(protocol, Server("Kafka", kafka, admin), Server("Ottla", ours, admin))

    with contextlib.ExitStack() as stack:
        yield start


@pytest.mark.parametrize("case", cases.ALL, ids=lambda case: case.name.replace(" ", "_"))
def test_responses_match(trials: Trials, case: Case) -> None:
    found = trials(case.secured).result(case)
    unexpected = [one for one in found if not any(entry.has(one) for entry in accepted.ALL)]
    assert not unexpected, "\n".join(map(str, unexpected))


def test_each_accepted_difference_occurs(trials: Trials) -> None:
    found = [one for case in cases.ALL for one in trials(case.secured).result(case)]
    obsolete = [entry for entry in accepted.ALL if not any(map(entry.has, found))]
    assert not obsolete, "\n".join(map(str, obsolete))


@pytest.mark.parametrize("secured", [False, True])
def test_each_api_has_an_acl_case(trials: Trials, secured: bool) -> None:
    covered = {case.api for case in cases.ALL if case.secured}
    assert trials(secured).offered[1].keys() - covered == set()
