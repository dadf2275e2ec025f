"""The row browser, the Search page, session settings, and the backlog of subscriptions and embeddings."""

import pytest
from clients import model_mocks
from harness import nodes
from playwright.sync_api import expect

QUOTES = "<b>it's</b> \\ $1 \"; --"


@pytest.fixture
def provider():
    with model_mocks.provider() as started:
        yield started


@pytest.fixture
def cluster(tmp_path, provider):
    options = ["--models-from", f"{provider.url}/v1"]
    with nodes.cluster(nodes.binary(), tmp_path, 1, options=options) as started:
        yield started


def create_model(db, provider, name):
    options = f"provider = 'openai', model = 'mock', endpoint = '{provider.url}/v1', api_key = '{model_mocks.KEY}'"
    db.execute(f"CREATE MODEL {name} ({options})")


def column(card, number):
    """The cells of a grid's column. The first is 1."""
    return card.locator(f"td:nth-of-type({number})")


def browse(console, table):
    console.open_table(table)
    console.page.get_by_role("link", name="Browse rows").click()
    return console.card("Rows")


def search(console, text, condition=""):
    console.page.get_by_label("Text", exact=True).fill(text)
    console.page.get_by_label("Filter").fill(condition)
    console.click("Search")
    return console.card("Results")


def change_setting(console, name, value):
    console.page.get_by_role("button", name="Settings").click()
    console.page.get_by_label("Name").fill(name)
    console.page.get_by_label("Value").fill(value)
    console.click("Apply")


def test_rows_are_paged_by_key(console, db):
    db.execute("CREATE TABLE t (c1 int, c0 text, note text, PRIMARY KEY (c0, c1) INCLUDE (note))")
    db.execute("INSERT INTO t SELECT n, %s::text || n / 15 FROM generate_series(1, 45) n", [QUOTES])
    rows = browse(console, "public.t")
    expect(column(rows, 1)).to_have_text([str(n) for n in range(1, 21)])
    expect(rows.get_by_role("cell").nth(1)).to_have_text(f"{QUOTES}0")
    # An offset would now skip five rows.
    db.execute("DELETE FROM t WHERE c1 <= 5")
    console.click("Next")
    expect(column(rows, 1)).to_have_text([str(n) for n in range(21, 41)])
    console.click("Next")
    expect(rows).to_contain_text("Rows 41–45 in the order of c0, c1")
    expect(rows.get_by_role("button", name="Next")).to_be_disabled()
    console.click("Previous")
    expect(column(rows, 1).first).to_have_text("21")

    console.page.get_by_label("Filter").fill("c1 = 6 OR c1 > 24 -- a comment")
    console.click("Show rows")
    expect(column(rows, 1).first).to_have_text("6")
    console.click("Next")
    expect(column(rows, 1)).to_have_text(["44", "45"])
    console.page.get_by_label("Filter").fill("true); DELETE FROM t; SELECT (1")
    console.click("Show rows")
    expect(rows.get_by_role("alert")).to_contain_text("42601")


def test_rows_without_a_readable_key(cluster, db, tab):
    db.execute("""
        CREATE ROLE ann LOGIN;
        CREATE TABLE t (id int PRIMARY KEY, body text);
        INSERT INTO t SELECT n, repeat('x', 30000) FROM generate_series(1, 25) n;
        GRANT SELECT (body) ON t TO ann""")
    console = tab(cluster.node(1).http)
    console.log_in("ann")
    rows = browse(console, "public.t")
    expect(rows.get_by_role("columnheader")).to_have_text(["#", "body"])
    console.click("Next")
    expect(rows).to_contain_text("Rows 21–25 of at most 1,000")
    rows.get_by_title("Show the whole value").first.click()
    expect(console.page.get_by_role("dialog").locator("pre")).to_have_text("x" * 20000 + "…")


def test_a_search_by_words(console, db):
    console.open("Search")
    expect(console.page.get_by_text("There is no column that your role may search")).to_be_visible()
    db.execute("""
        CREATE TABLE docs (id int, v vector(4), body text);
        CREATE INDEX ON docs USING bm25 (body) WITH (text_config = 'english');
        INSERT INTO docs (id, body) VALUES (1, 'boots for rain'), (2, 'warm boots'), (3, 'a hat'), (4, NULL)""")
    console.open_table("public.docs")
    console.page.get_by_role("link", name="Search rows").click()
    expect(column(search(console, f"warm boots {QUOTES}"), 2)).to_have_text(["2", "1"])
    expect(column(search(console, "warm boots", "id <> 2"), 2)).to_have_text(["1"])
    console.page.get_by_label("Column").select_option("public.docs · v (meaning)")
    expect(console.card("Results")).to_contain_text("This database has no model")


