"""Calls the REST API with the standard library alone. OTTLA_REST is the address of any node."""

import contextlib
import http.client
import json
import os
from typing import Any

ADDRESS = os.environ.get("OTTLA_REST") or "localhost:7601"

# Longer than the longest `wait_ms` of a take.
TIMEOUT_SECONDS = 90


def post(path: str, **body: object) -> Any:
    """Does not retry: a repeated write can duplicate records."""
    connection = http.client.HTTPConnection(ADDRESS, timeout=TIMEOUT_SECONDS)
    with contextlib.closing(connection):
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode()
    if response.status != http.HTTPStatus.OK:
        raise OSError(f"POST {path} failed with status {response.status}: {text}")
    return json.loads(text)


def send(topic: str, *records: dict[str, Any]) -> None:
    """Writes records, each with an optional `key`, `value` or `json`, and `headers`."""
    post(f"/v1/topics/{topic}/records", records=records)
