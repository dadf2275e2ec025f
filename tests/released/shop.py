"""The databases `shop` and `past`, which the data directories have since 5e06989, and the queries that check them."""

import json
from collections.abc import Callable

import psycopg

Connect = Callable[[str], psycopg.Connection]

# The longest history that a database can retain.
HISTORY_DAYS = 24

# Most tables have rows both in segments and in memory.
SHOP = """
CREATE EXTENSION citext
CREATE EXTENSION pg_trgm
CREATE ROLE tenants
CREATE ROLE ann LOGIN IN ROLE tenants
CREATE ROLE stranger LOGIN
CREATE TABLE items (id int PRIMARY KEY, tenant text NOT NULL, secret int, v vector(4)) WITH (partition_key = tenant)
CREATE INDEX ON items USING hnsw (v vector_l2_ops) WITH (m = 6)
INSERT INTO items SELECT g, CASE g % 3 WHEN 0 THEN 'ann' WHEN 1 THEN 'bob' ELSE 't' || g % 40 END, g, CASE WHEN g % 97 >
    0 THEN ARRAY[g % 7, g % 11, g % 13, g]::real[]::vector END FROM generate_series(1, 1500) g
VACUUM items
UPDATE items SET tenant = 'ann' WHERE id % 100 = 1
DELETE FROM items WHERE id % 19 = 0
GRANT SELECT (id, tenant, v), INSERT ON items TO tenants
ALTER TABLE items ENABLE ROW LEVEL SECURITY
CREATE POLICY own ON items TO tenants USING (tenant = current_user) WITH CHECK (tenant = current_user)
CREATE POLICY early ON items AS RESTRICTIVE FOR SELECT USING (id < 1400)
CREATE SCHEMA reports
GRANT USAGE ON SCHEMA reports TO tenants
ALTER DEFAULT PRIVILEGES IN SCHEMA reports GRANT SELECT ON TABLES TO tenants
CREATE TABLE events (id int, day date, kind text, PRIMARY KEY (id, day, kind)) PARTITION BY RANGE (day)
CREATE TABLE events_2024 PARTITION OF events FOR VALUES FROM ('2024-01-01') TO ('2025-01-01') PARTITION BY HASH (id)
CREATE TABLE events_2024_0 PARTITION OF events_2024 FOR VALUES WITH (MODULUS 2, REMAINDER 0)
CREATE TABLE events_2024_1 PARTITION OF events_2024 FOR VALUES WITH (MODULUS 2, REMAINDER 1)
CREATE TABLE events_2025 PARTITION OF events FOR VALUES FROM ('2025-01-01') TO ('2026-01-01') PARTITION BY LIST (kind)
CREATE TABLE events_2025_a PARTITION OF events_2025 FOR VALUES IN ('k0')
CREATE TABLE events_2025_b PARTITION OF events_2025 FOR VALUES IN ('k1', 'k2')
CREATE TABLE events_rest PARTITION OF events DEFAULT
INSERT INTO events SELECT g, date '2024-01-01' + g, 'k' || g % 3 FROM generate_series(1, 900) g
VACUUM events
UPDATE events SET day = day + 365 WHERE id % 50 = 0
CREATE TABLE memories (id int PRIMARY KEY, seen timestamptz) WITH (ttl_expiration_expression = $$seen + interval '1
    minute'$$)
INSERT INTO memories SELECT g, CASE g % 3 WHEN 0 THEN now() WHEN 1 THEN '2200-01-01 00:00+00' END FROM
    generate_series(1, 300) g
VACUUM memories
CREATE TEXT SEARCH CONFIGURATION own_english (COPY = english)
CREATE TABLE texts (id int PRIMARY KEY, body text, words tsvector GENERATED ALWAYS AS (to_tsvector('english', body))
    STORED, meta jsonb, tokens vector(4)[])
CREATE INDEX texts_bm25 ON texts USING bm25 (body) WITH (text_config = 'own_english', k1 = 1.5)
CREATE INDEX texts_words ON texts USING gin (words)
CREATE INDEX texts_simple ON texts USING gin (to_tsvector('simple', body))
CREATE INDEX texts_trigrams ON texts USING gin (body gin_trgm_ops)
CREATE INDEX texts_meta ON texts USING gin (meta jsonb_path_ops)
CREATE INDEX texts_maxsim ON texts USING hnsw (tokens vector_maxsim_ops) WITH (m = 6)
INSERT INTO texts (id, body, meta, tokens) SELECT g, (ARRAY['running dogs', 'sleeping cats', 'Zürich trains', '東京
    towers'])[1 + g % 4] || ' code' || g % 211 || repeat(' filler', g / 211), jsonb_build_object('k', g % 9),
    ARRAY[ARRAY[g % 7, g % 11, g % 13, 1]::real[]::vector, ARRAY[1, 0, 0, g / 128.0]::real[]::vector] FROM
    generate_series(1, 1100) g
VACUUM texts
INSERT INTO texts (id, body) VALUES (2000, 'a dog runs to code17 code17')
DELETE FROM texts WHERE id = 228
CREATE TYPE source AS (url text, page int)
CREATE TABLE typed (email citext PRIMARY KEY, n numeric UNIQUE, wide numeric(60, 30), rounded numeric(5, -2), ns
    numeric[], s source, ss source[], ints int4range UNIQUE, nums numrange, times tstzrange, address inet, network cidr,
    query tsquery)
INSERT INTO typed SELECT 'User' || g || '@Example.org', round(g / 4.0, 2 + g % 3), g / 8.0, g * 70, ARRAY[1.50, g],
    ROW('u' || g, g)::source, ARRAY[ROW('a,b', NULL)::source, NULL], int4range(g, g + 5), numrange(0.10, g, '(]'),
    tstzrange('2024-01-01 00:00+00', NULL), inet '10.0.0.0' + g, '10.1/16', 'a & !b' FROM generate_series(1, 1100) g
INSERT INTO typed (email, n, ints) VALUES ('nan', 'NaN', 'empty'), ('huge', 1e70 + 0.500, '(,)'), ('low', '-Infinity',
    NULL)
VACUUM typed
ALTER TYPE source ADD ATTRIBUTE score numeric
INSERT INTO typed (email, n, s) VALUES ('tiny', 1.000e-40, ROW('late', 1, 0.250)), ('high', 'Infinity', NULL)
CREATE FUNCTION doubled(x int, extra int DEFAULT 0) RETURNS int LANGUAGE sql IMMUTABLE RETURN x * 2 + extra
CREATE FUNCTION all_items() RETURNS bigint LANGUAGE sql SECURITY DEFINER SET search_path = public AS 'SELECT count(*)
    FROM items'
REVOKE EXECUTE ON FUNCTION all_items FROM PUBLIC
GRANT EXECUTE ON FUNCTION all_items TO tenants
CREATE TABLE accounts (id serial PRIMARY KEY, balance int CHECK (doubled(balance) < 100000), changes int DEFAULT 0)
CREATE INDEX ON accounts (doubled(balance))
CREATE TABLE audit (note text)
CREATE FUNCTION count_change() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.changes := OLD.changes + 1; RETURN NEW;
    END$$
CREATE FUNCTION note_change() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO audit VALUES (TG_OP ||
    TG_ARGV[0]); RETURN NULL; END$$
CREATE TRIGGER counted BEFORE UPDATE OF balance ON accounts FOR EACH ROW WHEN (NEW.balance <> OLD.balance) EXECUTE
    FUNCTION count_change()
CREATE TRIGGER noted AFTER INSERT OR UPDATE ON accounts EXECUTE FUNCTION note_change('!')
CREATE PROCEDURE pay(who int) LANGUAGE plpgsql AS $$BEGIN UPDATE accounts SET balance = balance + 1 WHERE id = who;
    END$$
INSERT INTO accounts (balance) SELECT generate_series(1, 1100)
VACUUM accounts
CREATE MATERIALIZED VIEW reports.totals AS SELECT id % 3 AS part, sum(balance) AS total FROM accounts GROUP BY 1
CREATE UNIQUE INDEX ON reports.totals (part)
CREATE MATERIALIZED VIEW reports.unfilled AS SELECT 1 AS one WITH NO DATA
CREATE VIEW rich AS SELECT * FROM accounts WHERE balance > 1000 WITH CHECK OPTION
CALL pay(5)
CREATE TABLE items_clone CLONE items
DELETE FROM items_clone WHERE id % 23 = 0
CREATE TABLE events_clone CLONE events
CREATE TABLE gone AS SELECT generate_series(1, 1200) AS id
VACUUM gone
CREATE TABLE heir CLONE gone
DROP TABLE gone
CREATE TABLE imported (id int PRIMARY KEY, body text, v vector(3))
"""
# The database `past` starts as a clone of `shop`.
PAST = f"""
ALTER DATABASE past SET quiver.history_retention = '{HISTORY_DAYS}d'
CREATE TABLE moment AS SELECT clock_timestamp() AS at
UPDATE accounts SET balance = 0 WHERE id % 2 = 0
DROP VIEW rich
ALTER TABLE accounts RENAME COLUMN changes TO edits
VACUUM FULL accounts
ALTER TABLE typed DROP COLUMN wide
DROP TABLE heir
TRUNCATE events
"""

