"""Each client passes each scenario, or has a known bug that Kafka also exposes."""

import functools
import re
from contextlib import ExitStack

import pytest

from . import scenarios, servers
from .clients import CLIENTS
from .known_failures import EXPECTED_ERRORS

# The first test of a scenario runs all of its clients.
pytestmark = [pytest.mark.matrix, pytest.mark.timeout(1800)]

CASES = [
    (name, it) for name in scenarios.SCENARIOS for it in CLIENTS if scenarios.applies(name, it)
]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Starts each cluster on first use."""

    @functools.cache
    def started(start, *arguments):
        return stack.enter_context(start(tmp_path_factory.mktemp(start.__name__), *arguments))

    with ExitStack() as stack:
        yield started


@pytest.fixture(scope="module")
def failures_on_ottla(request, server):
    selected = [it.callspec.params for it in request.session.items if it.module is request.module]

    @functools.cache
    def failures(scenario):
        clients = [it["client"] for it in selected if it["scenario"] == scenario]
        start = servers.secured_ottla if scenario == "login" else servers.ottla
        return scenarios.run(scenario, server(start), clients)

    return failures


@pytest.mark.parametrize(("scenario", "client"), CASES, ids=str)
def test_client(server, failures_on_ottla, scenario, client):
    error = failures_on_ottla(scenario).get(client)
    if error is None:
        return
    expected = EXPECTED_ERRORS.get((scenario, str(client)))
    if not (expected and re.search(expected, str(error))):
        raise error
    kafka = server(servers.kafka, client.kafka_version)
    # Some of the bugs depend on timing.
    for _ in range(3):
        on_kafka = scenarios.run(scenario, kafka, [client]).get(client, "success")
        if re.search(expected, str(on_kafka)):
            pytest.xfail(f"also on Kafka {client.kafka_version}: {expected}")
    pytest.fail(f"on Ottla: {error}\non Kafka: {on_kafka}")
