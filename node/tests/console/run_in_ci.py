#!/usr/bin/env python3
"""The console in a real browser, against three nodes: what people do there, done as they do it,
also while a node is killed. Pictures of each page are in the target directory afterwards.

Runs itself in a virtual environment in the target directory, made at first use (needs PyPI, and
npm for axe, which checks accessibility). Needs Debian's chromium and chromium-driver. Builds
`ottla` unless OTTLA names a binary. Whatever happens, it stops what it started.

    node/tests/console/run_in_ci.py [STORY…]     all, or those of `stories.py` that are named
"""

from __future__ import annotations

import json
import os
import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
WORK = TARGET / "console-tests"
REQUIREMENTS = HERE / "requirements.txt"
AXE = "axe-core@4.14.1"


def axe() -> str:
    """The program that checks accessibility, as its makers publish it."""
    name, version = AXE.split("@")
    archive = WORK / f"{name}-{version}.tgz"
    if not archive.exists():
        subprocess.run(["npm", "pack", "--silent", AXE], cwd=WORK, check=True)
    with tarfile.open(archive) as files:
        found = files.extractfile("package/axe.min.js")
        assert found
        return found.read().decode()


def binary() -> str:
    if "OTTLA" in os.environ:
        return os.environ["OTTLA"]
    subprocess.run(["cargo", "build", "--quiet", "--locked", "-p", "ottla"], cwd=ROOT, check=True)
    return str(TARGET / "debug" / "ottla")


def main() -> None:
    import stories
    from browser import Browser
    from cluster import Cluster

    named = sys.argv[1:]
    known = [story.__name__ for story in [*stories.OPEN, *(other[0] for other in stories.OTHERS)]]
    if unknown := set(named) - set(known):
        sys.exit(f"no such story: {', '.join(sorted(unknown))}")
    ottla = binary()
    browser = Browser(axe(), WORK / "pictures")
    try:
        with tempfile.TemporaryDirectory() as folder:
            directory = pathlib.Path(folder)
            cluster = Cluster(ottla, directory / "three", "--restart")
            try:
                stories.prepare(cluster, directory)
                for story in stories.OPEN:
                    if named and story.__name__ not in named:
                        continue
                    story(browser, cluster)
                    errors = browser.errors()
                    assert not errors, f"{story.__name__}: {json.dumps(errors, indent=1)}"
                    print(f"{story.__name__}: done")
            finally:
                cluster.stop()
            for story, flags, env in stories.OTHERS:
                if named and story.__name__ not in named:
                    continue
                cluster = Cluster(
                    ottla, directory / story.__name__, "--nodes", "1", *flags, env=env
                )
                try:
                    story(browser, cluster)
                    print(f"{story.__name__}: done")
                finally:
                    cluster.stop()
    finally:
        browser.close()


if __name__ == "__main__":
    if not shutil.which("chromium") or not shutil.which("chromedriver"):
        sys.exit("the console's tests need chromium and chromedriver")
    WORK.mkdir(parents=True, exist_ok=True)
    sys.path.append(str(ROOT / ".ci"))
    from bootstrap import enter_venv

    enter_venv(WORK / "venv", REQUIREMENTS)
    main()
