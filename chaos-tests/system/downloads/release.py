"""The files of a release, and the manual's commands for them."""

import re
from pathlib import Path

from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, ROOT, TARGET, cached

DOWNLOADS = TARGET / "downloads"
BASE = "localhost/glibc"


def download(pattern: str) -> Path:
    [path] = DOWNLOADS.glob(pattern)
    return path


def commands(heading: str, page: str = "docs/start/installation.md") -> list[str]:
    section = (ROOT / page).read_text().split(f"# {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"(?s)```sh\n(.*?)```", section)


def sysroot(cpu: str) -> Path:
    """Returns a root directory with the oldest glibc that the binaries support."""
    package = f"sysroot_linux-{cpu.removeprefix('x86_')}=2.28"

    def install(folder: Path) -> None:
        create = "micromamba", "create", "--yes", "--channel=conda-forge"
        run(*create, "--prefix", folder / "env", package, timeout=BUILD_TIMEOUT)

    return cached(package, install) / f"env/{cpu}-conda-linux-gnu/sysroot"


def python_tools() -> Path:
    """Returns an interpreter with PyPI's checkers and Testcontainers."""
    packages = ["auditwheel==6.8.2", "twine==7.0.0", "testcontainers==4.15.0"]
    packages += ["confluent-kafka==2.16.2", "pytest==9.2.0"]
    python = cached("download-tools", lambda it: run("python3", "-m", "venv", it)) / "bin/python"
    run(python, "-m", "pip", "install", "--no-compile", *packages, timeout=BUILD_TIMEOUT)
    return python
