"""The page of the audit log."""

import pytest

from system.harness.wait import wait_until

from .pages import MARKUP, open_as

pytestmark = pytest.mark.console


def test_searches_the_audit_log(browser, secured):
    open_as(browser, secured, "tenant", "audit")
    browser.see("needs the permission to read the topic __ottla_audit")
    assert "No events" not in browser.text()
    secured.cli("topic", "create", *(f"a.t{n}" for n in range(60)), "--replication-factor=1")
    secured.cli.run("topic", "create", "a.t0", status=None)
    secured.cli("acl", "add", "tenant", "read", f"--group={MARKUP}")
    expected = ["onerror", "EXISTS", "a.t59"]
    wait_until(
        "events", lambda: all(it in str(secured.cli.records("__ottla_audit")) for it in expected)
    )

    open_as(browser, secured, "auditor", "")
    browser.press("Audit log")
    browser.see("50 events loaded", MARKUP)
    browser.check("audit")
    assert "AlterUserRequest" not in browser.text()
    browser.press("Load more")
    browser.see("AlterUserRequest")

    browser.choose("Outcome", "other")
    browser.press("Show events")
    browser.see("1 event loaded", "EXISTS")
    browser.choose("Outcome", "refused")
    browser.fill("User", "tenant")
    browser.fill("Contains", "OTTLA_AUDIT")
    browser.press("Show events")
    browser.see("1 event loaded", "topic `__ottla_audit`")
    browser.fill("Before", "1h")
    browser.press("Show events")
    browser.see("No events found")
