import shutil
from contextlib import closing

import pytest

from system.harness.process import run
from system.harness.tools import CACHE, cached

from .browser import Browser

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
