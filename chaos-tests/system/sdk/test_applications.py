"""Stops the web applications of examples/ at random moments, under their real servers."""

import contextlib
import http.client
import itertools
import json
import os
import shutil
import signal
import time
import urllib.request
from random import Random

import ottla
import pytest

from system.harness.cluster import Cluster
from system.harness.loop import Loop
from system.harness.ports import reserve_ports
from system.harness.process import LineProcess, run
from system.harness.tools import BUILD_TIMEOUT, ROOT, binary
from system.harness.wait import TIMEOUT, wait_until

from .test_python_packages import install
from .test_typescript import project  # noqa: F401

pytestmark = [pytest.mark.sdk, pytest.mark.timeout(1800)]

STOPS, PARTITIONS = 50, 3
SIGNALS = signal.SIGTERM, signal.SIGINT, signal.SIGKILL


def server_command(name, port, folder, request):
    source = ROOT / "examples" / name
    if name == "express":
        folder = request.getfixturevalue("project")
        version = json.loads((source / "package.json").read_text())["dependencies"]["express"]
        run("npm", "install", "--no-audit", f"express@{version}", cwd=folder, timeout=BUILD_TIMEOUT)
        return ["env", f"PORT={port}", "node", shutil.copy(source / "app.mjs", folder)]
    python = install("python", folder, ["-r", str(source / "requirements.txt")])
    server, *arguments = {
        "fastapi": ["uvicorn", "app:app", f"--port={port}", "--no-access-log"],
        "django": ["gunicorn", "app", f"--bind=127.0.0.1:{port}", "--workers=2"],
    }[name]
    return [
        "env",
        "-C",
        shutil.copytree(source, folder / name),
        python.with_name(server),
        *arguments,
    ]


class History:
    def __init__(self, port):
        self.url, self.origin = f"http://127.0.0.1:{port}/orders", time.monotonic_ns()
        self.numbers, self.acknowledged = itertools.count(), 0
        rules = {"no_gaps": True, "all_kept": True, "ordered_sends": True}
        self.entries = [{"run": {"format": 1, "name": "application", **rules}}]

    def now(self):
        return time.monotonic_ns() - self.origin

    def add(self, process, start, call, outcome="ok"):
        times = {"start": start, "end": self.now()}
        self.entries.append({"op": {"process": process, "outcome": outcome, "call": call, **times}})

    def place_order(self):
        number, start, offset = next(self.numbers), self.now(), None
        customer = f"customer-{number % 7}"
        body = json.dumps({"customer": customer, "number": number}).encode()
        request = urllib.request.Request(self.url, body, {"Content-Type": "application/json"})
        with (
            contextlib.suppress(OSError, http.client.HTTPException, ValueError),
            urllib.request.urlopen(request, timeout=TIMEOUT) as response,
        ):
            offset = json.load(response)["offset"]
        key = str(ottla.partition_for_key(customer.encode(), PARTITIONS))
        send = {"key": key, "value": str(number)}
        if offset is None:
            # An order without a response may be written after later ones.
            return self.add(f"unanswered-{number}", start, {"send": send}, "info")
        self.add("shop", start, {"send": send | {"offset": int(offset)}})
        self.acknowledged += 1


def kill_group(server):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(server.pid, signal.SIGKILL)


@pytest.mark.parametrize("name", ["fastapi", "django", "express"])
def test_no_stop_skips_or_reorders_an_order(name, tmp_path, stack, seed, request):
    [port], random, checker = reserve_ports(1), Random(seed), binary("ottla-chaos")
    command = server_command(name, port, tmp_path, request)
    cli = stack.enter_context(Cluster(tmp_path, 1)).cli
    cli("apply", ROOT / "examples/orders.toml")
    history, servers = History(port), []
    load = Loop(history.place_order, interval=0.03)
    stack.callback(load.stop)

    @contextlib.contextmanager
    def serving():
        # A shell starts background jobs with SIGINT ignored.
        prefix = ["setsid", "env", "--default-signal=INT"]
        servers.append(server := LineProcess([*prefix, *command], tmp_path / "server.log", cli.env))
        try:
            yield server
        finally:
            kill_group(server)

    def billed():
        return [json.loads(it) for server in servers for it in server.lines[:] if it.endswith("}")]

    for number in itertools.islice(itertools.cycle(SIGNALS), STOPS):
        with serving() as server:
            # Some stops come before the consumer has joined.
            orders, bills = history.acknowledged + random.randint(1, 10), random.randint(-10, 40)
            server.wait_ready(lambda: history.acknowledged >= orders and len(server.lines) >= bills)  # noqa: B023
            # A terminal and a container's end signal all processes.
            (os.kill if number == signal.SIGTERM else os.killpg)(server.pid, number)
            assert server.wait(TIMEOUT) in (0, -number, 128 + number)
    load.stop()

    stored = {it: [] for it in range(PARTITIONS)}
    for it in cli.records("orders"):
        stored[it["partition"]].append([it["offset"], str(json.loads(it["value"])["number"])])
    last = {int(records[-1][1]) for records in stored.values() if records}
    with serving():
        wait_until("the last bills", lambda: last - {it["number"] for it in billed()}, set())

    # Repeats are allowed, so the group's history consists of the first bill of each order.
    firsts = dict.fromkeys(
        (it["partition"], int(it["offset"]), str(it["number"])) for it in billed()
    )
    assert len(firsts) == sum(map(len, stored.values()))
    assignment = {"assign": list(map(str, stored))}
    history.add("billing", history.now(), assignment)
    for partition, *record in firsts:
        history.add("billing", history.now(), {"poll": {partition: [record]}})
    history.entries.append({"final": {"at": history.now()}})
    history.add("final", history.now(), assignment)
    history.add("final", history.now(), {"poll": stored})
    path = tmp_path / "history.jsonl"
    path.write_text("".join(f"{json.dumps(it)}\n" for it in history.entries))
    run(checker, "check", path)
