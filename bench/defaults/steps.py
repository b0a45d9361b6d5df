"""Attributes the CPU time of a load to the steps that a record takes, by sampling call stacks.

Needs `perf`, and nodes that were built with `RUSTFLAGS=-Cforce-frame-pointers=yes`.
"""

import re
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

# A sample belongs to the first step that matches a function in its stack.
STEPS = {
    "segments": r"write_back|Journal::checkpoint|commitlog::log::sync",
    "journal sync": r"fdatasync",
    "journal write": r"Journal::commit|sys_pwrite64",
    "socket send": r"writev|sys_sendto|__libc_send",
    "socket receive": r"sys_recvfrom|__libc_recv",
    "sleep and wake": r"futex|poll_wait|sys_poll|__poll\b|::(un)?park|__libc_write|^syscall$",
    "append": r"commitlog::log::append",
    "replica state": r"local::task::Task",
    "fetch": r"ottla_\S*fetch",
    "produce": r"ottla_(kafka|broker)",
    "replication messages": r"ottla_replication",
    "metadata": r"openraft|ottla_metadata",
    "HTTP/2": r"\b(h2|hyper|tonic|ottla_grpc)::",
    "other": r"",
}


def sample(load: Callable[[], object], data: Path) -> Iterator[tuple[str, int, str]]:
    """Yields the thread name, process ID and stack of each sample on the whole machine."""
    record = ["perf", "record", "-qagNB", "-F", "1999", "-o", str(data)]
    # The shell reports that sampling has started, and ends it when its input is closed.
    pipe = subprocess.PIPE
    with subprocess.Popen([*record, "sh", "-c", "echo; cat"], stdin=pipe, stdout=pipe) as perf:
        if not perf.stdout or not perf.stdout.readline():
            raise SystemExit("perf failed to start")
        load()
    script = ["perf", "script", "-i", str(data), "-F", "comm,pid,ip,sym", "--no-inline"]
    for block in subprocess.check_output(script, text=True).strip().split("\n\n"):
        header, *frames = block.strip().splitlines()
        name, pid = header.rsplit(maxsplit=1)
        yield name, int(pid), "\n".join(frame.split(maxsplit=1)[-1] for frame in frames)


def attribute(
    load: Callable[[], object], nodes: list[int], ignored: list[int], total: float, folder: Path
) -> dict[str, float]:
    """Divides `total`, the nodes' CPU time without sampling, in proportion to their samples."""
    counts: Counter[str] = Counter()
    outside = 0
    for name, pid, stack in sample(load, folder / "perf.data"):
        if pid in nodes or name == "floor-node":
            counts[next(s for s in STEPS if re.search(STEPS[s], stack, re.MULTILINE))] += 1
        elif pid != 0 and pid not in ignored and name not in ("perf", "floor"):
            outside += 1
    scale = total / counts.total()
    steps = {step: round(counts[step] * scale, 1) for step in STEPS}
    return steps | {"clients and kernel threads": round(outside * scale, 1)}
