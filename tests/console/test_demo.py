"""Visits every page with the demo's data, wide and narrow. QUIVER_SCREENSHOTS names a directory for pictures of them."""

import os
import re
import subprocess

import pytest
from harness import nodes
from playwright.sync_api import expect

SEARCH = """-- The foods that are nearest to "coffee"
SELECT id, words, gloss
FROM wordnet
WHERE category = 'noun.food'
ORDER BY embedding <-> (SELECT embedding FROM wordnet WHERE words LIKE 'coffee, %' LIMIT 1)
LIMIT 100"""


@pytest.fixture
def demo_port(tmp_path):
    """The port in the address that the demo prints."""
    command = [nodes.binary(), "demo", "--data-dir", tmp_path / "data", "--listen=127.0.0.1:0", "--http=127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as demo:
        try:
            line = next(line for line in demo.stdout if "http://" in line or "the demo stopped" in line)
            address = re.search(r"http://127.0.0.1:(\d+)/", line)
            assert address, line
            yield int(address[1])
        finally:
            demo.kill()


def check_layout(page, name):
    expect(page.locator(".loading")).to_have_count(0)
    expect(page.get_by_role("alert")).to_have_count(0)
    for width, scheme in [(375, "dark"), (1360, "light")]:
        page.set_viewport_size({"width": width, "height": 860})
        page.emulate_media(color_scheme=scheme)
        if directory := os.environ.get("QUIVER_SCREENSHOTS"):
            page.screenshot(path=f"{directory}/{name}-{width}.png", full_page=True)
        assert page.evaluate("document.documentElement.scrollWidth") <= width, name


def test_every_page(tab, demo_port):
    console = tab(demo_port)
    page = console.page
    check_layout(page, "login")
    console.click("Log in")
    expect(console.card("Rows")).to_contain_text("2,000 rows in the sample")
    expect(page.get_by_label("Distance")).to_have_value("Euclidean (indexed)")
    check_layout(page, "explore")
    console.click("noun.animal")
    page.get_by_label("Find in the sample").fill("an")
    console.card("Rows").get_by_role("button").first.click()
    expect(page.get_by_label("Nearest neighbours").get_by_role("listitem")).to_have_count(10)
    check_layout(page, "neighbours")
    for title in ["Cluster", "Tables"]:
        console.open(title)
        check_layout(page, title.lower())
    console.open_table("public.wordnet")
    page.get_by_label("Searches").fill("20")
    console.click("Measure recall")
    check_layout(page, "table")
    page.get_by_role("link", name="Browse rows").click()
    expect(console.card("Rows")).to_contain_text("Rows 1–20")
    check_layout(page, "rows")
    console.open("Search")
    page.get_by_label("Text", exact=True).fill("a hot drink")
    console.click("Search")
    expect(console.card("Results")).to_contain_text("The best 20 rows")
    check_layout(page, "search")
    console.click("Settings")
    check_layout(page, "settings")
    console.click("Cancel")
    console.run("CREATE EXTENSION pg_stat_statements")
    console.run(SEARCH)
    check_layout(page, "query")
    console.run(SEARCH, "Run and explain")
    expect(console.card("Plan")).to_contain_text("VectorTopK")
    check_layout(page, "plan")
    console.start("SELECT pg_sleep(600)")
    console.open("Statements")
    expect(console.card("Latency").locator("circle").nth(5)).to_be_attached()
    check_layout(page, "statements")
    console.click("Switch between light and dark")
    page.reload()
    expect(page.locator("html")).to_have_css("color-scheme", "dark")
