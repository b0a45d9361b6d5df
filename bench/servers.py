"""Processes of a peer: its load, processor time and memory."""

import os
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent

# Units of processor time in /proc, a second.
TICKS = os.sysconf("SC_CLK_TCK")


def cpu_seconds(pids):
    """User and system time of processes so far."""
    ticks = 0
    for pid in pids:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / TICKS


def peak_bytes(pids):
    """The most memory that any of the processes has had."""
    peaks = []
    for pid in pids:
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("VmHWM:"):
                peaks.append(int(line.split()[1]) * 1024)
    return max(peaks)


def build_load(name):
    """The program that loads a peer, built by the first who needs it."""
    target = HERE.parent / "target" / "bench-peers"
    build = ["cargo", "build", "--release", "--locked", "--bin", name]
    folder, places = HERE / "peers", dict(os.environ, CARGO_TARGET_DIR=str(target))
    subprocess.run(build, check=True, cwd=folder, env=places, stdout=sys.stderr)
    return str(target / "release" / name)
