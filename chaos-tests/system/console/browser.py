"""A browser, used as a person does: by what is written on the page."""

from __future__ import annotations

import pathlib
import shutil
import tempfile
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

import pytest
from selenium import webdriver
from selenium.common.exceptions import (
    WebDriverException,
)
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.remote.webelement import WebElement

from system.harness.wait import wait_until

T = TypeVar("T")

# A state is waited for so long, in seconds: many times what it takes on a slow machine.
PATIENCE = 30

# Without these a browser looks for its maker's servers.
QUIET = [
    "--headless=new",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]

WIDE, NARROW = (1280, 900), (390, 844)


def quoted(text: str) -> str:
    """A text within XPath, which has no escapes."""
    parts = ", '\"', ".join(f'"{part}"' for part in text.split('"'))
    return f'concat("", {parts})'


class Browser:
    def __init__(self, axe: str, pictures: pathlib.Path) -> None:
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium") or ""
        # A cluster for trying things out has certificates of its own.
        options.accept_insecure_certs = True
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        # Chromium does not start as root with its sandbox.
        as_root = ["--no-sandbox"] if pathlib.Path.home() == pathlib.Path("/root") else []
        for flag in [*QUIET, *as_root]:
            options.add_argument(flag)
        service = webdriver.ChromeService(shutil.which("chromedriver") or "")
        self.driver = webdriver.Chrome(options=options, service=service)
        self.axe, self.pictures = axe, pictures
        pictures.mkdir(parents=True, exist_ok=True)
        self.size(WIDE)

    def size(self, size: tuple[int, int]) -> None:
        width, height = size
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1}
        metrics["mobile"] = size == NARROW
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def scheme(self, scheme: str) -> None:
        feature = {"name": "prefers-color-scheme", "value": scheme}
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [feature]})

    def time_zone(self, zone: str) -> None:
        """An empty name restores the system's zone."""
        self.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": zone})

    def download(self, button: str, name: str) -> bytes:
        with tempfile.TemporaryDirectory() as folder:
            behavior = {"behavior": "allow", "downloadPath": folder}
            self.driver.execute_cdp_cmd("Browser.setDownloadBehavior", behavior)
            self.press(button)
            file = pathlib.Path(folder, name)
            return self.until(name, lambda: file.exists() and file.read_bytes())

    def rpc(self, method: str, request: dict, leads: str) -> dict:
        """Calls the cluster through the page's own client."""
        script = """
            const [method, request, leads, done] = arguments;
            import(new URL("call.js", location)).then(({ call }) => call(method, request, { leads }))
                .then(done, (error) => done({ error: error.message }));
        """
        response = self.driver.execute_async_script(script, method, request, leads)
        assert "error" not in response, response
        return response

    def requested_methods(self) -> list[str]:
        """The RPCs that the page has completed since it was opened."""
        script = "return performance.getEntriesByType('resource').map((one) => one.name)"
        urls = self.driver.execute_script(script)
        return [url.rsplit("/", 1)[1] for url in urls if "/ottla.v1." in url]

    def column(self, number: int) -> list[str]:
        return [cell.text for cell in self.driver.find_elements(By.XPATH, f"//tr/td[{number}]")]

    def open(self, address: str) -> None:
        # A change behind the # alone loads nothing anew.
        self.driver.get("about:blank")
        self.driver.get(address)

    def until(self, what: str, look: Callable[[], T], patience: float = PATIENCE) -> T:
        """Ignores errors of elements that the page replaces meanwhile."""

        def attempt() -> T | None:
            with suppress(WebDriverException):
                return look()

        try:
            return wait_until(what, attempt, timeout=patience, interval=0.05)
        except TimeoutError as error:
            self.picture("failed")
            error.add_note(f"The page shows:\n{self.text()}")
            raise

    def text(self) -> str:
        return self.driver.find_element(By.TAG_NAME, "body").text

    def see(self, *texts: str) -> None:
        self.until(f"to see {texts}", lambda: all(text in self.text() for text in texts))

    def see_no_more(self, text: str) -> None:
        self.until(f"to see no {text!r}", lambda: text not in self.text())

    def find(self, path: str, what: str) -> WebElement:
        def shown() -> WebElement | None:
            all = self.driver.find_elements(By.XPATH, path)
            return next((one for one in all if one.is_displayed()), None)

        return self.until(what, shown)

    def press(self, text: str, within: str = "") -> None:
        """A button, a link, or what opens a part of the page."""
        name = f"(normalize-space()={quoted(text)} or @aria-label={quoted(text)})"
        path = f"{within}//*[(self::a or self::button or self::summary) and {name}]"

        def click() -> bool:
            self.find(path, f"to find {text!r}").click()
            return True

        self.until(f"to press {text!r}", click)

    def field(self, label: str) -> WebElement:
        path = f"//*[@id=//label[normalize-space()={quoted(label)}]/@for]"
        inside = f"//label[normalize-space()={quoted(label)}]//input"
        return self.find(f"{path} | {inside}", f"a field {label!r}")

    def fill(self, label: str, value: str) -> None:
        field = self.field(label)
        field.clear()
        field.send_keys(value)

    def choose(self, label: str, option: str) -> None:
        path = f"./option[normalize-space()={quoted(option)}]"
        self.field(label).find_element(By.XPATH, path).click()

    def keys(self, *keys: str) -> None:
        self.driver.switch_to.active_element.send_keys(*keys)

    def tab_to(self, text: str) -> None:
        """Goes there without a mouse."""
        for _ in range(100):
            self.keys(Keys.TAB)
            active = self.driver.switch_to.active_element
            name = active.accessible_name
            if name == text:
                return
        pytest.fail(f"nothing named {text!r} is reached with the tabulator")

    def row(self, first: str) -> str:
        """The row of a table that begins so."""
        path = f"//tr[td[normalize-space()={quoted(first)}]]"
        return self.find(path, f"a row {first!r}").text

    def picture(self, name: str) -> None:
        self.driver.save_screenshot(str(self.pictures / f"{name}.png"))

    def check(self, name: str) -> None:
        """Whether the page as it is now can be used by everybody: light and dark, wide and narrow,
        and at 200 %."""
        for scheme in ["light", "dark"]:
            self.scheme(scheme)
            for title, size in [("wide", WIDE), ("narrow", NARROW)]:
                self.size(size)
                self.picture(f"{name}-{scheme}-{title}")
            self.size(WIDE)
            self.driver.execute_script(self.axe)
            run = "axe.run().then(found => arguments[0](found.violations))"
            problems = self.driver.execute_async_script(run)
            told = [(one["id"], [node["html"] for node in one["nodes"]]) for one in problems]
            assert not problems, f"{name}, {scheme}: {told}"
        self.scheme("light")
        for size in [NARROW, (WIDE[0] // 2, WIDE[1] // 2)]:
            self.size(size)
            over = "return document.documentElement.scrollWidth - innerWidth"
            assert self.driver.execute_script(over) <= 0, f"{name} does not fit {size}"
        self.size(WIDE)

    def errors(self) -> list[str]:
        """What the browser has complained of since it was asked last."""
        return [entry["message"] for entry in self.driver.get_log("browser")]

    def close(self) -> None:
        self.driver.quit()
