"""The code blocks in the READMEs of the client packages."""

import re

from system.harness.tools import ROOT


def blocks(package: str, language: str, *, with_registry: bool = False) -> list[str]:
    """Examples for the schema registry are selected apart: they need Confluent's libraries."""
    readme = (ROOT / "sdk" / package / "README.md").read_text()
    found = re.findall(rf"```{language}\n(.*?)```", readme, re.DOTALL)
    return [code for code in found if ("SchemaRegistryClient" in code) == with_registry]
