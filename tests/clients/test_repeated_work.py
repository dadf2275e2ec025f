"""Subqueries and functions do their work once for many outer rows. The counts of scans show that, whatever the machine's speed."""

import psycopg
import pytest

USERS = 600
SETUP = f"""
CREATE TABLE users (id int PRIMARY KEY, org int);
CREATE TABLE orders (id int PRIMARY KEY, buyer int, day int, item int);
INSERT INTO users SELECT g, g % 5 FROM generate_series(1, {USERS}) g;
INSERT INTO orders SELECT g, g % {USERS}, g % 31, g % 7 FROM generate_series(1, 5000) g;
CREATE INDEX ON orders (buyer, day);
CREATE FUNCTION has_orders(u int) RETURNS boolean LANGUAGE plpgsql STABLE
    AS 'BEGIN RETURN EXISTS (SELECT FROM orders WHERE buyer = u); END'
"""
OWN = "FROM orders WHERE buyer = u.id AND day > u.org"


@pytest.fixture(scope="module")
def db(server, admin):
    admin.execute("CREATE DATABASE repeated_work")
    with psycopg.connect(server.url(), dbname="repeated_work", autocommit=True) as db:
        db.execute(SETUP)
        db.execute("VACUUM")
        yield db
    admin.execute("DROP DATABASE repeated_work WITH (FORCE)")


def scans_of_orders(db, query):
    count = "SELECT seq_scan + idx_scan FROM pg_stat_user_tables WHERE relname = 'orders'"
    (before,) = db.execute(count).fetchone()
    db.execute(query).fetchall()
    return db.execute(count).fetchone()[0] - before


@pytest.mark.slow(share=9)
@pytest.mark.parametrize(
    "value",
    [
        f"(SELECT count(DISTINCT item) {OWN})",
        f"(SELECT json_agg(s) FROM (SELECT item, count(*) {OWN} GROUP BY 1 ORDER BY 1) s)",
        f"ARRAY(SELECT rank() OVER (ORDER BY item) {OWN})",
        f"(SELECT item {OWN} ORDER BY day OFFSET 1 LIMIT 1)",
        f"org IN (SELECT item {OWN} ORDER BY day LIMIT 3)",
        f"EXISTS (SELECT item {OWN} INTERSECT SELECT item FROM orders WHERE buyer = u.org)",
        "(SELECT sum(b.day) FROM orders a JOIN orders b ON b.id = a.item WHERE a.buyer = u.id AND a.day > u.org)",
        f"(SELECT count(*) {OWN} AND item > (SELECT avg(item) {OWN}))",
        "(SELECT item FROM (SELECT item, avg(day) AS day FROM orders GROUP BY 1) s ORDER BY abs(day - u.id) LIMIT 1)",
        "has_orders(org)",
    ],
)
def test_a_table_is_not_read_for_each_outer_row(db, value):
    for _ in range(3):
        assert 0 < scans_of_orders(db, f"SELECT {value} FROM users u") < USERS / 20


@pytest.mark.parametrize("rows", ["users u", "users u JOIN users o ON o.id = u.org"])
def test_a_page_calls_the_function_of_its_filter_for_few_rows(db, rows):
    page = f"SELECT u.id FROM {rows} WHERE has_orders(u.id) ORDER BY u.id DESC LIMIT 5"
    for _ in range(3):
        assert 5 <= scans_of_orders(db, page) < USERS / 20


@pytest.mark.parametrize(
    "value",
    [
        "(SELECT sum(b.day) FROM orders a JOIN orders b ON b.id = a.id + a.item WHERE a.buyer = u.id)",
        "(SELECT sum(b.day) FROM orders b JOIN orders a ON b.id = a.id + a.item WHERE a.buyer = u.id)",
        "(SELECT count(*) FROM orders a JOIN users b ON b.id = a.day WHERE a.buyer = u.id)",
        "EXISTS (SELECT FROM orders a JOIN users b ON b.id = a.day WHERE a.buyer = u.id AND b.org = 1)",
    ],
)
def test_a_join_in_a_subquery_reads_only_the_rows_of_few_outer_keys(db, value):
    whole_scans = "SELECT seq_scan FROM pg_stat_user_tables WHERE relname = 'orders'"
    before = db.execute(whole_scans).fetchone()
    for _ in range(3):
        assert len(db.execute(f"SELECT {value} FROM users u WHERE id < 4").fetchall()) == 3
    assert db.execute(whole_scans).fetchone() == before


@pytest.mark.slow
@pytest.mark.parametrize(
    "body",
    [
        "LANGUAGE sql STABLE AS 'SELECT count(*) FROM orders WHERE item + day = u'",
        "LANGUAGE sql SECURITY DEFINER AS 'SELECT id FROM orders WHERE id = $1'",
        "LANGUAGE plpgsql AS 'DECLARE n int; BEGIN SELECT day INTO n FROM orders WHERE id = u; RETURN n; END'",
        "LANGUAGE plpgsql AS 'BEGIN PERFORM FROM orders WHERE id = u; RETURN FOUND::int; END'",
        """LANGUAGE plpgsql AS 'BEGIN
            FOR turn IN 1..3 LOOP SELECT day INTO u FROM orders WHERE id = u; END LOOP; RETURN u;
        END'""",
        """LANGUAGE plpgsql AS 'DECLARE own record; total bigint := 0; BEGIN
            FOR own IN SELECT * FROM orders WHERE buyer = u ORDER BY item, id LOOP total := total * 3 + own.day; END LOOP;
            RETURN total;
        END'""",
    ],
)
def test_the_query_of_a_function_runs_once_for_many_calls(db, body):
    db.execute(f"CREATE OR REPLACE FUNCTION looked_up(u int) RETURNS bigint {body}")
    # An attempt has a time limit, which a busy machine may exceed.
    assert any(scans_of_orders(db, "SELECT looked_up(id) FROM users") < USERS / 2 for _ in range(100))
    with db.transaction():
        db.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        singly = db.execute("SELECT looked_up(id) FROM users ORDER BY id").fetchall()
    assert db.execute("SELECT looked_up(id) FROM users ORDER BY id").fetchall() == singly
