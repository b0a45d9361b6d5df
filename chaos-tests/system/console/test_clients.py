"""The list of clients."""

import pytest

from .pages import MARKUP, open_as

pytestmark = pytest.mark.console


def test_shows_a_rejection_with_its_remedy(browser, secured):
    secured.cli.run("topic", "create", "a b", "--client-id", MARKUP, status=None)
    open_as(browser, secured, "operator", "cluster")
    browser.press("Clients")
    for text in [MARKUP, "INVALID_TOPIC_NAME", "Correct the value in the client."]:
        browser.see(text)
    browser.check("clients")
