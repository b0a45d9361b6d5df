"""The pytest fixture `ottla_cluster`, and its marker."""

import os
import sys
from collections.abc import Iterator

import pytest

from . import Cluster

LOG_LINES = 20

# What a client would otherwise inherit from the developer's own environment.
LOGIN_VARIABLES = ("OTTLA_TLS_", "OTTLA_USER", "OTTLA_PASSWORD", "OTTLA_TOKEN_", "OTTLA_PROFILE")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("ottla_apply", "declaration files or directories for ottla_cluster", type="paths")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "ottla(nodes, secure, options, apply): configures ottla_cluster"
    )


def _reconnect_clients() -> None:
    """A client that a module created on import would otherwise use the developer's own cluster."""
    if reload := getattr(sys.modules.get("ottla"), "reload_environment", None):
        reload()


@pytest.fixture
def ottla_cluster(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Cluster]:
    """A new cluster, which `OTTLA_BOOTSTRAP` names during the test."""
    marker = request.node.get_closest_marker("ottla")
    args, kwargs = (marker.args, marker.kwargs) if marker else ((), {})
    settings = {"apply": request.config.getini("ottla_apply"), **kwargs}
    failures = request.session.testsfailed
    with Cluster(*args, **settings) as cluster:
        for name in [it for it in os.environ if it.startswith(LOGIN_VARIABLES)]:
            monkeypatch.delenv(name)
        for name, value in cluster.env.items():
            monkeypatch.setenv(name, value)
        _reconnect_clients()
        yield cluster
        # While the cluster still runs, so that consumers can leave and producers can flush.
        _reconnect_clients()
        if request.session.testsfailed > failures:
            for number, node in cluster.nodes.items():
                lines = node.log.read_text(errors="replace").splitlines()
                print(f"the log of node {number} ends with:", *lines[-LOG_LINES:], sep="\n")
