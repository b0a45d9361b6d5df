"""Installs the registry clients for JavaScript and Go."""

import shutil
import zlib
from pathlib import Path

from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, CACHE, cached

HERE = Path(__file__).parent


def node_project() -> Path:
    """Returns a directory with `client.mjs` and its dependencies."""
    manifest = HERE / "node/package.json"

    def install(directory: Path) -> None:
        shutil.copy(manifest, directory)
        flags = "--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline"
        run("npm", "install", *flags, cwd=directory, timeout=BUILD_TIMEOUT)

    project = cached(f"registry-node-{zlib.crc32(manifest.read_bytes()):08x}", install)
    shutil.copy(HERE / "node/client.mjs", project)
    return project


def go_client() -> Path:
    program = CACHE / "registry-go"
    run("go", "build", "-o", program, ".", cwd=HERE / "go", timeout=BUILD_TIMEOUT)
    return program
