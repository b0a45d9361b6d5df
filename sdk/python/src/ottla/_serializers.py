"""Typed values."""

import json
from typing import Any, Generic, Protocol, TypeVar

T = TypeVar("T")


class Serializer(Protocol[T]):
    """Converts values for `send(..., serializer=...)` and `Record.decode`."""

    def encode(self, value: T, /) -> bytes: ...

    def decode(self, data: bytes, /) -> T: ...


class JsonSerializer:
    """Compact JSON in UTF-8."""

    def encode(self, value: Any, /) -> bytes:
        return json.dumps(
            value, ensure_ascii=False, allow_nan=False, separators=(",", ":")
        ).encode()

    def decode(self, data: bytes, /) -> Any:
        return json.loads(data)


class PydanticSerializer(Generic[T]):
    """JSON for a model, a dataclass or any other type that Pydantic 2 validates."""

    def __init__(self, kind: type[T]) -> None:
        from pydantic import TypeAdapter

        self._adapter = TypeAdapter(kind)

    def encode(self, value: T, /) -> bytes:
        valid = self._adapter.validate_python(value)
        return self._adapter.dump_json(valid, by_alias=True, round_trip=True)

    def decode(self, data: bytes, /) -> T:
        return self._adapter.validate_json(data)
