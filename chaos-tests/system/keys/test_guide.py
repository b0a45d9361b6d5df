"""The first commands of docs/develop/keys.md have the effect that it describes."""

import os
import re

import pytest

from system.harness.process import run
from system.harness.tools import ROOT, binary

pytestmark = pytest.mark.sdk

ADDRESS = "localhost:7601"


def test_the_second_withdrawal_conflicts(dev, client, tmp_path):
    page = (ROOT / "docs/develop/keys.md").read_text()
    script = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)[0]
    assert ADDRESS in script
    (tmp_path / "ottla").symlink_to(binary())
    env = dev.cli.env | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "HOME": str(tmp_path)}
    output = run("bash", "-ec", script.replace(ADDRESS, dev.nodes[1].rest), env=env).stdout
    assert re.search(r'"current_version":1\b.*\+100.*-70', output, re.DOTALL), output
    assert [it.text() for it in client.keys("accounts").history("alice")] == ["+100", "-70"]
