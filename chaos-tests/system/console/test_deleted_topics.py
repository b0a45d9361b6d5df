"""Restoring deleted topics."""

import pytest

from .pages import MARKUP, at, open_as, produce_json

pytestmark = pytest.mark.console


def test_restores_two_topics_of_the_same_name(browser, secured):
    for topic, value in [("a.orders", "older"), ("a.orders", "newer"), ("foreign", "secret")]:
        produce_json(secured, topic, [{"value": value}])
        secured.cli("topic", "delete", topic)
    open_as(browser, secured, "operator", "deleted-topics")
    browser.press("Restore a.orders")
    browser.press("Restore topic")
    browser.see("ACCESS_DENIED")

    open_as(browser, secured, "tenant", "topics")
    browser.press("Deleted topics")
    browser.until("its own topics", lambda: browser.column(1) == ["a.orders"] * 2)
    browser.press("Restore a.orders", within="//tbody/tr[2]")
    browser.check("deleted-topics")
    browser.fill("Restore as", MARKUP)
    browser.press("Restore topic")
    browser.see(MARKUP)
    browser.fill("Restore as", "a.older")
    browser.press("Restore topic")
    browser.see("Restored topic a.older")
    assert secured.cli("consume", "a.older", "--until=end") == "older\n"

    with secured.frozen(3):
        browser.open(at(secured, "deleted-topics"))
        browser.press("Restore a.orders")
        browser.press("Restore topic")
        browser.see("Restored topic a.orders")
    assert secured.cli("consume", "a.orders", "--until=end") == "newer\n"
    browser.open(at(secured, "deleted-topics"))
    browser.see("No topics that can be restored")
