"""A node's REST listener, which also serves the registry."""

import json
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

from system.harness.dev import DevCluster
from system.harness.wait import TIMEOUT


class Rest:
    def __init__(self, cluster: DevCluster, node: int = 1) -> None:
        self.address = cluster.nodes[node].rest
        self.url = f"http://{self.address}"

    def request(self, method: str, path: str, **body: object) -> tuple[int, Any]:
        with closing(HTTPConnection(self.address, timeout=TIMEOUT)) as connection:
            text = json.dumps(body) if body else None
            connection.request(method, path, text, {"content-type": "application/json"})
            response = connection.getresponse()
            return response.status, json.load(response)

    def __call__(self, method: str, path: str, **body: object) -> Any:
        status, response = self.request(method, path, **body)
        assert status == 200, (path, body, response)
        return response

    def register(self, subject: str, schema: str, kind: str = "AVRO", **more: object) -> int:
        path = f"/subjects/{subject}/versions"
        return int(self("POST", path, schema=schema, schemaType=kind, **more)["id"])
