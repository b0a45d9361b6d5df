"""Lets a case name its topics in the request versions that have only topic ids."""

import uuid
from typing import Any

FIRST_VERSION = {
    "Produce": 13,
    "Fetch": 13,
    "OffsetCommit": 10,
    "OffsetFetch": 10,
    "TxnOffsetCommit": 6,
}


class TopicIds(dict[str, uuid.UUID]):
    """A topic that does not exist has an unknown id."""

    def __missing__(self, name: str) -> uuid.UUID:
        return self.setdefault(name, uuid.uuid5(uuid.NAMESPACE_OID, name))

    def translate(self, api: str, version: int, value: Any) -> Any:
        """Replaces the names in a request with ids, or the ids in a response with names."""
        if api not in FIRST_VERSION or version < FIRST_VERSION[api]:
            return value
        if isinstance(value, list):
            return [self.translate(api, version, one) for one in value]
        if not isinstance(value, dict):
            return value
        fields = {key: self.translate(api, version, one) for key, one in value.items()}
        name = "Topic" if api == "Fetch" else "Name"
        if name in fields:
            fields["TopicId"] = self[fields.pop(name)]
        elif "TopicId" in fields:
            fields[name] = {id_: topic for topic, id_ in self.items()}[fields.pop("TopicId")]
        return fields
