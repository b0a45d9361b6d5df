"""Finds programs, and builds or installs them into the target directory on first use."""

import functools
import os
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

from .process import run

ROOT = Path(__file__).resolve().parents[3]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
CACHE = TARGET / "system-tests"

# Seconds for a download or a build.
BUILD_TIMEOUT = 3600


@functools.cache
def binary(package: str = "ottla", *, example: str = "", release: bool = False) -> Path:
    """Builds a program, unless its variable (OTTLA, OTTLA_CHAOS and so on) holds a path."""
    variable = (example or package).upper().replace("-", "_")
    if path := os.environ.get(variable):
        if not (os.path.isfile(path) and os.access(path, os.X_OK)):
            raise RuntimeError(f"{variable}={path} is not an executable file")
        return Path(path).resolve()
    flags = ["--release"] * release + (["--example", example] if example else ["--bins"])
    # With -p, each package would build its dependencies again with other features.
    run("cargo", "build", "--locked", "--workspace", *flags, cwd=ROOT, timeout=BUILD_TIMEOUT)
    directory = TARGET / ("release" if release else "debug")
    return directory / "examples" / example if example else directory / package


def released(revision: str, *flags: str) -> Path:
    """Builds `ottla` of an earlier release."""
    built = run(ROOT / "chaos-tests/release-before", *flags, revision, timeout=BUILD_TIMEOUT)
    return Path(built.stdout.strip())


@functools.cache
def conda(tool: str) -> Path:
    """Returns a program whose version .ci/conda-run pins."""
    return Path(run(ROOT / ".ci/conda-run", "--path", tool, timeout=BUILD_TIMEOUT).stdout.strip())


def cached(name: str, fill: Callable[[Path], object]) -> Path:
    """Returns a directory that `fill` populates once. An interrupted attempt leaves nothing."""
    directory = CACHE / name
    if not directory.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        partial = Path(tempfile.mkdtemp(dir=CACHE))
        try:
            fill(partial)
            partial.rename(directory)
        finally:
            shutil.rmtree(partial, ignore_errors=True)
    return directory
