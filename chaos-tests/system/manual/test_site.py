"""The site works in a browser, without any other host."""

import sys
from contextlib import closing

import pytest

from system.console.browser import Browser
from system.harness.ports import is_listening, reserve_ports
from system.harness.process import Process, run
from system.harness.tools import BUILD_TIMEOUT, CACHE, ROOT, TARGET

pytestmark = pytest.mark.manual


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    run(ROOT / "docs/site/build", timeout=BUILD_TIMEOUT)
    [port] = reserve_ports(1)
    command = [sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", TARGET / "site", port]
    with Process(command, tmp_path_factory.mktemp("site") / "log") as server:
        server.wait_ready(lambda: is_listening(port))
        yield f"http://127.0.0.1:{port}/"


@pytest.fixture(scope="module")
def browser():
    with closing(Browser("", CACHE / "screenshots")) as browser:
        yield browser


def test_diagrams_are_drawn(site, browser):
    count = (ROOT / "docs/start/concepts.md").read_text().count("```mermaid")
    browser.driver.get(f"{site}start/concepts.html")
    drawn = "return [...document.querySelectorAll('div.mermaid')].filter(it => it.offsetHeight)"
    browser.until("the diagrams", lambda: len(browser.driver.execute_script(drawn)) == count > 0)
    browser.picture("site-concepts")
    loaded = "return performance.getEntriesByType('resource').map(it => it.name)"
    assert [it for it in browser.driver.execute_script(loaded) if not it.startswith(site)] == []


def test_search_finds_a_command(site, browser):
    browser.driver.get(site)
    roots = "[...document.querySelectorAll('*')].flatMap(it => it.shadowRoot ?? [])"

    def find(selector):
        script = f"return {roots}.flatMap(it => it.querySelector(arguments[0]) ?? [])"
        return browser.until(selector, lambda: browser.driver.execute_script(script, selector))[0]

    field = find("input")
    browser.press("Search")
    browser.until("the dialog", field.is_displayed)
    field.send_keys("mirror pause")
    assert "cli.html" in find("a[href$='#ottla-mirror-pause']").get_attribute("href")
    browser.picture("site-search")


@pytest.mark.parametrize(
    ("language", "name"),
    [("Python", "create_topic"), ("TypeScript", "NotFoundError"), ("Rust", "ProducerOptions")],
)
def test_each_client_has_a_reference(site, browser, language, name):
    browser.driver.get(f"{site}reference/clients.html")
    browser.find(f"//article//a[text()='{language}']", "the link").click()
    text = "return document.body.innerText"
    browser.until(name, lambda: name in browser.driver.execute_script(text))
    browser.picture(f"site-{language}")
