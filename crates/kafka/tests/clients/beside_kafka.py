#!/usr/bin/env python3
"""Kafka's broker and a node of ours get the same requests, and their answers are compared.

A difference fails the run, unless `beside/accepted.py` has it with a reason; so does an entry there
that no longer occurs, and a case for which the servers share no request version.

Cases named `acl *` run on a second pair of servers, with SASL and ACLs. The run also fails if Ottla
offers an API that has no such case.

Needs java 17, and mvn with a registry. Builds `ottla` unless OTTLA names a binary.
"""

import argparse
import concurrent.futures
import contextlib
import fnmatch
import os
import pathlib
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from beside import accepted, cases, servers
from beside.comparison import Answers, differences
from beside.peer import Case, Peer
from beside.protocol import Protocol

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[3]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "kafka-broker"

# The whole run may take so long, in seconds: many times what it does. It ends its servers then.
LIMIT = 900

# Cases at a time: many wait for timers.
AT_ONCE = 6

Ranges = dict[str, range]


@dataclass
class Difference:
    case: str
    versions: list[int]
    field: str
    kafka: Any
    ours: Any

    def __str__(self) -> str:
        versions = ", ".join(map(str, self.versions))
        return f"{self.case} ({versions}): {self.field}: {self.kafka!r}, ours {self.ours!r}"


def offered(protocol: Protocol, server: servers.Server) -> Ranges:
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

    def __init__(self, protocol: Protocol, kafka: servers.Server, ours: servers.Server) -> None:
        self.protocol, self.servers = protocol, [kafka, ours]
        self.offered = [offered(protocol, server) for server in self.servers]
        self.versions = common(*self.offered)

    def runs(self, case: Case) -> list[int]:
        """The lowest, a middle and the highest version."""
        all_of = self.versions.get(case.api, range(0))
        found = [version for version in all_of if version >= case.lowest]
        return sorted({found[0], found[len(found) // 2], found[-1]}) if found else []

    def answers(self, server: servers.Server, case: Case, version: int) -> dict[str, Any]:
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
        return [Difference(case.name, [version], *found) for found in differences(kafka, ours)]


def in_all_versions(found: list[Difference]) -> list[Difference]:
    """The same difference in several versions as one."""
    merged: dict[tuple[str, ...], Difference] = {}
    for one in found:
        same = one.case, one.field, repr(one.kafka), repr(one.ours)
        if one is not merged.setdefault(same, one):
            merged[same].versions += one.versions
    return list(merged.values())


def check(found: list[Difference], all_cases: bool) -> bool:
    """Prints what is not accepted, and what is accepted in vain."""
    used: list[accepted.Accepted] = []
    is_fine = True
    for difference in found:
        entries = [entry for entry in accepted.ALL if entry.has(difference)]
        used += [entry for entry in entries if entry not in used]
        if not entries:
            is_fine = False
            print(difference)
    for entry in accepted.ALL if all_cases else []:
        if entry not in used:
            is_fine = False
            print(f"accepted, and does not occur: {entry.case}: {entry.field} ({entry.reason})")
    count = sum(any(entry.has(one) for entry in accepted.ALL) for one in found)
    print(f"{len(found)} differences, {count} of them accepted")
    return is_fine


@contextlib.contextmanager
def started(protocol: Protocol, jars: pathlib.Path, binary: str, secured: bool) -> Iterator[Trial]:
    ottla = servers.SecuredOttla if secured else servers.Ottla
    with (
        tempfile.TemporaryDirectory(prefix="beside-") as directory,
        servers.Kafka(jars, pathlib.Path(directory, "kafka"), secured) as kafka,
        ottla(binary, pathlib.Path(directory, "ottla")) as ours,
    ):
        kafka.wait()
        ours.wait()
        yield Trial(protocol, kafka, ours)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", default=["*"], help="patterns of their names")
    wanted = parser.parse_args().cases
    chosen = [one for one in cases.ALL if any(fnmatch.fnmatch(one.name, name) for name in wanted)]
    if not chosen:
        sys.exit(f"no case matches {wanted}")
    jars, binary = servers.jars(TARGET), servers.ottla()
    protocol = Protocol(next(jars.glob("kafka-clients-*.jar")))
    begun = time.monotonic()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"not done after {LIMIT} s"))
    signal.alarm(LIMIT)
    found: list[Difference] = []
    unserved: set[str] = set()
    uncovered: set[str] = set()
    count = 0
    for secured in sorted({case.secured for case in chosen}):
        selected = [case for case in chosen if case.secured == secured]
        # The pool shuts down last: stopping the servers interrupts the cases that it runs.
        with (
            concurrent.futures.ThreadPoolExecutor(AT_ONCE) as pool,
            started(protocol, jars, binary, secured) as trial,
        ):
            runs = [(case, version) for case in selected for version in trial.runs(case)]
            for of_run in pool.map(lambda run: trial.compare(*run), runs):
                found += of_run
        count += len(runs)
        unserved |= {case.name for case in selected if not trial.runs(case)}
        uncovered |= trial.offered[1].keys() - {case.api for case in cases.ALL if case.secured}
    is_fine = check(in_all_versions(found), wanted == ["*"])
    print(f"{count} runs of {len(chosen)} cases, {time.monotonic() - begun:.0f} s")
    if unserved:
        sys.exit(f"the servers share no request version for: {', '.join(sorted(unserved))}")
    if uncovered:
        sys.exit(f"no ACL case for: {', '.join(sorted(uncovered))}")
    sys.exit(0 if is_fine else 1)


if __name__ == "__main__":
    main()
