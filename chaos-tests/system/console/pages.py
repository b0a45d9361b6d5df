"""Addresses of the console's pages, and records to show on them."""

import base64
import json
import ssl
from urllib.request import Request, urlopen

from system.harness.dev import DevCluster
from system.harness.ports import port_of
from system.harness.wait import TIMEOUT

from .browser import Browser

# It would run if the page treated user data as HTML.
MARKUP = "<img src=x onerror=alert(1)>"
PASSWORD = "correct horse"


def origin(cluster: DevCluster, address: str) -> str:
    return (
        f"https://localhost:{port_of(address)}" if hasattr(cluster, "ca") else f"http://{address}"
    )


def at(cluster: DevCluster, path: str = "", node: int = 1) -> str:
    return f"{origin(cluster, cluster.nodes[node].http)}/console/#/{path}"


def open_as(browser: Browser, cluster: DevCluster, user: str, path: str) -> None:
    browser.open(at(cluster, path))
    browser.driver.execute_script("sessionStorage.clear()")
    browser.driver.refresh()
    browser.fill("User", user)
    browser.fill("Password", cluster.password if user == "admin" else PASSWORD)
    browser.press("Log in")
    browser.see(f"Log out {user}")


def post(cluster: DevCluster, path: str, **body: object) -> dict:
    """Calls the REST API as the administrator."""
    headers, context = {"Content-Type": "application/json"}, None
    if hasattr(cluster, "ca"):
        login = base64.b64encode(f"admin:{cluster.password}".encode()).decode()
        headers["Authorization"] = f"Basic {login}"
        context = ssl.create_default_context(cafile=cluster.ca)
    url = f"{origin(cluster, cluster.nodes[1].rest)}/v1/{path}"
    request = Request(url, json.dumps(body).encode(), headers)
    with urlopen(request, timeout=TIMEOUT, context=context) as response:
        return json.load(response)


def produce_json(cluster: DevCluster, topic: str, records: list[dict]) -> None:
    cluster.cli("topic", "create", topic, "--partitions", "1")
    cluster.cli("produce", topic, "--input", "json", stdin="\n".join(map(json.dumps, records)))
