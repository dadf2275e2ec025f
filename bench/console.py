"""The console with many tables and with a long result, and what an open console costs searches.

    target/console/bin/python bench/console.py PROGRAM

`tests/console/run target` installs the browser and that environment. Searches come from pgbench. The browser runs on the
same machine, so the loss of throughput includes its drawing; the server's own share is given as CPU time.
"""

import argparse
import contextlib
import os
import pathlib
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

from harness import browser, nodes
from playwright.sync_api import expect

VECTORS, DIM = 20_000, 64
LIVE_PAGES = ["Cluster", "Statements"]
WATCH_STALLS = """() => {
    window.stalls = [];
    new PerformanceObserver((list) => stalls.push(...list.getEntries().map((it) => it.duration))).observe({type: "longtask"});
}"""


def load(cluster: nodes.Cluster, tables: int) -> None:
    with cluster.connect() as db:
        db.execute("CREATE EXTENSION IF NOT EXISTS vector")
        db.execute(f"CREATE TABLE docs (id int PRIMARY KEY, v vector({DIM}))")
        vector = f"ARRAY[{', '.join(['random()'] * DIM)}]::vector"
        db.execute(f"INSERT INTO docs SELECT n, {vector} FROM generate_series(1, {VECTORS}) n")
        db.execute("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)")
        db.execute("VACUUM docs")
        for n in range(1, tables):
            db.execute(f"CREATE TABLE t{n} (id int PRIMARY KEY, v vector(3))")


@contextlib.contextmanager
def timed(console: browser.Console, name: str) -> Iterator[None]:
    """Prints how long the block takes until the page has loaded, and the longest time for which the page ignored input."""
    started = time.perf_counter()
    yield
    console.page.locator(".loading").first.wait_for(state="detached")
    seconds = time.perf_counter() - started
    assert console.page.get_by_role("alert").all_inner_texts() == []
    stall = console.page.evaluate("Math.max(0, ...stalls.splice(0))")
    print(f"| {name} | {seconds:.2f} | {round(stall) or '< 50'} |", flush=True)


def responsiveness(console: browser.Console, tables: int, rows: int) -> None:
    page = console.page
    page.evaluate(WATCH_STALLS)
    print(f"| with {tables:,} tables | seconds | longest stall of the page, ms |\n|---|---|---|")
    for title in ["Explore", *LIVE_PAGES, "Tables"]:
        with timed(console, f"open {title}"):
            console.open(title)
    with timed(console, "find a table"):
        page.get_by_label("Find").fill("docs")
        expect(page.locator("tbody tr")).to_have_count(1)
    with timed(console, "open a table"):
        console.open_table("public.docs")
    with timed(console, f"first of {rows:,} rows"):
        console.start(f"SELECT n, md5(n::text), n * 0.5::float8 FROM generate_series(1, {rows}) n")
        page.get_by_role("cell").first.wait_for()
    with timed(console, "all other rows"):
        page.get_by_text(f"{rows:,} rows", exact=True).wait_for()
    with timed(console, "scroll to the last row"):
        page.get_by_role("group", name="Rows").press("End")
        page.get_by_role("rowheader", name=f"{rows:,}").wait_for()
    console.run("SELECT 1")


def searches_per_second(cluster: nodes.Cluster, seconds: int) -> float:
    search = f"SELECT id FROM docs ORDER BY v <-> '{[0.5] * DIM}' LIMIT 10"
    command = ["pgbench", "-n", "-M", "prepared", "-f", "-", "-T", str(seconds), cluster.conninfo()]
    report = subprocess.run(command, input=search, check=True, capture_output=True, text=True).stdout
    return float(re.findall(r"tps = ([\d.]+)", report)[0])


def server_cpu_share(cluster: nodes.Cluster, seconds: int) -> float:
    """The share of one CPU that the server uses during the next seconds."""
    process = cluster.node(1).process
    assert process

    def ticks() -> int:
        return sum(map(int, pathlib.Path(f"/proc/{process.pid}/stat").read_text().split()[13:15]))

    before = ticks()
    time.sleep(seconds)
    return (ticks() - before) / os.sysconf("SC_CLK_TCK") / seconds


def slowdown(console: browser.Console, cluster: nodes.Cluster, rounds: int, seconds: int) -> None:
    # The Query page sends nothing by itself, so it is the baseline. The pages take turns, which cancels any drift.
    rates: dict[str, list[float]] = {title: [] for title in ["Query", *LIVE_PAGES]}
    for _ in range(rounds):
        for title, measured in rates.items():
            console.open(title)
            expect(console.page.locator(".loading")).to_have_count(0)
            measured.append(searches_per_second(cluster, seconds))
    print(
        "\n| open page | searches/s, median | range | change | CPU of the server without searches |\n|---|---|---|---|---|"
    )
    for title, measured in rates.items():
        console.open(title)
        expect(console.page.locator(".loading")).to_have_count(0)
        median, cpu = statistics.median(measured), server_cpu_share(cluster, 3 * seconds)
        change = median / statistics.median(rates["Query"]) - 1
        print(f"| {title} | {median:.0f} | {min(measured):.0f} to {max(measured):.0f} | {change:+.1%} | {cpu:.1%} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--tables", type=int, default=10_000)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=6, help="the length of each run of searches")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        nodes.cluster(options.program, folder, 1) as cluster,
        browser.chromium() as chromium,
    ):
        load(cluster, options.tables)
        console = browser.Console(chromium, cluster.node(1).http)
        console.log_in()
        responsiveness(console, options.tables, options.rows)
        slowdown(console, cluster, options.rounds, options.seconds)


if __name__ == "__main__":
    main()
