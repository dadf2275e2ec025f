"""Drives the console in headless Chromium, for its tests and its benchmark."""

import contextlib
import os
import pathlib
import re
import shutil
from collections.abc import Iterator

from playwright.sync_api import Browser, Locator, Page, Route, expect, sync_playwright

ASSETS = pathlib.Path(__file__).resolve().parents[2] / "src/quiver/console"
PATIENCE_MS = 120_000


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    """The browser that QUIVER_CHROMIUM names, or the `chromium` on the PATH."""
    program = os.environ.get("QUIVER_CHROMIUM") or shutil.which("chromium")
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=["--disable-gpu", "--disable-quic"])


def serve_from_disk(route: Route) -> None:
    route.fulfill(path=ASSETS / route.request.url.partition("/console/")[2])


class Console:
    """A browser tab with the console of the node that has this HTTP port."""

    def __init__(self, browser: Browser, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}/"
        self.page: Page = browser.new_page(viewport={"width": 1360, "height": 860})
        self.page.set_default_timeout(PATIENCE_MS)
        if os.environ.get("QUIVER_CONSOLE_FROM_DISK"):
            self.page.route(re.compile(r"/console/.*\.(js|css)$"), serve_from_disk)
        self.page.goto(self.url)

    def submit_login(self, user: str, password: str = "", database: str = "quiver") -> None:
        for label, value in [("Role", user), ("Password", password), ("Database", database)]:
            self.page.get_by_label(label).fill(value)
        self.click("Log in")

    def log_in(self, user: str = "quiver", password: str = "", database: str = "quiver") -> None:
        self.submit_login(user, password, database)
        self.page.locator("nav [aria-current]").wait_for()

    def open(self, title: str) -> None:
        self.page.get_by_role("navigation").get_by_role("link", name=title).click()
        self.page.get_by_role("heading", name=title, exact=True).wait_for()

    def open_table(self, name: str) -> None:
        self.open("Tables")
        self.page.get_by_role("link", name=name, exact=True).click()
        self.card("Columns").wait_for()

    def click(self, name: str) -> None:
        self.page.get_by_role("button", name=name, exact=True).click()

    def card(self, title: str) -> Locator:
        return self.page.get_by_role("region", name=title, exact=True)

    def start(self, sql: str, button: str = "Run") -> None:
        """Starts a statement in the editor."""
        self.open("Query")
        self.page.get_by_label("SQL").fill(sql)
        self.click(button)

    def run(self, sql: str, button: str = "Run") -> None:
        """Runs a statement in the editor, and waits for its end."""
        self.start(sql, button)
        expect(self.page.get_by_role("button", name="Run", exact=True)).to_be_enabled()
