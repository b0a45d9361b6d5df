"""Lists a crate's public API from rustdoc's JSON, independent of where its items are defined.

An item is named by the path at which the crate exports it. A workspace type that only occurs in
signatures is named `_::Type`, and its members count as API too.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any

Json = Any

# The name of a crate, and the id of an item in that crate's JSON.
Key = tuple[str, int]

# Unstable marker traits, which applications cannot name, and auto traits that a private field
# changes although applications rarely depend on them.
IGNORED_TRAITS = {"Freeze", "StructuralPartialEq", "UnsafeUnpin", "UnwindSafe", "RefUnwindSafe"}

# Code generated from the protos grows with them. `buf breaking` decides what may change there.
GENERATED = "proto/src/generated/"


class PublicApi:
    """`entries` has a description of each item. A breaking change removes or alters an entry."""

    def __init__(self, crates: dict[str, Json], root: str) -> None:
        self.crates = crates
        self.definitions = {
            (tuple(summary["path"]), summary["kind"]): (name, int(number))
            for name, crate in crates.items()
            for number, summary in crate["paths"].items()
            if summary["crate_id"] == 0
        }
        self.entries: dict[str, str] = {}
        self.names: dict[Key, str] = {}
        self.pending = deque(self.exports((root, crates[root]["root"]), root))
        # The shortest path names an item, so that an additional re-export rarely renames it.
        for path, key in sorted(self.pending, key=lambda it: (it[0].count(":"), it[0])):
            self.names.setdefault(key, path)
        while self.pending:
            self.describe(*self.pending.popleft())

    def item(self, key: Key) -> Json:
        return self.crates[key[0]]["index"][str(key[1])]

    def definition(self, crate: str, number: int) -> Key | None:
        """Finds an item in the workspace crate that defines it. None: it is external."""
        summary = self.crates[crate]["paths"].get(str(number))
        if summary is None or summary["crate_id"] == 0:
            key = crate, number
        elif summary["path"][0] in self.crates:
            key = self.definitions[tuple(summary["path"]), summary["kind"]]
        else:
            return None
        return key if str(key[1]) in self.crates[key[0]]["index"] else None

    def exports(self, module: Key, prefix: str) -> Iterator[tuple[str, Key]]:
        """Yields the items of a module and its submodules, following re-exports."""
        for number in self.item(module)["inner"]["module"]["items"]:
            key = module[0], number
            name = self.item(key)["name"]
            if use := self.item(key)["inner"].get("use"):
                name, target = use["name"], self.definition(module[0], use["id"])
                if target is None:
                    self.entries[f"{prefix}::{name}"] = "re-export of an external item"
                    continue
                if use["is_glob"]:
                    yield from self.exports(target, prefix)
                    continue
                key = target
            if "module" in self.item(key)["inner"]:
                yield from self.exports(key, f"{prefix}::{name}")
            else:
                yield f"{prefix}::{name}", key

    def describe(self, path: str, key: Key) -> None:
        crate, item = key[0], self.item(key)
        ((kind, inner),) = item["inner"].items()
        members: list[int] = []
        # The members that an application's literal, match or impl must list completely.
        required: list[int] | None = None
        details: Json = inner
        if kind in ("struct", "variant"):
            shape, members, is_complete = fields(inner["kind"])
            details = [shape, inner.get("generics"), inner.get("discriminant")]
            required = members if is_complete else None
        elif kind == "enum":
            details, members = inner["generics"], inner["variants"]
            required = None if inner["has_stripped_variants"] else members
        elif kind == "trait":
            members = inner["items"]
            details = {it: inner[it] for it in ("generics", "bounds", "is_dyn_compatible")}
            required = [it for it in members if not has_default(self.item((crate, it)))]
        elif kind == "function":
            signature = inner["sig"]
            # Parameter names are not API, but whether there is a receiver is.
            inputs = [[name == "self" and name, it] for name, it in signature["inputs"]]
            header = [it for it in ("is_async", "is_unsafe") if inner["header"][it]]
            details = [header, inner["generics"], inputs, {"returns": signature["output"]}]
            if inner["header"]["is_const"]:
                self.entries[f"{path} is const"] = "const"
        elif kind in ("constant", "assoc_const"):
            details = inner["type"]
        self.add(path, f"{kind} {self.render(crate, details)}")

        is_generated = GENERATED in (item["span"] or {}).get("filename", "")
        if required is not None and "non_exhaustive" not in item["attrs"] and not is_generated:
            names = sorted(self.item((crate, it))["name"] for it in required)
            self.add(f"{path} is exhaustive", ", ".join(names))
        for member in members:
            # A field may have the name of a method.
            separator = "." if kind in ("struct", "variant") else "::"
            self.describe(path + separator + self.item((crate, member))["name"], (crate, member))
        if kind in ("struct", "enum"):
            for number in inner["impls"]:
                self.describe_impl(path, crate, self.item((crate, number))["inner"]["impl"])

    def describe_impl(self, path: str, crate: str, impl: Json) -> None:
        trait = impl["trait"]
        if impl["blanket_impl"] or impl["is_negative"]:
            return
        if trait and trait["path"].rpartition("::")[2] in IGNORED_TRAITS:
            return
        bounds = self.render(crate, impl["generics"])
        if trait:
            path = f"impl {self.render(crate, trait)} for {self.render(crate, impl['for'])}"
            self.add(path, f"impl {bounds}")
        for number in impl["items"]:
            member = self.item((crate, number))
            # The trait determines the signatures of its methods.
            if not trait or "assoc_type" in member["inner"]:
                self.describe(f"{path}::{member['name']}", (crate, number))
            if not trait and bounds:
                self.add(f"{path}::{member['name']} has bounds", bounds)

    def add(self, path: str, description: str) -> None:
        """Keeps all descriptions of a path, because types that are not exported can share a name."""
        known = self.entries[path].split(" | ") if path in self.entries else []
        self.entries[path] = " | ".join(sorted({*known, description.strip()}))

    def render(self, crate: str, value: Json) -> str:
        """Writes a type, bound or signature as text, with names in place of ids."""
        if isinstance(value, list):
            return ", ".join(filter(None, (self.render(crate, it) for it in value)))
        if not isinstance(value, dict):
            return str(value) if value else ""
        if value.get("kind", {}).get("type", {}).get("is_synthetic"):
            return ""  # Repeats an `impl Trait` argument, as it is spelled in the source.
        if "id" in value and "path" in value:
            arguments = self.render(crate, value["args"])
            return self.name(crate, value) + (f"<{arguments}>" if arguments else "")
        parts = []
        for label, part in value.items():
            if text := self.render(crate, part):
                is_wrapper = label in (
                    "resolved_path",
                    "angle_bracketed",
                    "args",
                    "type",
                    "primitive",
                )
                parts.append(text if is_wrapper else label if part is True else f"{label}({text})")
        return " ".join(parts)

    def name(self, crate: str, reference: Json) -> str:
        """Names a referenced type or trait, and queues it if it is not exported."""
        key = self.definition(crate, reference["id"])
        if key is None:
            summary = self.crates[crate]["paths"].get(str(reference["id"]))
            path = summary["path"] if summary else reference["path"].split("::")
            # The modules in between are private to the defining crate.
            return f"{'_' if path[0] in self.crates else path[0]}::{path[-1]}"
        if key not in self.names:
            self.names[key] = f"_::{self.item(key)['name']}"
            self.pending.append((self.names[key], key))
        return self.names[key]


def fields(kind: Json) -> tuple[str, list[int], bool]:
    """Returns the shape of a struct or variant, its public fields, and whether it has no others."""
    if isinstance(kind, str):
        return "unit", [], True
    if "tuple" in kind:
        public = [it for it in kind["tuple"] if it is not None]
        return "", public, len(public) == len(kind["tuple"])
    (named,) = kind.values()
    return "", named["fields"], not named["has_stripped_fields"]


def has_default(member: Json) -> bool:
    ((kind, inner),) = member["inner"].items()
    return bool(inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]])
