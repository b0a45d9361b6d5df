"""Loop devices that behave like cloud volumes. Needs root, Linux 6.2 and libfuse 3."""

import json
import os
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from harness.cluster import Node
from harness.process import run

EXT4 = ("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0")
XFS = ("mkfs.xfs", "-q", "-m", "reflink=1")


class Volume(NamedTuple):
    mount: Path
    device: str
    throttle: Path | None

    @property
    def block(self) -> Path:
        return Path("/sys/block", Path(self.device).name)

    def limit(self, bytes_per_second: int, iops: int) -> None:
        """0 removes the limits."""
        if self.throttle:
            os.setxattr(self.throttle, "user.limits", f"{bytes_per_second} {iops}".encode())
        else:
            # Only the root group's rules apply to writeback. They name this device alone.
            number = (self.block / "dev").read_text().strip()
            for unit, value in (("bps", bytes_per_second), ("iops", iops)):
                rule = Path(f"/sys/fs/cgroup/blkio/blkio.throttle.write_{unit}_device")
                rule.write_text(f"{number} {value}")
        # Four seconds of dirty pages, so that a short run reaches the steady state.
        (self.block / "bdi/strict_limit").write_text("1" if bytes_per_second else "0")
        dirty = "bdi/max_bytes" if bytes_per_second else "bdi/max_ratio"
        (self.block / dirty).write_text(str(4 * bytes_per_second or 100))

    def totals(self) -> tuple[int, int, int]:
        """Bytes read, writes (with flushes, which are not limited), and bytes written."""
        fields = list(map(int, (self.block / "stat").read_text().split()))
        return fields[2] * 512, fields[4], fields[6] * 512

    def remount(self) -> None:
        """Empties its page cache."""
        run("umount", self.mount)
        run("blockdev", "--flushbufs", self.device)
        run("mount", self.device, self.mount)


@contextmanager
def throttled(image: str) -> Iterator[Path]:
    """The image as a file that throttle.c serves."""
    with tempfile.TemporaryDirectory() as folder:
        program, file = Path(folder, "throttle"), Path(folder, "image")
        flags = run("pkg-config", "--cflags", "--libs", "fuse3").stdout.split()
        run("cc", "-O2", "-o", program, Path(__file__).with_name("throttle.c"), *flags)
        file.touch()
        # A real volume does not wait for the machine's CPUs.
        run("chrt", "--fifo", 1, program, image, file)
        try:
            yield file
        finally:
            run("umount", "--lazy", file)


@contextmanager
def volume(mount: Path, mkfs: tuple[str, ...] = EXT4, fuse: bool = True) -> Iterator[Volume]:
    """A sparse volume of 16 GiB, in memory. Without `fuse`, cgroups v1 limit its writes."""
    mount.mkdir(parents=True)
    with tempfile.NamedTemporaryFile(dir="/dev/shm") as image, ExitStack() as stack:
        os.truncate(image.name, 16 << 30)
        run(*mkfs, image.name)
        throttle = stack.enter_context(throttled(image.name)) if fuse else None
        device = run("losetup", "--find", "--show", throttle or image.name).stdout.strip()
        stack.callback(run, "losetup", "--detach", device)
        disk = Volume(mount, device, throttle)
        # As on EBS. A loop device reads megabytes at a time.
        (disk.block / "queue/max_sectors_kb").write_text("256")
        (disk.block / "queue/read_ahead_kb").write_text("128")
        run("mount", device, mount)
        stack.callback(run, "umount", "--lazy", mount, check=False)
        stack.callback(disk.limit, 0, 0)
        yield disk


def metric(node: Node, name: str) -> float:
    """The sum of the samples that start with `ottla_` and `name`."""
    with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=30) as response:
        lines = response.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(f"ottla_{name}"))


def report(case: str, **figures: float) -> None:
    rounded = {name: round(value, 2) for name, value in figures.items()}
    print(json.dumps({"case": case, **rounded}), flush=True)
