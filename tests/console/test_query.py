"""The Query and Statements pages: results, errors, plans, transactions and cancelling."""

from playwright.sync_api import expect


def test_results_notices_and_errors(console):
    page = console.page
    console.run("DROP TABLE IF EXISTS t; SELECT 9007199254740993 AS a, NULL AS a, 'x\"y' AS b")
    expect(page.get_by_text('NOTICE: table "t" does not exist')).to_be_visible()
    expect(console.card("Result").get_by_role("cell")).to_have_text(["9007199254740993", "NULL", 'x"y'])
    with page.expect_download() as download:
        console.click("Download CSV")
    assert download.value.path().read_text() == '"a","a","b"\n"9007199254740993",,"x""y"\n'
    console.run("SELECT '😀',\n  missing")
    expect(page.get_by_role("alert")).to_contain_text("42703")
    expect(page.locator("mark")).to_have_text("missing")
    page.get_by_label("SQL").fill("SELECT 1;\nSELECT 2")
    page.keyboard.press("Shift+Home")
    page.keyboard.press("Control+Enter")
    expect(page.get_by_role("cell")).to_have_text(["2"])
    page.get_by_label("History").select_option(index=2)
    expect(page.get_by_label("SQL")).to_have_value("SELECT '😀',\n  missing")


def test_explain_runs_nothing(console, db):
    db.execute("CREATE TABLE t AS SELECT generate_series(1, 7) AS a")
    console.run("SELECT a FROM t ORDER BY a DESC", "Run and explain")
    expect(console.card("Plan").locator("li li").last).to_contain_text("7 rows")
    console.run("DELETE FROM t", "Explain")
    expect(console.card("Plan")).to_be_visible()
    console.run("SELECT 1; DELETE FROM t", "Explain")
    expect(console.page.get_by_role("alert")).to_contain_text("42601")
    assert db.execute("SELECT count(*) FROM t").fetchone() == (7,)


def test_a_million_rows(console):
    console.run("SELECT generate_series(1, 1000000)")
    result = console.card("Result")
    expect(result).to_contain_text("1,000,000 rows")
    result.get_by_role("group").press("End")
    expect(result.get_by_role("cell").last).to_have_text("1000000")
    assert result.get_by_role("row").count() < 50


def test_a_reload_rolls_the_transaction_back(console, cluster):
    open_transactions = "SELECT 1 FROM pg_stat_activity WHERE state = 'idle in transaction'"
    console.run("BEGIN")
    expect(console.page.get_by_text("In a transaction")).to_be_visible()
    assert cluster.execute(open_transactions)
    console.page.reload()
    expect(console.page.get_by_label("SQL")).to_have_value("BEGIN")
    cluster.wait_for("the rollback", lambda: not cluster.execute(open_transactions))


def test_a_transaction_does_not_continue_in_a_new_session(console):
    console.run("BEGIN")
    with console.page.expect_response("**/disconnect"):
        console.page.evaluate("dispatchEvent(new Event('pagehide'))")
    console.run("CREATE TABLE t (a int)")
    expect(console.page.get_by_role("alert")).to_contain_text("the statement was not run")
    console.run("SELECT to_regclass('t')")
    expect(console.page.get_by_role("cell")).to_have_text("NULL")


def test_cancel_in_the_editor_keeps_the_session(console):
    console.run("SET hnsw.ef_search = 77")
    console.start("SELECT pg_sleep(600)")
    console.open("Statements")
    expect(console.card("Running now")).to_contain_text("pg_sleep(600)")
    console.open("Query")
    console.click("Cancel")
    expect(console.page.get_by_role("alert")).to_contain_text("57014")
    console.run("SHOW hnsw.ef_search")
    expect(console.page.get_by_role("cell")).to_have_text("77")


def test_a_blocked_statement_is_shown_and_cancelled(console, db, cluster):
    db.execute("CREATE TABLE t (a int)")
    blocker = cluster.connect()
    blocker.execute("BEGIN; LOCK TABLE t")
    console.start("INSERT INTO t VALUES (1)")
    console.open("Statements")
    expect(console.card("Running now")).to_contain_text(f"blocked by session {blocker.info.backend_pid}")
    console.click("Cancel")
    expect(console.page.get_by_text("Cancelled the statement")).to_be_visible()
    console.page.once("dialog", lambda dialog: dialog.accept())
    console.click("End session")
    expect(console.card("Running now")).to_contain_text("No statement is running")
    console.open("Query")
    expect(console.page.get_by_role("alert")).to_contain_text("57014")
    blocker.close()


def test_charts_and_slowest_statements(console, db):
    console.open("Statements")
    console.click("Create the extension")
    expect(console.card("Slowest statements").get_by_role("status")).to_have_count(0)
    db.execute("SELECT pg_sleep(1)")
    console.click("Refresh")
    expect(console.card("Slowest statements")).to_contain_text("pg_sleep")
    for title in ["Rate per second", "Latency"]:
        expect(console.card(title).locator("circle").first).to_be_attached()
        expect(console.card(title)).not_to_contain_text("–")
