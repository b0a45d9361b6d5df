"""The tutorials and the pages for Java and Go print the results that they show."""

import os
import sys

import pytest

from system.harness.process import run
from system.harness.tools import BUILD_TIMEOUT, ROOT
from system.harness.wait import wait_until

from .reader import Reader

pytestmark = pytest.mark.manual


@pytest.fixture
def reader(tmp_path, stack, monkeypatch):
    if os.geteuid() != 0:
        pytest.skip("a network namespace needs root")
    monkeypatch.delenv("OTTLA_BOOTSTRAP", raising=False)
    return Reader(tmp_path, stack)


@pytest.mark.parametrize("name", ["orders", "notifications", "account", "analytics"])
def test_tutorial(name, reader, tmp_path):
    # A new environment reveals any package that the page forgets to install.
    venv = tmp_path / "venv"
    run(sys.executable, "-m", "venv", venv)
    run(venv / "bin/pip", "install", ROOT / "sdk/python", timeout=BUILD_TIMEOUT)
    reader.env["PATH"] = f"{venv}/bin:{reader.env['PATH']}"
    reader.follow(f"tutorials/{name}.md")
    reader.clean_up()


@pytest.mark.parametrize("language", ["java", "go"])
def test_a_kafka_client_bills_every_order(language, reader):
    reader.follow(f"develop/{language}.md")
    bills = {f"billed order {number} of user-{number}" for number in range(2, 101)}
    wait_until("the last bills", lambda: bills - set(reader.running[2].lines), set())
    reader.clean_up()


def test_the_go_module_passes_gofmt_and_vet():
    module = ROOT / "examples/go"
    assert not run("gofmt", "-l", module).stdout
    run("go", "vet", cwd=module, timeout=BUILD_TIMEOUT)