SHOP_QUERIES = {
    "partition key": """SELECT count(*), sum(id), count(v), md5(string_agg(v::text, '' ORDER BY id)) FROM items WHERE
        tenant IN ('ann', 't5')""",
    "search of a tenant": "SELECT id FROM items WHERE tenant = 'bob' ORDER BY v <-> '[0,7,11,700.1]' LIMIT 3",
    "options": """SELECT relname, split_part(reloptions[1], '=', 1) FROM pg_class WHERE relname IN ('items',
        'items_clone', 'memories') ORDER BY 1""",
    "policy": "SET ROLE ann; SELECT count(id), max(id), max(tenant) FROM items",
    "search under a policy": "SET ROLE ann; SELECT id FROM items ORDER BY v <-> '[0,7,11,700.1]' LIMIT 3",
    "row of another tenant": "SET ROLE ann; INSERT INTO items (id, tenant) VALUES (-1, 'bob'); SELECT 1",
    "column without a grant": "SET ROLE ann; SELECT secret FROM items",
    "table without a grant": "SET ROLE stranger; SELECT count(*) FROM accounts",
    "function without a grant": "SET ROLE stranger; SELECT all_items()",
    "security definer": "SET ROLE ann; SELECT all_items()",
    "default privileges": "CREATE TABLE reports.fresh AS SELECT 7 AS n; SET ROLE ann; SELECT n FROM reports.fresh",
    "partitions": "SELECT tableoid::regclass::text, count(*), sum(id) FROM events GROUP BY 1 ORDER BY 1",
    "key twice in a hash partition": """INSERT INTO events SELECT * FROM events_2024 ON CONFLICT DO NOTHING; SELECT
        count(*) FROM events""",
    "row without a partition": "INSERT INTO events VALUES (0, '2025-02-02', 'k9') RETURNING id",
    "time to live": """INSERT INTO memories VALUES (1000, '2000-01-01'); SELECT count(*) FILTER (WHERE id % 3 > 0),
        count(*) FILTER (WHERE seen < now() - interval '1 minute') FROM memories""",
    "bm25": "SELECT id FROM texts ORDER BY body <@> 'code17' LIMIT 3",
    "gin": "SELECT count(*), sum(id) FROM texts WHERE words @@ to_tsquery('english', 'dog & run')",
    "gin over an expression": """SELECT count(*), sum(id) FROM texts WHERE to_tsvector('simple', body) @@
        to_tsquery('simple', 'zürich <-> trains')""",
    "gin over jsonb": """SELECT count(*), sum(id) FROM texts WHERE meta @> '{"k": 4}'""",
    "trigrams": "SELECT count(*), sum(id) FROM texts WHERE body ILIKE '%CATS CODE20%'",
    "maxsim": """SET hnsw.ef_search = 200; SELECT id FROM texts ORDER BY tokens @# ARRAY['[1,1,1,0]',
        '[0,0,0,1]']::vector[] LIMIT 1""",
    "typed": """SELECT * FROM typed WHERE email IN ('user1@example.ORG', 'USER2@example.org', 'NAN', 'huge', 'low',
        'tiny', 'high') ORDER BY n""",
    "numeric scales": """SELECT md5(string_agg(n::text, ' ' ORDER BY n)), sum(wide), sum(rounded), sum((s).page) FROM
        typed""",
    "citext twice": "INSERT INTO typed (email) VALUES ('USER9@EXAMPLE.ORG') RETURNING 1",
    "numeric twice": "INSERT INTO typed (email, n) VALUES ('new', 2.5000000) RETURNING 1",
    "range twice": "INSERT INTO typed (email, ints) VALUES ('new', '[7,11]') RETURNING 1",
    "index over a function": "SELECT id FROM accounts WHERE doubled(balance) = 12 ORDER BY id",
    "check with a function": "UPDATE accounts SET balance = 50000 WHERE id = 1 RETURNING 1",
    "triggers": """CALL pay(5); SELECT balance, changes, (SELECT string_agg(note, '' ORDER BY note) FROM audit) FROM
        accounts WHERE id = 5""",
    "check option": "UPDATE rich SET balance = 1 RETURNING 1",
    "materialized view": "SELECT * FROM reports.totals ORDER BY 1",
    "refreshed view": "REFRESH MATERIALIZED VIEW CONCURRENTLY reports.totals; SELECT * FROM reports.totals ORDER BY 1",
    "unfilled view": "SELECT * FROM reports.unfilled",
    "clones": """SELECT count(v), sum(id), (SELECT sum(id) FROM events_clone), (SELECT sum(id) FROM heir) FROM
        items_clone""",
    "search of a clone": "SELECT id FROM items_clone WHERE tenant = 'bob' ORDER BY v <-> '[0,7,11,700.1]' LIMIT 3",
    "import": "SELECT count(*), sum(id), md5(string_agg(md5(body) || v::text, '' ORDER BY id)) FROM imported",
    "uncommitted clone": "SELECT count(*) FROM unfinished",
}
PAST_QUERIES = {
    "cloned database": """SELECT sum(balance), sum(edits), (SELECT count(*) FROM events), (SELECT sum(length(body)) FROM
        imported) FROM accounts""",
    "bm25 of a cloned database": "SELECT id FROM texts ORDER BY body <@> 'code17' LIMIT 3",
    "clone of the past": "SELECT count(*), sum(balance), sum(changes) FROM accounts_then",
}
# This query runs as of the time in the table `moment`.
HISTORY = """SELECT sum(balance), sum(changes), (SELECT sum(id) FROM heir), (SELECT count(*) FROM events),
    (SELECT sum(wide) FROM typed) FROM accounts"""


