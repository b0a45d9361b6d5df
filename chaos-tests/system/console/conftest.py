import shutil
from contextlib import closing

import pytest

from system.harness.dev import DevCluster
from system.harness.process import run
from system.harness.tools import CACHE, cached

from .browser import Browser
from .pages import PASSWORD

# Checks accessibility.
AXE = "axe-core@4.14.1"


@pytest.fixture(scope="module")
def browser():
    """Leaves a screenshot of each page in the target directory."""
    # Selenium would otherwise download a browser.
    assert shutil.which("chromium") and shutil.which("chromedriver")
    install = ["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", AXE, "--prefix"]
    axe = cached(AXE, lambda prefix: run(*install, prefix)) / "node_modules/axe-core/axe.min.js"
    with closing(Browser(axe.read_text(), CACHE / "screenshots")) as browser:
        yield browser


@pytest.fixture(scope="module")
def secured(tmp_path_factory, browser):
    """Three nodes with access control, and three users who are not superusers."""
    acls = [
        ("tenant", "all", "--topic-prefix=a."),
        ("operator", "describe", "--cluster", "--topic-prefix=a."),
        ("auditor", "read", "--topic=__ottla_audit"),
    ]
    with DevCluster(tmp_path_factory.mktemp("secured"), "--secure", "--restart") as cluster:
        for user, *acl in acls:
            cluster.cli("user", "create", user, "--new-password-file=-", stdin=PASSWORD)
            cluster.cli("acl", "add", user, *acl)
        yield cluster
        assert browser.errors() == []
