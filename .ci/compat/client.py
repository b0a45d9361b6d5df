#!/usr/bin/env python3
"""Fails if `ottla-client` is incompatible with the previous release, or with the revision given.

Every entry of the released API must still exist unchanged, unless accepted.txt lists it.
"""

import json
import os
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

from public_api import Json, PublicApi

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
CLIENT = "ottla-client"

# The version of rustdoc's JSON that public_api.py was written for: that of Rust 1.95.
FORMAT_VERSION = 57


def output(*command: str | Path, cwd: Path) -> str:
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


def document(tree: Path) -> dict[str, Json]:
    """Returns rustdoc's JSON of the client and the workspace crates that it depends on."""
    options = ["--edges=normal", "--prefix=none", "--format={p} [{f}]"]
    lines = output("cargo", "tree", "--locked", "-p", CLIENT, *options, cwd=tree).splitlines()
    packages = {
        line.split()[0]: line.rpartition("[")[2].partition("]")[0]
        for line in lines
        if line.startswith("ottla-")
    }
    # Selecting a package would enable its default features. Use only those that an application gets.
    features = [
        f"{name}/{one}" for name, used in packages.items() for one in used.split(",") if one
    ]
    command = ["cargo", "doc", "--quiet", "--locked", "--lib", "--no-deps", "--no-default-features"]
    command += [f"--package={name}" for name in packages] + ["--features", ",".join(features)]
    files = {name: TARGET / "doc" / f"{name.replace('-', '_')}.json" for name in packages}
    # Both revisions write the same files. Cargo writes them again only if they are missing.
    for file in files.values():
        file.unlink(missing_ok=True)
    environment = os.environ | {
        "CARGO_TARGET_DIR": str(TARGET),
        "RUSTDOC": str(HERE / "rustdoc"),
        "RUSTDOCFLAGS": "-Zunstable-options --output-format=json --cap-lints=allow",
    }
    subprocess.run(command, cwd=tree, env=environment, check=True)
    crates = {file.stem: json.loads(file.read_text()) for file in files.values()}
    if (found := crates["ottla_client"]["format_version"]) != FORMAT_VERSION:
        sys.exit(f"rustdoc writes format {found}, and this check reads {FORMAT_VERSION}")
    return crates


def main() -> None:
    release = Path(output(ROOT / ".ci" / "release-tree", *sys.argv[1:], cwd=ROOT).strip())
    before, after = (PublicApi(document(tree), "ottla_client") for tree in (release, ROOT))
    if hidden := sorted(name for name in after.names.values() if name.startswith("_::")):
        sys.exit(f"{CLIENT} must export the types in its signatures: {', '.join(hidden)}")
    # Exporting a type gives it a name, which breaks nothing.
    new_names = sorted(
        set(after.names.values()) - set(before.names.values()), key=len, reverse=True
    )
    exported = {f"_::{name.rpartition('::')[2]}": name for name in new_names}
    rename = partial(re.sub, r"\b_::\w+", lambda it: exported.get(it[0], it[0]))
    released = {rename(item): rename(text) for item, text in before.entries.items()}
    current = after.entries
    if "ottla_client::Client::connect" not in released:
        sys.exit("the API of the release was not read correctly")
    changed = {item for item in released if current.get(item) != released[item]}
    lines = (HERE / "accepted.txt").read_text().splitlines()
    accepted = {line for line in lines if line and not line.startswith("#")}
    for item in sorted(changed - accepted):
        print(f"{item}\n  released: {released[item]}\n  now:      {current.get(item, 'removed')}")
    for item in sorted(accepted - changed):
        print(f"{item}\n  is in accepted.txt, but has not changed")
    if changed != accepted:
        sys.exit(f"{CLIENT} is not compatible with the release")
    print(f"{CLIENT} keeps {len(released) - len(changed)} of {len(released)} API entries unchanged")


if __name__ == "__main__":
    main()
