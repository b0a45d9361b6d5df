"""The drivers of sdk/conformance/README.md, and their histories."""

import json
import os
import sys
import time

from system.harness.process import LineProcess, run
from system.harness.tools import ROOT, binary

from .test_typescript import driver as typescript_driver

DRIVERS = {
    "python": lambda: [sys.executable, ROOT / "sdk/conformance/driver.py"],
    "rust": lambda: [binary("ottla-chaos", example="conformance_driver")],
    "typescript": typescript_driver,
}
PARTITIONS = 4


def spawn(stack, command, log, env):
    process = LineProcess(command, log, env | {"PYTHONPATH": os.pathsep.join(sys.path)})
    stack.callback(process.kill)
    return process


def reports(*processes):
    return [json.loads(line) for process in processes for line in process.lines[:]]


def by_partition(records):
    return [
        [[it["offset"], it["value"]] for it in records if it["partition"] == partition]
        for partition in range(PARTITIONS)
    ]


class Sender:
    """Writes consecutive numbers through a driver's `produce`."""

    def __init__(self, process):
        self.process, self.sent_at, self.results = process, [], []

    def __len__(self):
        return len(self.sent_at)

    def send(self):
        number = len(self)
        self.sent_at.append(time.monotonic_ns())
        self.process.send([f"{number % PARTITIONS} {number}"])

    def collect(self):
        lines = self.process.lines[len(self.results) :]
        self.results += [(json.loads(line), time.monotonic_ns()) for line in lines]
        return len(self.results)

    def check(self, path, consumed, stored, *, all_kept):
        """Runs the checker on the writes, the consumers' reports and the topic's final records."""
        assert self.collect() == len(self)
        history = self._history(consumed, stored, all_kept)
        path.write_text("".join(f"{json.dumps(it)}\n" for it in history))
        print(run(binary("ottla-chaos"), "check", path).stdout)

    def _history(self, consumed, stored, all_kept):
        origin = self.sent_at[0]

        def operation(process, start, end, call, outcome="ok"):
            times = {"start": start - origin, "end": end - origin}
            return {"op": {"process": process, **times, "outcome": outcome, "call": call}}

        promises = {"no_gaps": True, "all_kept": all_kept, "ordered_sends": True}
        yield {"run": {"format": 1, "name": "sdk", **promises}}
        for result, end in self.results:
            number, offset = int(result["value"]), result.get("offset")
            send = {"key": str(number % PARTITIONS), "value": result["value"], "offset": offset}
            outcome = "ok" if "offset" in result else "info" if result["indefinite"] else "fail"
            yield operation("producer", self.sent_at[number], end, {"send": send}, outcome)
        end = time.monotonic_ns()
        # Drivers do not report rebalances, so each record counts as read by a new process.
        for index, it in enumerate(consumed):
            poll = {it["partition"]: [[it["offset"], it["value"]]]}
            yield operation(f"consumer-{index}", origin, end, {"poll": poll})
        yield {"final": {"at": end + 1 - origin}}
        yield operation("final", end + 2, end + 3, {"assign": list(map(str, range(PARTITIONS)))})
        yield operation("final", end + 4, end + 5, {"poll": dict(enumerate(stored))})
