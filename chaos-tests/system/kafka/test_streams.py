"""Kafka Streams with `exactly_once_v2`, while each node and one of two instances are killed."""

from collections import Counter

import pytest

from system.harness.wait import paced, wait_until

from .word_count import PARTITIONS, counts, sentence, start

RATE, SENTENCES = 50, 2_500

# The sentences after which the instance and each node are killed.
INSTANCE_KILL, NODE_KILLS = 1_000, {500: 1, 1_250: 2, 2_000: 3}


@pytest.mark.kafka
def test_each_word_is_counted_once(cluster, stack, tmp_path):
    cluster.cli("topic", "create", "sentences", "counts", "--partitions", PARTITIONS)
    victim = stack.enter_context(start(cluster.kafka, tmp_path / "victim"))
    stack.enter_context(start(cluster.kafka, tmp_path / "survivor"))
    producer = stack.enter_context(cluster.cli.spawn("produce", "sentences", "--key-separator=:"))
    for number in paced(range(SENTENCES), RATE):
        producer.send([f"{number}:{' '.join(sentence(number))}"])
        if number == INSTANCE_KILL:
            victim.kill()
            stack.enter_context(start(cluster.kafka, tmp_path / "victim"))
        elif number in NODE_KILLS:
            cluster.kill(NODE_KILLS[number])
    assert producer.finish() == 0
    written = Counter(word for number in range(SENTENCES) for word in sentence(number))
    expected = {word: list(range(1, times + 1)) for word, times in written.items()}
    wait_until("the counts", lambda: counts(cluster), expected, interval=1)
