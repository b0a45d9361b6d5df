"""Compares the registry's compatibility verdicts with those of Java Avro."""

from pathlib import Path
from random import Random

import pytest

from system.harness.dev import DevCluster
from system.harness.java import SMALL_JVM, compiled, jars
from system.harness.process import run

from .avro_pairs import family
from .rest import Rest

AVRO = "org.apache.avro:avro:1.12.1"
READERS_PER_WRITER = 10


def java_verdicts(pairs: list[tuple[str, str]]) -> list[bool]:
    libraries = jars(AVRO)
    classes = compiled(Path(__file__).with_name("AvroVerdicts.java"), libraries)
    lines = "\n".join(map("\t".join, pairs))
    done = run("java", *SMALL_JVM, "-cp", f"{classes}:{libraries}/*", "AvroVerdicts", input=lines)
    return [line == "COMPATIBLE" for line in done.stdout.splitlines()]


def compare(rest: Rest, seed: int, count: int) -> None:
    random, pairs, responses = Random(seed), [], []
    for number in range(count // READERS_PER_WRITER):
        writer, *readers = family(random, 1 + READERS_PER_WRITER)
        subject = f"verdicts-{seed}-{number}"
        rest.register(subject, writer)
        path = f"/compatibility/subjects/{subject}/versions/latest?verbose=true"
        pairs += [(reader, writer) for reader in readers]
        responses += [rest("POST", path, schema=reader) for reader in readers]
    verdicts = java_verdicts(pairs)
    assert 0.25 < sum(verdicts) / count < 0.75, "the generator favours one verdict"
    differences = [
        f"reader {reader}\nwriter {writer}\n{response}"
        for (reader, writer), response, verdict in zip(pairs, responses, verdicts, strict=True)
        if response["is_compatible"] != verdict
    ]
    if differences:
        pytest.fail(f"{len(differences)} differ. The shortest:\n{min(differences, key=len)}")


@pytest.mark.quick
def test_fixed_pairs(shared: DevCluster) -> None:
    compare(Rest(shared), 7, 500)


@pytest.mark.clients
def test_new_pairs(shared: DevCluster, seed: int) -> None:
    compare(Rest(shared), seed, 10_000)
