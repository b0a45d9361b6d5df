"""A client of the REST routes for keys, which checks each exchange against openapi.json."""

import json
from collections.abc import Iterable
from contextlib import closing
from http.client import HTTPConnection
from itertools import cycle
from typing import Any, NamedTuple

from jsonschema import Draft202012Validator

from system.harness.tools import ROOT
from system.harness.wait import TIMEOUT

OPENAPI = json.loads((ROOT / "node/http-api/src/rest/openapi.json").read_text())


class Response(NamedTuple):
    status: int
    etag: str | None
    body: Any


def validate(body: object, description: Any) -> None:
    schema = description["content"]["application/json"]["schema"]
    Draft202012Validator(schema | {"components": OPENAPI["components"]}).validate(body)


class RestClient:
    """Sends each request to the next node."""

    def __init__(self, addresses: Iterable[str], topic: str) -> None:
        self.addresses, self.topic = cycle(addresses), topic

    def __call__(self, method: str, path: str, body: object = None, **headers: str) -> Response:
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if text := None if body is None else json.dumps(body):
            headers.setdefault("content-type", "application/json")
        with closing(HTTPConnection(next(self.addresses), timeout=TIMEOUT)) as connection:
            connection.request(method, f"/v1/topics/{self.topic}/keys/{path}", text, headers)
            raw = connection.getresponse()
            response = Response(raw.status, raw.getheader("etag"), json.loads(raw.read() or "null"))
        route = "/v1/topics/{topic}/keys/{key}" + ("/history" if "/history" in path else "")
        operation = OPENAPI["paths"][route][method.lower()]
        described = operation["responses"].get(str(raw.status), operation["responses"]["default"])
        if "$ref" in described:
            described = OPENAPI["components"]["responses"][described["$ref"].split("/")[-1]]
        if response.body is not None or "content" in described:
            validate(response.body, described)
        if response.etag:
            assert "ETag" in described["headers"]
            assert method != "GET" or raw.getheader("cache-control") == "no-store"
        if text and response.status == 200:
            validate(body, operation["requestBody"])
        return response
