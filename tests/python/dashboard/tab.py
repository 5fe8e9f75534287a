"""A tab of the browser that shows a cluster's dashboard."""

import os
from pathlib import Path
from urllib.parse import urlsplit

from backend import DEADLINE_SECONDS, Backend
from playwright.sync_api import BrowserContext, ConsoleMessage, Locator, expect

expect.set_options(timeout=DEADLINE_SECONDS * 1000)


class Tab:
    def __init__(self, browser: BrowserContext, cluster: Backend) -> None:
        self.cluster = cluster
        self.page = browser.new_page()
        self.main = self.page.get_by_role("main")
        self.dialog = self.page.get_by_role("dialog")
        self.troubles = self.page.locator("#troubles")
        self.findings = self.page.get_by_role("region", name="Findings")
        self.outcome = self.page.get_by_role("status")
        # The browser logs each failed request. A test names those that it causes; any other error fails it.
        self.expected: list[str] = []
        self.errors: list[str] = []
        self.asked: list[str] = []
        self.page.on("console", self._logged)
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("request", lambda request: self.asked.append(urlsplit(request.url).path))

    def _logged(self, message: ConsoleMessage) -> None:
        expected = message.text.startswith("Failed to load resource") and any(text in message.text for text in self.expected)
        if message.type == "error" and not expected:
            self.errors.append(f"{message.text} ({message.location['url']})")

    def go(self, route: str, node: int = 1) -> None:
        self.page.goto(f"{self.cluster.url(node)}/#/{route}")

    def shows(self, *texts: str) -> None:
        for text in texts:
            expect(self.main).to_contain_text(text)

    def rows(self, table: str, text: str | None = None) -> Locator:
        return self.page.locator(f'section[aria-label="{table}"] tbody tr', has_text=text)

    def click(self, label: str, within: Locator | None = None) -> None:
        (within or self.page).get_by_role("button", name=label, exact=True).click()

    def press(self, *keys: str) -> None:
        for key in keys:
            self.page.keyboard.press(key)

    def search(self, text: str) -> None:
        self.page.get_by_role("searchbox", name="Search").fill(text)

    def act(self, within: Locator, label: str, path: str) -> None:
        """Declines an action, and then confirms it. Only the latter may call the path."""
        before = self.asked.count(path)
        self.click(label, within)
        self.click("No")
        self.click(label, within)
        assert self.asked.count(path) == before, f"{path} was called without a yes"
        self.click(f"Yes, {label.lower()}")
        expect(self.dialog).to_be_hidden()
        assert self.asked.count(path) == before + 1, self.asked

    def choose(self, within: Locator, label: str, option: str) -> None:
        """Confirms an action with one of its options."""
        self.click(label, within)
        self.dialog.get_by_role("combobox").select_option(option)
        self.shot(f"question-{label}")
        self.click(f"Yes, {label.lower()}")
        expect(self.dialog).to_be_hidden()

    def fits(self, name: str) -> None:
        """Takes a screenshot in each look, and asserts that neither the page nor a table has to be scrolled sideways."""
        too_wide = "[...document.querySelectorAll('html, .rows')].filter(box => box.scrollWidth > box.clientWidth).length"
        for look, width in [("narrow", 375), ("half", 960), ("dark", 1400), ("light", 1280)]:
            self.page.emulate_media(color_scheme="dark" if look == "dark" else "light")
            self.page.set_viewport_size({"width": width, "height": 800})
            self.shot(f"{look}-{name}")
            assert self.page.evaluate(too_wide) == 0, f"{name} is wider than {width} pixels"

    def set_hidden(self, hidden: bool) -> None:
        """A browser without windows hides no tab, so the page is only told so."""
        script = """value => {
            Object.defineProperty(document, "hidden", {value, configurable: true});
            document.dispatchEvent(new Event("visibilitychange"));
        }"""
        self.page.evaluate(script, hidden)

    def shot(self, name: str) -> None:
        if directory := os.environ.get("DASHBOARD_SHOTS"):
            self.page.screenshot(path=Path(directory) / f"{name}.png", full_page=True)
