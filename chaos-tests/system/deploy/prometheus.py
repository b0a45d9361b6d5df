"""The programs of Prometheus, and a client of its API."""

import json
import os
import shutil
import time
import urllib.parse
from pathlib import Path

from system.harness.process import run
from system.harness.tools import cached
from system.harness.wait import wait_until

from .engine import get


def installed(program):
    """Returns `prometheus` or `promtool` from the PATH, or else from Debian's package."""
    return Path(shutil.which(program) or cached("prometheus", unpack) / "usr/bin" / program)


def unpack(directory):
    """An installation would start a service."""
    download = ["apt-get", "download", "prometheus"]
    if run(*download, cwd=directory, check=os.geteuid() != 0).returncode:
        run("apt-get", "update")
        run(*download, cwd=directory)
    run("dpkg-deb", "-x", *directory.glob("*.deb"), directory)


class Prometheus:
    def __init__(self, address):
        self.address = address

    def request(self, path, **parameters):
        status, text = get(self.address, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        assert status == 200, f"{path} {parameters}: {status} {text}"
        return json.loads(text)["data"]

    def series(self, expression):
        """Returns the labels and values of each series in the last 15 minutes."""
        now = time.time()
        found = self.request("query_range", query=expression, start=now - 900, end=now, step=1)
        return [
            (it["metric"], [float(value) for _, value in it["values"]]) for it in found["result"]
        ]

    def wait_for_targets(self, count):
        def health():
            return [
                it["lastError"] or it["health"] for it in self.request("targets")["activeTargets"]
            ]

        wait_until("the start of Prometheus", lambda: get(self.address, "/-/ready")[0], 200)
        wait_until("a scrape of every node", health, ["up"] * count)
