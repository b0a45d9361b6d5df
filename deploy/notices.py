#!/usr/bin/env python3
"""Prints the licence notices of the code that is linked into `ottla` for a Rust target.

It copies the crates' own files, so that NOTICE files and the licences of bundled C code are kept.
"""

import argparse
import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
NOTICE = re.compile(r"(?i)(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|sh)$)")
HEADER = """\
Ottla contains the Rust standard library (MIT OR Apache-2.0, copyright The Rust Project
Contributors) and the following crates, unmodified. The source of each is available at
https://crates.io/crates/NAME/VERSION. The texts of their licences follow the list.
"""
# A phrase of each licence that a crate may name without including its text.
PHRASES = {"MIT": "Permission is hereby granted", "Apache-2.0": "END OF TERMS AND CONDITIONS"}


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], cwd=ROOT, encoding="utf-8")


def linked_crates(target: str) -> dict[str, dict[str, Any]]:
    tree = cargo("tree", "-pottla", "-enormal,no-proc-macro", "--prefix=none", "--target", target)
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = json.loads(cargo("metadata", "--format-version=1", "--filter-platform", target))
    crates = {f"{it['name']} v{it['version']}": it for it in metadata["packages"]}
    return {name: crates[name] for name in sorted(linked) if crates[name]["source"]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", help="such as x86_64-unknown-linux-gnu")
    lines, users, without_text = [HEADER], defaultdict(list), {}
    for name, crate in linked_crates(parser.parse_args().target).items():
        authors = ", ".join(crate["authors"]) or f"the {crate['name']} authors"
        lines.append(f"{name}: {crate['license']}, by {authors}")
        folder = Path(crate["manifest_path"]).parent
        files = [it for it in sorted(folder.rglob("*")) if NOTICE.match(it.name) and it.is_file()]
        for file in files:
            text = file.read_text("utf-8", "replace").strip()
            users[text].append(f"{name}: {file.relative_to(folder)}")
        if not files:
            without_text[name] = crate["license"]
    included = {it for it, phrase in PHRASES.items() if any(phrase in text for text in users)}
    for name, expression in without_text.items():
        if included.isdisjoint(re.split(" OR |/", expression)):
            sys.exit(f"no text was found for the licence of {name}, {expression}")
    for text, names in users.items():
        lines += ["", "=" * 80, *names, "", text]
    sys.stdout.buffer.write("\n".join([*lines, ""]).encode())


if __name__ == "__main__":
    main()
