"""The code blocks of docs/develop/data-lake.md, with the test's addresses and paths."""

import ast
import os
import re
import sys
from pathlib import Path
from typing import Any

from system.harness import connect
from system.harness.cluster import Cluster
from system.harness.java import jars
from system.harness.ports import reserve_ports
from system.harness.process import Process, run
from system.harness.tools import BUILD_TIMEOUT, ROOT, cached
from system.harness.wait import wait_until

# The sink uses the class AppInfoParser, which Kafka 4.4 has moved.
CONNECT = "4.3.1"
SINK = [
    *(f"org.apache.iceberg:iceberg-{name}:1.12.0" for name in ("kafka-connect", "parquet", "orc")),
    "org.apache.hadoop:hadoop-client-runtime:3.4.2",
]
# Too large for requirements.txt, which the quick tests install.
READER = ["pyiceberg==0.12.0", "pyarrow==27.0.0"]

PASSWORD = "password-of-the-lake"


def install_reader(directory: Path) -> None:
    pip = [sys.executable, "-m", "pip"]
    run(*pip, "install", "--no-compile", "--target", directory, *READER, timeout=BUILD_TIMEOUT)


class Recipe:
    """`directory` stands for /srv/lake, and must contain the cluster's certs/ca.pem."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.cli, self.directory = cluster.cli, directory
        self.log = directory / "connect.log"
        self.address = f"127.0.0.1:{reserve_ports(1)[0]}"
        self.reader = cached("-".join(READER), install_reader)
        page = (ROOT / "docs/develop/data-lake.md").read_text()
        for example, actual in {
            "ottla-1:9092,ottla-2:9092,ottla-3:9092": cluster.kafka,
            "127.0.0.1:8083": self.address,
            "/srv/lake": str(directory),
            "PASSWORD": PASSWORD,
        }.items():
            assert example in page, f"the page no longer contains {example}"
            page = page.replace(example, actual)
        blocks = re.findall(r"```\w+\n(.*?)```", page, re.DOTALL)
        self.commands, self.properties, self.connector, self.query = blocks

    def prepare(self) -> None:
        """Creates the topics and the user, and installs the sink."""
        (self.directory / "lake.txt").write_text(PASSWORD)
        for line in self.commands.splitlines():
            words = line.removeprefix("ottla ").split()
            self.cli(*(self.directory / word if word == "lake.txt" else word for word in words))
        (self.directory / "plugins").mkdir()
        (self.directory / "plugins/iceberg").symlink_to(jars(*SINK))

    def start_worker(self) -> Process:
        return connect.start_worker(self.properties, self.log, CONNECT)

    def is_ready(self) -> bool:
        return connect.is_ready(self.address)

    def create_connector(self) -> None:
        run("sh", "-ec", self.connector)

    def rows(self) -> Any:
        def query() -> str:
            connect.check_tasks(self.log)
            env = os.environ | {"PYTHONPATH": str(self.reader)}
            done = run(sys.executable, "-PSc", self.query, env=env, check=False)
            # This file is missing until the table exists, and briefly during each commit.
            assert not done.returncode or "version-hint.text" in done.stderr, done.stderr
            return str(done.stdout)

        return ast.literal_eval(wait_until("the table", query, interval=2))
