"""The Kafka Streams application of WordCount.java, with its input and output."""

from collections import defaultdict
from pathlib import Path

from system.harness.dev import DevCluster
from system.harness.java import LOGGER, SMALL_JVM, jars
from system.harness.process import Process

PARTITIONS, WORDS_PER_SENTENCE = 4, 5


def sentence(number: int) -> list[str]:
    return [f"word-{number * (place + 1) % 31}" for place in range(WORDS_PER_SENTENCE)]


def start(bootstrap: str, state: Path, *settings: str) -> Process:
    """Starts an instance. Its log is next to its state directory."""
    libraries = jars("org.apache.kafka:kafka-streams:4.1.0", LOGGER)
    java = ["java", *SMALL_JVM, "-cp", f"{libraries}/*", Path(__file__).with_name("WordCount.java")]
    return Process([*java, bootstrap, state, *settings], state.with_suffix(".log"))


def counts(cluster: DevCluster) -> dict[str, list[int]]:
    """Returns the committed counts of each word, in order."""
    found = defaultdict(list)
    for record in cluster.cli.records("counts", "--isolation=read-committed"):
        found[record["key"]].append(int(record["value"]))
    return found
