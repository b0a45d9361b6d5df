"""The code blocks of docs/develop/outbox.md, with the test's addresses and paths."""

import re
from contextlib import ExitStack
from pathlib import Path

from system.harness import connect
from system.harness.java import jars
from system.harness.kafka import VERSION
from system.harness.ports import reserve_ports
from system.harness.postgres import Postgres
from system.harness.process import Process, run
from system.harness.tools import ROOT

DEBEZIUM = "3.7.1"
TOPIC = "outbox.event.order"


class Recipe:
    """Starts the database, and installs the connector in `directory`."""

    def __init__(self, stack: ExitStack, bootstrap: str, directory: Path) -> None:
        self.stack, self.log = stack, directory / "connect.log"
        self.address = f"127.0.0.1:{reserve_ports(1)[0]}"
        self.database = Postgres(stack, directory / "postgres.log", "shop")
        page = (ROOT / "docs/develop/outbox.md").read_text()
        assert f"Debezium {DEBEZIUM} and Kafka Connect {VERSION}" in page
        for example, actual in {
            ": 5432": f": {self.database.port}",
            "ottla-1:9092,ottla-2:9092,ottla-3:9092": bootstrap,
            "127.0.0.1:8083": self.address,
            "/srv/connect": str(directory),
        }.items():
            assert example in page, f"the page no longer contains {example}"
            page = page.replace(example, actual)
        blocks = re.findall(r"```\w+\n(.*?)```", page, re.DOTALL)
        schema, self.properties, self.connector, self.transaction = blocks
        self.database.execute(schema)
        plugin = jars(f"io.debezium:debezium-connector-postgres:{DEBEZIUM}.Final")
        (directory / "plugins").mkdir()
        (directory / "plugins/debezium").symlink_to(plugin)
        self.next_order = 0

    def start_worker(self) -> Process:
        worker = self.stack.enter_context(connect.start_worker(self.properties, self.log))
        worker.wait_ready(lambda: connect.is_ready(self.address))
        return worker

    def create_connector(self) -> None:
        run("sh", "-ec", self.connector)

    def place_orders(self, count: int) -> None:
        """Runs the page's transaction for several customers, and rolls back every fifth."""
        script = ""
        for order in range(self.next_order, self.next_order + count):
            sql = self.transaction.replace("1001", str(order)).replace("alice", f"user-{order % 7}")
            script += sql.replace("COMMIT", "ROLLBACK") if order % 5 == 4 else sql
        self.next_order += count
        self.database.execute(script)

    def orders(self) -> list[tuple[str, int]]:
        """Returns the customer and id of each committed order, sorted."""
        rows = self.database.execute("SELECT customer, id FROM orders ORDER BY customer, id")
        return [(customer, int(order)) for customer, order in (row.split("|") for row in rows)]
