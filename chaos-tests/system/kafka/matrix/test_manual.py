"""The manual's table of clients matches the matrix."""

import pytest

from system.harness.tools import ROOT

from .clients import LIBRARIES
from .known_failures import KNOWN_FAILURES

pytestmark = pytest.mark.quick


def row(library):
    clients = {f"{library.name}-{version}" for version in (library.old, library.current)}
    bugs = "; ".join(it.summary for it in KNOWN_FAILURES if clients & set(it.clients))
    codecs = ", ".join(codec for codec in library.codecs if codec != "none")
    return f"| {library.title} | {library.old}, {library.current} | {codecs} | {bugs or 'none'} |"


def test_the_table_lists_the_tested_clients():
    page = (ROOT / "docs/develop/kafka-clients.md").read_text()
    (table,) = (block for block in page.split("\n\n") if block.startswith("| library |"))
    assert table.splitlines()[2:] == [row(library) for library in LIBRARIES]
