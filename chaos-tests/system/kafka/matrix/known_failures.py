"""Client bugs. Such a failure is accepted only if the same run reproduces it on Kafka."""

from typing import NamedTuple


class KnownFailure(NamedTuple):
    clients: tuple[str, ...]
    scenarios: tuple[str, ...]
    # A regular expression that the error must match on both servers.
    error: str
    # The entry in the manual's table.
    summary: str


KNOWN_FAILURES = [
    KnownFailure(
        ("kafkajs-1.16.0", "kafkajs-2.2.4"),
        ("stale_leader",),
        "acknowledged records are lost",
        "can drop records when a leader changes",
    ),
    KnownFailure(
        ("platformatic-1.35.0", "platformatic-2.15.0"),
        ("kill",),
        # The error depends on whether the node leaves the metadata before the retries run out.
        r"the stream failed: (\w+ failed \d times|Cannot find broker)|reading 'host'",
        "the stream can end when a node fails",
    ),
    KnownFailure(
        ("platformatic-1.35.0",),
        ("retention", "retention_earliest"),
        "OFFSET_OUT_OF_RANGE",
        "1.35.0 stops behind retention",
    ),
]

EXPECTED_ERRORS = {
    (scenario, client): it.error
    for it in KNOWN_FAILURES
    for scenario in it.scenarios
    for client in it.clients
}
