"""REST clients and mirrors do not see a topic's records until its restore is complete."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

from system.harness.cluster import Cluster
from system.harness.ports import reserve_ports
from system.harness.wait import wait_until


@pytest.mark.autopilot
def test_rest_clients_and_mirrors_wait_for_a_restore(tmp_path):
    [port] = reserve_ports(1)

    def post():
        with closing(HTTPConnection("127.0.0.1", port, timeout=90)) as connection:
            body = json.dumps({"records": [{"value": "new"}]})
            headers = {"Content-Type": "application/json"}
            connection.request("POST", "/v1/topics/orders/records", body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    with (
        Cluster(tmp_path / "east", 1, {"rest_listen": f"127.0.0.1:{port}"}) as east,
        Cluster(tmp_path / "west", 1) as west,
    ):
        lines = "".join(f"{number:0100000}\n" for number in range(100))
        east.cli("topic", "create", "orders")
        east.cli("produce", "orders", "--compression=none", stdin=lines)
        east.cli("backup", "create", tmp_path / "backup")
        east.cli("topic", "delete", "orders", "--now")
        east.cli("cluster", "config", "--set=client_quotas=slow:producer_byte_rate=100000")
        restore = ("backup", "restore", tmp_path / "backup")
        with east.cli.spawn(*restore, "--client-id=slow") as first:
            wait_until("the restore", lambda: "restoring" in east.cli("topic", "list"))
            first.kill()

        def copy():
            return west.cli("consume", "orders", "--until=end", status=None)

        west.cli("mirror", "create", "east", "--source", east.kafka)
        status, body = post()
        assert status == 503 and "is being restored" in body, (status, body)
        assert not copy()
        east.cli(*restore)
        assert post()[0] == 200
        wait_until("the copy", lambda: copy() == lines + "new\n", interval=1)
