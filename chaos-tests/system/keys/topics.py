"""Topics with a key index."""

import uuid

import ottla

PARTITIONS = 3


def create_indexed(client: ottla.Client, partitions: int = PARTITIONS, name: str = "") -> str:
    name = name or uuid.uuid4().hex
    client.create_topic(name, partitions=partitions, config={"key.index": True, "retention.ms": -1})
    return name
