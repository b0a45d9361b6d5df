#!/usr/bin/env python3
"""Copies code from examples/ into the pages, so that they are complete as plain Markdown.

The code block after `<!-- include PATH -->` gets that file. With `PATH#NAME`, it gets the lines
between the comments `region NAME` and `endregion`.
"""

import argparse
import re
import sys
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BLOCK = re.compile(r"(?ms)^(<!-- include ([^\s#]+)(?:#(\S+))? -->\n+```\w*\n).*?^```$")
COMMENT = r"^[ \t]*(?:#|//) "


def excerpt(path: str, region: str | None) -> str:
    text = (ROOT / path).read_text()
    if region:
        found = re.search(rf"(?ms){COMMENT}region {region}\n(.*?){COMMENT}endregion$", text)
        if not found:
            sys.exit(f"{path} has no region {region}")
        text = found[1]
    text = re.sub(rf"(?m){COMMENT}(region \S+|endregion)\n", "", text)
    return textwrap.dedent(text).strip("\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pages", nargs="*", type=Path, help="default: all")
    parser.add_argument("--check", action="store_true", help="fail if a page is outdated")
    args = parser.parse_args()
    for page in args.pages or sorted(ROOT.glob("docs/**/*.md")):
        old = page.read_text()
        new, count = BLOCK.subn(lambda it: f"{it[1]}{excerpt(it[2], it[3])}\n```", old)
        if count != old.count("<!-- include"):
            sys.exit(f"{page}: an include is indented, or is not followed by a code block")
        if new != old:
            if args.check:
                sys.exit(f"{page} differs from its examples: run docs/site/include.py")
            page.write_text(new)


if __name__ == "__main__":
    main()
