"""Loop devices that behave like cloud volumes. Needs root, Linux 6.2 and cgroups v1."""

import json
import os
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from harness.cluster import Node
from harness.process import run

EXT4 = ("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0")
XFS = ("mkfs.xfs", "-q", "-m", "reflink=1")


class Volume(NamedTuple):
    mount: Path
    device: str

    @property
    def block(self) -> Path:
        return Path("/sys/block", Path(self.device).name)

    def limit(self, bytes_per_second: int, iops: int) -> None:
        """Limits reads and writes separately. 0 removes the limits."""
        # Only the root group's rules apply to writeback. They name this device alone.
        number = (self.block / "dev").read_text().strip()
        for direction in ("read", "write"):
            for unit, value in (("bps", bytes_per_second), ("iops", iops)):
                rule = Path(f"/sys/fs/cgroup/blkio/blkio.throttle.{direction}_{unit}_device")
                rule.write_text(f"{number} {value}")
        # Four seconds of dirty pages, so that a short run reaches the steady state.
        (self.block / "bdi/strict_limit").write_text("1" if bytes_per_second else "0")
        dirty = "bdi/max_bytes" if bytes_per_second else "bdi/max_ratio"
        (self.block / dirty).write_text(str(4 * bytes_per_second or 100))

    def totals(self) -> tuple[int, int, int]:
        """Bytes read, writes, and bytes written."""
        fields = list(map(int, (self.block / "stat").read_text().split()))
        return fields[2] * 512, fields[4], fields[6] * 512

    def remount(self) -> None:
        """Empties its page cache."""
        run("umount", self.mount)
        run("blockdev", "--flushbufs", self.device)
        run("mount", self.device, self.mount)


@contextmanager
def volume(mount: Path, mkfs: tuple[str, ...] = EXT4) -> Iterator[Volume]:
    """A sparse volume of 16 GiB, in memory."""
    mount.mkdir(parents=True)
    with tempfile.NamedTemporaryFile(dir="/dev/shm") as image:
        os.truncate(image.name, 16 << 30)
        run(*mkfs, image.name)
        disk = Volume(mount, run("losetup", "--find", "--show", image.name).stdout.strip())
        try:
            run("mount", disk.device, mount)
            # Linux's usual default. A loop device reads megabytes ahead.
            (disk.block / "queue/read_ahead_kb").write_text("128")
            yield disk
        finally:
            disk.limit(0, 0)
            run("umount", "--lazy", mount, check=False)
            run("losetup", "--detach", disk.device)


def metric(node: Node, name: str) -> float:
    """The sum of the samples that start with `ottla_` and `name`."""
    with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=30) as response:
        lines = response.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(f"ottla_{name}"))


def report(case: str, **figures: float) -> None:
    rounded = {name: round(value, 2) for name, value in figures.items()}
    print(json.dumps({"case": case, **rounded}), flush=True)
