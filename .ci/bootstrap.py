"""Runs a test script in its own virtual environment."""

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

IN_VENV = "--in-venv"


def enter_venv(venv: Path, packages: Path | list[str], env: Mapping[str, str] = os.environ) -> None:
    """Re-executes the script in `venv`, and returns only in the re-executed script.

    `packages` is a requirements file or a list of requirements. A change to it rebuilds `venv`.
    """
    if IN_VENV in sys.argv:
        sys.argv.remove(IN_VENV)
        return
    if isinstance(packages, Path):
        wanted, arguments = packages.read_text(), ["-r", str(packages)]
    else:
        wanted, arguments = " ".join(packages), packages
    python, ready = venv / "bin" / "python", venv / "ready"
    if not ready.exists() or ready.read_text() != wanted:
        subprocess.run([sys.executable, "-m", "venv", "--clear", venv], check=True)
        subprocess.run([python, "-m", "pip", "install", "--quiet", *arguments], check=True)
        ready.write_text(wanted)
    os.execve(python, [str(python), *sys.argv, IN_VENV], env)
