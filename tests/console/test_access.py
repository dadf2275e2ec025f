"""Logging in, a role that may see little, and hostile text in names and values."""

from playwright.sync_api import expect
from psycopg import sql

HOSTILE = "<img src=x onerror=alert(1)>\"'; --\\ $1"


def test_login_and_logout(cluster, db, tab):
    db.execute("CREATE ROLE ann LOGIN PASSWORD 'open sesame'")
    console = tab(cluster.node(1).http)
    console.submit_login("ann", "wrong")
    expect(console.page.get_by_role("alert")).to_contain_text('password authentication failed for user "ann"')
    console.log_in("ann", "open sesame")
    console.page.reload()
    console.run("SELECT current_user")
    expect(console.page.get_by_role("cell")).to_have_text("ann")
    assert "sesame" not in console.page.evaluate("JSON.stringify([sessionStorage, localStorage, document.cookie])")
    with console.page.expect_response("**/logout"):
        console.click("Log out")
    expect(console.page.get_by_label("Password")).to_be_empty()
    cluster.wait_for("the logout", lambda: not cluster.execute("SELECT 1 FROM pg_stat_activity WHERE usename = 'ann'"))


def test_a_role_that_may_see_little(cluster, db, tab):
    db.execute("""
        CREATE ROLE ann LOGIN PASSWORD 'pw';
        CREATE TABLE closed AS SELECT '[1,2]'::vector(2) AS v FROM generate_series(1, 777);
        CREATE TABLE shared (id int PRIMARY KEY, title text, note text, v vector(2));
        INSERT INTO shared SELECT n, CASE WHEN n <= 3 THEN 'mine ' || n ELSE 'classified' END, 'classified', ARRAY[n, 1]::vector
            FROM generate_series(1, 777) n;
        ALTER TABLE shared ENABLE ROW LEVEL SECURITY;
        CREATE POLICY own ON shared USING (id <= 3);
        GRANT SELECT (title, v) ON shared TO ann""")
    db.execute("BEGIN; SELECT 'classified'")
    console = tab(cluster.node(1).http)
    console.log_in("ann", "pw")
    page, main = console.page, console.page.get_by_role("main")
    expect(console.card("Nodes")).to_contain_text("leader")
    console.click("List backups")
    expect(page.get_by_role("alert")).to_contain_text("42501")
    console.open("Tables")
    expect(page.get_by_text("restricted")).to_have_count(2)
    expect(main).not_to_contain_text("777")
    console.open_table("public.closed")
    expect(main).to_contain_text("Counts and sizes are hidden")
    console.open("Statements")
    expect(console.card("Running now")).to_contain_text("No statement is running")
    console.open("Explore")
    expect(page.get_by_label("Vector column").locator("option")).to_have_text(["public.shared · v"])
    expect(main).to_contain_text("3 rows in the sample")
    console.card("Rows").get_by_role("button", name="mine 1").click()
    expect(page.get_by_label("Nearest neighbours").locator("span")).to_have_text(["mine 2", "mine 3"])
    expect(main).not_to_contain_text("classified")
    console.run("SELECT * FROM closed")
    expect(page.get_by_role("alert")).to_contain_text("42501")


def test_hostile_text_stays_text(cluster, db, tab):
    script = """
        CREATE ROLE {name} LOGIN SUPERUSER PASSWORD {text};
        CREATE SCHEMA {name};
        CREATE TABLE {name}.{name} ({name} text PRIMARY KEY, __proto__ int, {other} vector(2));
        INSERT INTO {name}.{name} VALUES ({text}, 1, '[1,2]'), ({text} || '2', 1, '[1,3]');
        CREATE INDEX {other} ON {name}.{name} USING hnsw ({other} vector_l2_ops)"""
    parts = {"name": sql.Identifier(HOSTILE), "other": sql.Identifier(HOSTILE + "2"), "text": sql.Literal(HOSTILE)}
    db.execute(sql.SQL(script).format(**parts))
    console = tab(cluster.node(1).http)
    page, name = console.page, parts["name"].as_string()

    def shows_text(element, length=None):
        expect(element).to_contain_text(HOSTILE[:length])
        expect(page.locator("img:not(.brand img)")).to_have_count(0)

    console.submit_login(HOSTILE, "wrong")
    shows_text(page.get_by_role("alert"))
    console.log_in(HOSTILE, HOSTILE)
    shows_text(page.get_by_role("banner"))
    console.open_table(f"{HOSTILE}.{HOSTILE}")
    shows_text(console.card("Columns"))
    shows_text(console.card("Indexes"))
    console.click("Measure recall")
    expect(page.get_by_label("Recall curve")).to_be_visible()
    page.get_by_role("link", name="Browse rows").click()
    shows_text(console.card("Rows"))
    console.open("Explore")
    # The legend shortens its labels.
    shows_text(page.get_by_label("Legend"), length=30)
    console.card("Rows").get_by_role("button").first.click()
    shows_text(page.get_by_label("Nearest neighbours"))
    console.run(f"SELECT * FROM {name}.{name}", "Explain")
    shows_text(console.card("Plan"))
    console.run(f"BEGIN; SELECT repeat({name}, 9) AS {name} FROM {name}.{name} -- {HOSTILE}")
    shows_text(page.get_by_role("columnheader").last)
    page.get_by_title("Show the whole value").first.click()
    shows_text(page.get_by_role("dialog"))
    console.click("Close")
    console.open("Statements")
    shows_text(console.card("Running now").locator(".statement"))