@pytest.mark.parametrize("kind", ["vector", "halfvec"])
def test_a_search_by_meaning(console, db, provider, kind):
    for name in ["another", '"it\'s"']:
        create_model(db, provider, name)
    db.execute(f"CREATE TABLE docs (id int, body text, v {kind}(4) GENERATED ALWAYS AS (embed('it''s', body)) STORED)")
    db.execute(f"CREATE INDEX ON docs USING hnsw (v {kind}_l2_ops)")
    db.execute("INSERT INTO docs VALUES (1, 'boots'), (2, %s), (3, NULL)", [QUOTES])
    # The console must not call a function that another role could have created.
    db.execute("CREATE FUNCTION embed_query(text, text) RETURNS vector LANGUAGE sql AS 'SELECT NULL::vector'")
    provider.taken()
    console.open("Search")
    expect(console.page.get_by_label("Model")).to_have_value("it's")
    results = search(console, QUOTES)
    expect(results.get_by_role("columnheader")).to_have_text(["#", "Euclidean distance", "id", "body"])
    expect(column(results, 3)).to_have_text([QUOTES, "boots"])
    expect(column(results, 1).first).to_have_text("0.000")
    assert provider.taken() == [[QUOTES]]
    expect(column(search(console, QUOTES, "id <> 2"), 3)).to_have_text(["boots"])


def test_a_policy_that_reads_a_setting(cluster, db, tab):
    db.execute("""
        CREATE ROLE ann LOGIN;
        CREATE TABLE docs (id int PRIMARY KEY, tenant text, v vector(2));
        INSERT INTO docs SELECT n, CASE WHEN n <= 3 THEN 'o''neil' ELSE 'other' END, ARRAY[n, 1]::vector
            FROM generate_series(1, 10) n;
        ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
        CREATE POLICY own ON docs USING (tenant = current_setting('app.tenant'));
        GRANT SELECT ON docs TO ann""")
    console = tab(cluster.node(1).http)
    page = console.page
    console.log_in("ann")
    console.open("Explore")
    expect(page.get_by_role("alert")).to_contain_text("app.tenant")
    expect(page.get_by_role("alert")).to_contain_text("under Settings")
    change_setting(console, "app.tenant", "other")
    expect(console.card("Rows")).to_contain_text("7 rows in the sample")
    change_setting(console, "app.tenant", "o'neil")

    def shows_the_tenant():
        expect(console.card("Rows")).to_contain_text("3 rows in the sample")
        console.click("Resample")
        expect(console.card("Rows")).to_contain_text("3 rows in the sample")

    expect(page.get_by_role("dialog")).to_have_count(0)
    shows_the_tenant()
    db.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ann'")
    shows_the_tenant()
    # Here the server would open a new session without reporting the end of the old one.
    with page.expect_response("**/disconnect"):
        page.evaluate("dispatchEvent(new Event('pagehide'))")
    shows_the_tenant()
    page.reload()
    shows_the_tenant()
    # A copy of the tab must not share the session, because it could choose another tenant.
    with page.expect_popup() as copy:
        page.evaluate("open(location.href)")
    expect(copy.value.get_by_label("Password")).to_be_visible()
    copy.value.close()
    shows_the_tenant()

    change_setting(console, "hnsw.ef_search", "many")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("22023")
    console.click("Cancel")
    shows_the_tenant()
    page.get_by_role("button", name="Settings").click()
    console.click("Remove")
    console.click("Apply")
    expect(page.get_by_text("There are no vectors to show")).to_be_visible()


def test_a_superuser_sees_the_rows_as_another_role(console, db):
    db.execute("""
        CREATE ROLE ann;
        CREATE SCHEMA closed;
        CREATE DOMAIN closed.number AS int;
        CREATE TABLE t (id closed.number PRIMARY KEY);
        INSERT INTO t SELECT generate_series(1, 30);
        ALTER TABLE t ENABLE ROW LEVEL SECURITY;
        CREATE POLICY own ON t USING (id > 8);
        GRANT SELECT ON t TO ann""")
    rows = browse(console, "public.t")
    expect(column(rows, 1).first).to_have_text("1")
    change_setting(console, "role", "ann")
    expect(column(rows, 1).first).to_have_text("9")
    # The role may not name the type of the key.
    console.click("Next")
    expect(column(rows, 1)).to_have_text(["29", "30"])


def test_the_backlog_is_shown_while_there_is_one(console, cluster, db, provider):
    expect(console.card("Nodes")).to_be_visible()
    for title in ["Subscriptions", "Embeddings"]:
        expect(console.card(title)).to_have_count(0)
    create_model(db, provider, "m")
    generated = "GENERATED ALWAYS AS (embed_async('m', body)) STORED"
    db.execute(f"CREATE TABLE docs (id int PRIMARY KEY, body text, v vector(4) {generated})")
    with provider.stalled():
        db.execute("INSERT INTO docs VALUES (1, 'boots'), (77, %s)", [model_mocks.REFUSED])
        expect(console.card("Embeddings").get_by_role("cell")).to_contain_text(["public.docs · v", "m", "2", "0"])
    failures = console.card("Rows that could not be embedded")
    expect(failures.get_by_role("cell")).to_contain_text(["public.docs · v", "77", "maximum context length"])
    db.execute("UPDATE docs SET body = 'short' WHERE id = 77")
    expect(console.card("Embeddings")).to_have_count(0)

    # The publisher is this server itself, which has no such database.
    publisher = f"host=127.0.0.1 port={db.info.port} user=quiver dbname=missing"
    db.execute(f"CREATE SUBSCRIPTION shop CONNECTION '{publisher}' PUBLICATION products WITH (connect = false)")
    expect(console.card("Subscriptions")).to_contain_text("disabled")
    db.execute("ALTER SUBSCRIPTION shop ENABLE")
    expect(console.card("Subscriptions")).to_contain_text("failing")
    expect(column(console.card("Subscriptions"), 5)).not_to_have_text("–")
