"""The Tables and Explore pages, and the recall curve."""

import math

import pytest
from playwright.sync_api import expect


def test_an_empty_database(console):
    for title, text in [("Tables", "There are no tables yet"), ("Explore", "There is no vector column")]:
        console.open(title)
        expect(console.page.get_by_text(text)).to_be_visible()
    console.page.goto(f"{console.url}#/tables/99999")
    expect(console.page.get_by_text("This table does not exist")).to_be_visible()


def test_partitions_and_segments(console, db):
    page = console.page
    db.execute("CREATE TABLE events (day int) PARTITION BY LIST (day)")
    db.execute(";".join(f"CREATE TABLE day_{n:02} PARTITION OF events FOR VALUES IN ({n})" for n in range(55)))
    db.execute("INSERT INTO events SELECT 53 + n % 2 FROM generate_series(1, 1200) n")
    db.execute("VACUUM day_54")
    db.execute("INSERT INTO events VALUES (54)")
    console.open("Tables")
    expect(page.get_by_role("cell")).to_contain_text(["55 partitions", "1,201"])
    page.get_by_label("Find").fill("DAY_5")
    expect(page.locator("tbody tr")).to_have_count(5)
    page.get_by_label("Sort by").select_option("Rows")
    expect(page.get_by_role("cell").first).to_have_text("public.day_54")
    page.get_by_label("Find").clear()
    console.open_table("public.events")
    console.click("Next")
    page.get_by_role("link", name="day_54").click()
    expect(console.card("Segments").get_by_role("cell")).to_contain_text(["growing", "1", "sealed", "600"])


def test_the_recall_curve(console, db):
    db.execute("CREATE TABLE t AS SELECT n, ARRAY[sin(n), cos(n * n)]::vector(2) AS v FROM generate_series(1, 200) n")
    db.execute("CREATE INDEX ON t USING hnsw (v vector_l2_ops)")
    console.open_table("public.t")
    console.page.get_by_label("Searches").fill("3")
    console.page.get_by_label("Filter").fill("missing > 1")
    console.click("Measure recall")
    expect(console.page.get_by_role("alert")).to_contain_text("42703")
    console.page.get_by_label("Filter").fill("n > 100")
    console.click("Measure recall")
    expect(console.page.get_by_label("Recall curve").locator("circle")).to_have_count(6)
    expect(console.card("Recall").get_by_role("row").last).to_contain_text("100%")


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        ("vector(3)", ["[1,0,0]", "[0,0,1]", "[1,1,0]"]),
        ("halfvec(3)", ["[1,0,0]", "[0,0,1]", "[1,1,0]"]),
        ("sparsevec(90000)", ["{1:1}/90000", "{80000:1}/90000", "{1:1,2:1}/90000"]),
        ("bit(3)", ["100", "011", "110"]),
    ],
)
def test_neighbours(console, db, kind, values):
    db.execute(f"CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), name text, v {kind})")
    console.open("Explore")
    expect(console.page.get_by_text("There are no vectors to show")).to_be_visible()
    db.execute("INSERT INTO t (name, v) VALUES ('start', %s), ('far', %s), ('near', %s), ('none', NULL)", values)
    console.click("Resample")
    console.card("Rows").get_by_role("button", name="start").click()
    expect(console.page.get_by_label("Nearest neighbours").locator("span")).to_have_text(["near", "far"])


def test_a_click_on_the_map_selects_the_row(console, db):
    db.execute("CREATE TABLE t AS SELECT 'only' AS name, '[0,0]'::vector(2) AS v")
    console.open("Explore")
    # A single point lies in the centre.
    console.page.locator("canvas").click()
    expect(console.page.get_by_role("heading", name="only")).to_be_visible()


def test_the_map_keeps_clusters_apart(console):
    clusters = 6
    vectors = [
        str([10 * (d == 90 * (n % clusters)) + math.sin(n * n + n * d * d) / 9 for d in range(500)]) for n in range(180)
    ]
    positions = console.page.evaluate(
        """async (vectors) => {
            const { project } = await import("/console/projection.js");
            return (await project(new AbortController().signal, vectors, false)).positions;
        }""",
        vectors,
    )
    nearest = [min((math.dist(a, b), j) for j, b in enumerate(positions) if j != i)[1] for i, a in enumerate(positions)]
    assert sum((i - j) % clusters == 0 for i, j in enumerate(nearest)) >= 170
