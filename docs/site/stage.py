#!/usr/bin/env python3
"""Prepares a directory for the site generator: its configuration, the pages, and each file outside
docs/ that a page links to. Links that were written for a checkout then work on the site."""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parents[1]
# Code is matched too, so that it can be skipped.
LINK = re.compile(r"(?s)````.*?````|```.*?```|`[^`\n]*`|\]\(([^):#\s]+)(?=[)#])")
PYTHON_API = "# Python API\n\n::: ottla\n\n::: ottla_testing\n"
API_LINKS = """\
Open the reference for [Python](../api/python.md),
<a href="../api/typescript/index.html">TypeScript</a> or
<a href="../api/rust/ottla_client/index.html">Rust</a>."""


def resolve(folder: Path, link: str) -> Path:
    path = (folder / link).resolve()
    if not path.exists():
        sys.exit(f"a page in {folder} links to {link}, which does not exist")
    return path / "README.md" if (path / "README.md").exists() else path


def uri(path: Path) -> str:
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    # The generator omits names that start with a dot.
    name = f"source/{path.relative_to(DOCS.parent)}".replace("/.", "/")
    return name.removesuffix(".md") + ".md"


def markdown(path: Path) -> str:
    """Presents a page, a source file or a directory."""
    if path.suffix == ".md":
        return path.read_text()
    title = f"---\nsearch: {{exclude: true}}\n---\n# `{path.relative_to(DOCS.parent)}`\n\n"
    if path.is_file():
        return f"{title}````{path.suffix[1:]}\n{path.read_text()}\n````\n"
    names = subprocess.check_output(["git", "ls-files"], cwd=path, text=True).splitlines()
    return title + "".join(f"- [`{name}`]({path.name}/{name})\n" for name in names)


def navigation() -> list[object]:
    """Reads the index: each heading, and the link that starts each item."""
    sections: list[object] = [{"Home": "README.md"}]
    for section in (DOCS / "README.md").read_text().split("\n## ")[1:]:
        links = re.findall(r"(?m)^- \[(.+?)\]\((.+?)\)", section)
        pages = [{title: uri(resolve(DOCS, link))} for title, link in links]
        sections.append({section.partition("\n")[0]: pages})
    return sections


def convert(page: Path, pages: list[Path]) -> str:
    """Rewrites the links of a page, and appends their new targets to `pages`."""

    def relative(name: str) -> str:
        return os.path.relpath(name, Path(uri(page)).parent)

    def replace(link: re.Match[str]) -> str:
        if not link[1]:
            return link[0]
        path = resolve(page.parent, link[1])
        if not path.is_relative_to(DOCS) and path not in pages:
            pages.append(path)
        return f"]({relative(uri(path))}"

    text = LINK.sub(replace, markdown(page)).replace("<!-- API links -->", API_LINKS)
    # The generator does not recognize a code block with rustdoc's attributes.
    text = re.sub(r"(?m)^```rust,.*", "```rust", text)
    if "```mermaid" in text:
        # The theme would load it from another host.
        text += f'\n<script src="{relative("assets/mermaid.js")}"></script>\n'
    return text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    stage = parser.parse_args().directory

    def write(name: str, text: str) -> None:
        (stage / name).parent.mkdir(parents=True, exist_ok=True)
        (stage / name).write_text(text)

    nav = json.dumps(navigation())
    if unlisted := [uri(page) for page in DOCS.glob("*/*.md") if uri(page) not in nav]:
        sys.exit(f"add {unlisted} to docs/README.md")
    write("mkdocs.yml", f"{(DOCS / 'site/config.yml').read_text()}nav: {nav}\n")
    write("docs/api/python.md", PYTHON_API)
    shutil.copytree(DOCS / "images", stage / "docs/images")
    pages = sorted(DOCS.rglob("*.md"))
    for page in pages:
        write(f"docs/{uri(page)}", convert(page, pages))


if __name__ == "__main__":
    main()
