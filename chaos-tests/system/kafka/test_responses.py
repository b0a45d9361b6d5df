"""A Kafka broker and an Ottla node get the same requests, and their responses are compared.

A difference fails its case, unless beside/accepted.py lists it with a reason. Cases named `acl *`
run on a second pair of servers, with SASL and ACLs.

The current Kafka release is the reference. Kafka 3.9 is the reference for the request versions that
4.0 removed; in the others, a request that it accepts must succeed.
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
from system.harness.kafka import ADMIN, OLD_VERSION, PASSWORD, VERSION, Kafka
from system.harness.ports import port_of, reserve_ports

from .beside import accepted, cases
from .beside.comparison import Answers, differences
from .beside.peer import Case, Peer
from .beside.protocol import Protocol, load_protocol
from .beside.topic_ids import FIRST_VERSION

pytestmark = pytest.mark.kafka

Ranges = dict[str, range]

# In KRaft mode, Kafka 3.9 advertises these versions but rejects them.
NEEDS_ZOOKEEPER = {("OffsetCommit", 0), ("OffsetFetch", 0)}


@dataclass
class Server:
    name: str
    port: int
    # The user that sets cases up, if the server requires authentication.
    admin: str | None


@dataclass
class Difference:
    release: str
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

    def __init__(self, protocol: Protocol, kafka: Server, ours: Server, is_old: bool) -> None:
        self.is_old = is_old
        self.protocol, self.servers = protocol, [kafka, ours]
        self.offered = [offered(protocol, server) for server in self.servers]
        self.versions = common(*self.offered)
        self.results: dict[str, list[Difference]] = {}

    def runs(self, case: Case) -> list[int]:
        """The versions in which a case runs."""
        found = [one for one in self.versions.get(case.api, range(0)) if one >= case.lowest]
        if self.is_old:
            chosen = [one for one in found if self.protocol.is_removed(case.api, one)]
        else:
            assert found, "the servers share no request version"
            chosen = [found[0], found[len(found) // 2], FIRST_VERSION.get(case.api, 0) - 1]
        return [one for one in found if one in chosen or one == found[-1]]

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
        found = [
            Difference(OLD_VERSION if self.is_old else VERSION, case.name, version, *one)
            for one in differences(kafka, ours)
        ]
        is_reference = (
            self.protocol.is_removed(case.api, version)
            and (case.api, version) not in NEEDS_ZOOKEEPER
        )
        if self.is_old and not is_reference:
            return [one for one in found if one.field.endswith("ErrorCode") and one.kafka == 0]
        return found

    def result(self, case: Case) -> list[Difference]:
        """Runs a case only once, because its topics and groups remain."""
        if case.name not in self.results:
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


Trials = Callable[[bool, str], Trial]


@pytest.fixture(scope="module")
def trials(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trials]:
    """Starts the open or the secured pair of servers on first use."""

    @functools.cache
    def start(secured: bool, release: str) -> Trial:
        directory, admin = tmp_path_factory.mktemp("responses"), ADMIN if secured else None
        broker = Kafka(directory / "kafka", version=release, secured=secured)
        kafka = port_of(stack.enter_context(broker).bootstrap)
        if secured:
            ours = start_secured_node(directory / "ottla", stack)
        else:
            ours = port_of(stack.enter_context(DevCluster(directory / "ottla", "--nodes=1")).kafka)
        servers = Server("Kafka", kafka, admin), Server("Ottla", ours, admin)
        return Trial(load_protocol(), *servers, is_old=release == OLD_VERSION)

    with contextlib.ExitStack() as stack:
        yield start


def compare(trials: Trials, case: Case) -> list[Difference]:
    releases = (VERSION, OLD_VERSION)
    return [one for release in releases for one in trials(case.secured, release).result(case)]


@pytest.mark.parametrize("case", cases.ALL, ids=lambda case: case.name.replace(" ", "_"))
def test_responses_match(trials: Trials, case: Case) -> None:
    found = compare(trials, case)
    unexpected = [one for one in found if not any(entry.has(one) for entry in accepted.ALL)]
    assert not unexpected, "\n".join(map(str, unexpected))


def test_each_accepted_difference_occurs(trials: Trials) -> None:
    found = [one for case in cases.ALL for one in compare(trials, case)]
    obsolete = [entry for entry in accepted.ALL if not any(map(entry.has, found))]
    assert not obsolete, "\n".join(map(str, obsolete))


@pytest.mark.parametrize("secured", [False, True])
def test_each_api_has_an_acl_case(trials: Trials, secured: bool) -> None:
    covered = {case.api for case in cases.ALL if case.secured}
    assert trials(secured, VERSION).offered[1].keys() - covered == set()
