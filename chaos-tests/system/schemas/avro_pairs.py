"""Generates families of valid Avro schemas that differ in a few places."""

import json
from collections.abc import Sequence
from random import Random
from typing import Any, TypeVar

T = TypeVar("T")

MUTATION_RATE = 0.06
MAX_DEPTH = 3

# Each with a valid default.
PRIMITIVES = {
    "null": None,
    "boolean": True,
    "int": 1,
    "long": 1,
    "float": 1.5,
    "double": 1.5,
    "bytes": "",
    "string": "",
}
LOGICAL_TYPES = {"int": "date", "long": "timestamp-millis", "string": "uuid"}
# Promotions would be rare if a mutation chose among all types.
LEAVES = [
    ["int", "long", "float", "double"],
    ["bytes", "string"],
    ["null", "boolean"],
    ["enum"],
    ["fixed"],
]
CONTAINERS = [["record"], ["array", "map"], ["reference"]]


class Generator:
    """Each choice depends only on the family and its place in the schema, unless it mutates.

    The methods that build a type return it with a valid default.
    """

    def __init__(self, family: int, mutations: Random) -> None:
        self.family, self.mutations = family, mutations
        self.names: list[str] = []

    def choose(self, path: str, aspect: str, options: Sequence[T]) -> T:
        if self.mutations.random() < MUTATION_RATE:
            return self.mutations.choice(options)
        return Random(f"{self.family} {path} {aspect}").choice(options)

    def named(self, path: str, kind: str) -> dict[str, Any]:
        name, other = self.choose(path, "name", [(path, f"{path}_"), (f"{path}_", path)])
        namespace = self.choose(path, "namespace", ["shop", "store"])
        self.names.append(f"{namespace}.{name}")
        aliases = self.choose(path, "aliases", [[], [other], [f"shop.{other}"]])
        return {"type": kind, "name": name, "namespace": namespace, "aliases": aliases}

    def record(self, path: str, depth: int) -> tuple[Any, Any]:
        schema, fields, defaults = self.named(path, "record"), [], {}
        for letter in self.choose(path, "fields", ["a", "ab", "ba", "abc", "bc"]):
            place = path + letter
            name = self.choose(place, "field", [letter, letter.upper()])
            kind, defaults[name] = self.any_type(place, depth + 1)
            alias = self.choose(place, "alias", [[], [name.swapcase()]])
            default = self.choose(place, "default", [{}, {"default": defaults[name]}])
            fields.append({"name": name, "type": kind, "aliases": alias, **default})
        return schema | {"fields": fields}, defaults

    def branch(self, path: str, kind: str, depth: int) -> tuple[Any, Any]:
        match kind:
            case "record":
                return self.record(path, depth)
            case "enum":
                symbols = list(self.choose(path, "symbols", ["A", "AB", "BA", "ABC"]))
                default = self.choose(path, "fallback", [{}, {"default": "A"}])
                return {**self.named(path, kind), "symbols": symbols, **default}, "A"
            case "fixed":
                size = self.choose(path, "size", [1, 2])
                return self.named(path, kind) | {"size": size}, "x" * size
            case "array":
                return {"type": kind, "items": self.any_type(path, depth + 1)[0]}, []
            case "map":
                return {"type": kind, "values": self.any_type(path, depth + 1)[0]}, {}
            case "reference":
                # Within an array, a recursive type has a finite default.
                return {"type": "array", "items": self.choose(path, "target", self.names)}, []
        if kind in LOGICAL_TYPES and self.choose(path, "logical", [False, False, True]):
            return {"type": kind, "logicalType": LOGICAL_TYPES[kind]}, PRIMITIVES[kind]
        return kind, PRIMITIVES[kind]

    def any_type(self, path: str, depth: int) -> tuple[Any, Any]:
        groups = LEAVES + CONTAINERS if depth < MAX_DEPTH else LEAVES
        branches = {}
        for letter in self.choose(path, "branches", ["x", "x", "x", "xy", "yx", "xyz"]):
            place = path + letter
            kind = self.choose(place, "kind", self.choose(place, "group", groups))
            # A union may repeat only the kinds that have names.
            is_named = kind in ("record", "enum", "fixed")
            key = place if is_named else kind.replace("reference", "array")
            if key not in branches:
                branches[key] = self.branch(place, kind, depth)
        types, defaults = zip(*branches.values(), strict=True)
        return types if len(types) > 1 else types[0], defaults[0]


def family(random: Random, size: int) -> list[str]:
    seed = random.getrandbits(64)
    return [json.dumps(Generator(seed, random).record("T", 0)[0]) for _ in range(size)]
