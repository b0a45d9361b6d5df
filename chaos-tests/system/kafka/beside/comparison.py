"""Two servers' answers, field by field, without what may differ: ids, ports, times, and texts for
people."""

import uuid
from collections.abc import Iterator
from typing import Any

from .batches import seen
from .protocol import Message

# What a field has that only one of the answers has.
ABSENT = "(absent)"

# Each server draws its own.
IDS = {"MemberId", "Leader", "TopicId", "ProducerId", "producer", "SessionId"}

# They rise from a number that is the server's own.
EPOCHS = {"GenerationId", "MemberEpoch", "GroupEpoch", "AssignmentEpoch"}

# The last tells how long the metadata's log is.
IGNORED = {"ThrottleTimeMs", "ClusterId", "FinalizedFeaturesEpoch"}

# By these the entries of a list are told apart. Servers answer in an order of their own.
KEYS = [
    "Name",
    "Topic",
    "TopicName",
    "TopicIdOf",
    "TransactionalId",
    "User",
    "GroupId",
    "Key",
    "ResourceName",
    "MemberId",
    "ApiKey",
    "PartitionIndex",
    "Partition",
    "Index",
    "PartitionId",
    "BrokerId",
    "NodeId",
    "base_offset",
]


class Answers:
    """Those of one server in one case. Ids are named after the step that first showed them."""

    def __init__(self, port: int, prefix: str) -> None:
        self.port, self.prefix = port, prefix
        self.step = ""
        self.first_epochs: dict[str, int] = {}
        self.ids: dict[str, str] = {}

    def of(self, step: str, answer: Message) -> Message:
        self.step = step
        return self.message(answer)

    def comparable(self, name: str, value: Any) -> Any:
        if isinstance(value, dict):
            return self.message(value)
        if isinstance(value, list):
            return self.entries([self.comparable(name, one) for one in self.ordered(value)])
        if name == "Records" and value:
            return self.comparable("batches", seen(value))
        if name in IDS:
            return self.named(name, value)
        if name in EPOCHS and value > 0:
            kind = "generation" if name == "GenerationId" else "epoch"
            return value - self.first_epochs.setdefault(kind, value) + 1
        if name == "Port" and value == self.port:
            return "its port"
        if isinstance(value, bytes):
            value = value.decode("latin-1")
        return value.replace(self.prefix, "") if isinstance(value, str) else value

    def message(self, message: Message) -> Message:
        # Lists come last: who is in them has mostly been named by a field before.
        lists_last = sorted(message.items(), key=lambda item: isinstance(item[1], list))
        found = {k: self.comparable(k, v) for k, v in lists_last if k not in IGNORED}
        for text in {"ErrorMessage", "BatchIndexErrorMessage"} & found.keys():
            is_fine = not found.get("ErrorCode") and found[text] in (None, "", "NONE")
            found[text] = None if is_fine else "(some text)"
        if found.get("ErrorCode") and "AbortedTransactions" in found:
            # None, or an empty list: nobody looks for them beside an error.
            del found["AbortedTransactions"]
        return found

    def named(self, name: str, value: Any) -> Any:
        if value in (None, "", -1, uuid.UUID(int=0)) or name == "SessionId" and value == 0:
            return "(none)" if isinstance(value, uuid.UUID) else value
        text = str(value)
        if text not in self.ids:
            number = sum(1 for known in self.ids.values() if known.startswith(f"({self.step}"))
            self.ids[text] = f"({self.step}{f' {number + 1}' if number else ''})"
        return self.ids[text]

    def ordered(self, entries: list[Any]) -> list[Any]:
        """Those of a list in an order that has nothing to do with ids."""
        if not all(isinstance(one, dict) for one in entries):
            return entries

        def rest(one: Message) -> str:
            return repr({k: v for k, v in one.items() if k not in IDS | {"Port"}})

        return sorted(entries, key=rest)

    def entries(self, entries: list[Any]) -> Any:
        """A list as a dict, if its entries have something to be told apart by."""
        named: dict[str, Any] = {}
        for one in entries:
            key = next((key for key in KEYS if isinstance(one, dict) and key in one), None)
            if key is None:
                return entries
            name = str(one[key])
            while name in named:
                name += " again"
            named[name] = one
        return named


def differences(kafka: Any, ours: Any, field: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Field, Kafka's value and ours. Beside different errors nothing else is looked at."""
    if isinstance(kafka, dict) and isinstance(ours, dict):
        if kafka.get("ErrorCode", ABSENT) != ours.get("ErrorCode", ABSENT):
            kafka, ours = ({"ErrorCode": one.get("ErrorCode", ABSENT)} for one in (kafka, ours))
        for key in [*kafka, *(key for key in ours if key not in kafka)]:
            inner = f"{field}.{key}" if field else key
            yield from differences(kafka.get(key, ABSENT), ours.get(key, ABSENT), inner)
    elif isinstance(kafka, list) and isinstance(ours, list) and len(kafka) == len(ours):
        for index, pair in enumerate(zip(kafka, ours, strict=True)):
            yield from differences(*pair, f"{field}.{index}")
    elif kafka != ours or type(kafka) is not type(ours):
        yield field, kafka, ours