def run(connection: psycopg.Connection, script: str) -> None:
    """Runs each line as a statement. An indented line continues the one before it."""
    for statement in script.strip().replace("\n    ", " ").splitlines():
        connection.execute(statement)


def answer(connection: psycopg.Connection, script: str) -> list[str] | str | None:
    """The rows of the last statement as text, or a SQLSTATE. The statements are rolled back."""
    try:
        with connection.transaction(force_rollback=True):
            for statement in script.split(";"):
                result = connection.execute(statement).pgresult
    except psycopg.Error as error:
        return error.sqlstate
    assert result is not None
    rows = ([result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples))
    return ["|".join("NULL" if value is None else value.decode() for value in row) for row in rows]


def import_rows(connection: psycopg.Connection, first: int) -> None:
    """Sends enough rows that they are written as a segment and never enter the log."""
    with connection.cursor().copy("COPY imported FROM STDIN (FORMAT jsonl)") as copy:
        for i in range(first, first + 1500):
            copy.write(json.dumps({"id": i, "body": f"w{i % 7} " * 1500, "v": [i % 5, i % 3, i]}).encode() + b"\n")


def fill(connect: Connect) -> None:
    with connect("quiver") as connection:
        connection.execute("CREATE DATABASE shop")
    with connect("shop") as connection:
        run(connection, SHOP)
        import_rows(connection, 0)
        connection.execute("CREATE DATABASE past TEMPLATE shop")
    with connect("past") as connection:
        run(connection, PAST)
        [(moment,)] = connection.execute("SELECT at FROM moment").fetchall()
        connection.execute(f"CREATE TABLE accounts_then CLONE accounts AS OF SYSTEM TIME '{moment}'")


def leave_unfinished(connection: psycopg.Connection) -> None:
    """Begins a clone and an import in `shop` that never commit, and so must leave nothing behind."""
    run(connection, "BEGIN\nCREATE TABLE unfinished CLONE items")
    import_rows(connection, 5000)


def answers(connect: Connect) -> dict[str, object]:
    found: dict[str, object] = {}
    with connect("shop") as connection:
        found |= {name: answer(connection, script) for name, script in SHOP_QUERIES.items()}
    with connect("past") as connection:
        found |= {name: answer(connection, script) for name, script in PAST_QUERIES.items()}
        [(moment,)] = connection.execute("SELECT at FROM moment").fetchall()
        found["history"] = answer(connection, f"SET TRANSACTION AS OF SYSTEM TIME '{moment}'; {HISTORY}")
    return found
