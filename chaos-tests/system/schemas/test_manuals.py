"""The registry examples in the READMEs of the Python and TypeScript clients."""

import os
import sys
from pathlib import Path

import pytest

from system.harness.dev import DevCluster
from system.harness.process import run
from system.harness.tools import ROOT
from system.sdk.manuals import blocks
from system.sdk.test_typescript import build

from .programs import node_project
from .rest import Rest


def output(cluster: DevCluster, command: list[str], code: str, directory: Path) -> list[str]:
    code = code.replace("http://localhost:7601", Rest(cluster).url)
    env = os.environ | cluster.cli.env | {"PYTHONPATH": str(ROOT / "sdk/python/src")}
    return str(run(*command, input=code, env=env, cwd=directory).stdout).splitlines()


@pytest.mark.quick
def test_python(shared: DevCluster, tmp_path: Path) -> None:
    adapted, direct = blocks("python", "python", with_registry=True)
    assert output(shared, [sys.executable], adapted, tmp_path) == ["{'dish': 'pizza'}"]
    assert output(shared, [sys.executable], direct, tmp_path) == ["alice Helsinki", "alice None"]
    record, tombstone = shared.cli.records("cities")
    assert (record["decoded_key"], record["decoded_value"]) == ("alice", "Helsinki")
    assert (tombstone["decoded_key"], tombstone["value"]) == ("alice", None)


@pytest.mark.sdk
@pytest.mark.parametrize("framing", ["Prefix", "Header"])
def test_typescript(shared: DevCluster, tmp_path: Path, framing: str) -> None:
    build("typescript")
    modules = tmp_path / "node_modules"
    modules.mkdir()
    (modules / "ottla").symlink_to(ROOT / "sdk/typescript")
    (modules / "@confluentinc").symlink_to(node_project() / "node_modules/@confluentinc")
    (code,) = blocks("typescript", "js", with_registry=True)
    topic, option = f"drinks-{framing}", f"{framing}SchemaIdSerializer"
    code = code.replace("drinks", topic).replace("SerdeType }", f"SerdeType, {option} }}")
    code = code.replace("useLatestVersion", f"schemaIdSerializer: {option}, useLatestVersion")
    lines = output(shared, ["node", "--input-type=module"], code, tmp_path)
    assert lines == ['{"name":"tea"}', "null"]
    record, _ = shared.cli.records(topic)
    assert record["decoded_value"] == {"name": "tea"}
    assert bool(record["headers"]) == (framing == "Header")
