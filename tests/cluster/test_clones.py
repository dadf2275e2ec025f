"""Clones and AS OF SYSTEM TIME on one server: what they contain, what they share, and who may use them."""

import itertools
import subprocess
import threading

import psycopg
import pytest
from harness import nodes

DOCS = """
    CREATE TABLE docs (id serial PRIMARY KEY, body text, price numeric, tags int[], v vector(3));
    INSERT INTO docs (body, price, tags, v)
        SELECT 'Word' || g, g / 4.0, ARRAY[g % 50], ARRAY[g, g % 7, 1] FROM generate_series(1, 1500) g;
    CREATE UNIQUE INDEX ON docs (lower(body));
    CREATE INDEX ON docs ((price * 2)) WHERE id > 5;
    CREATE INDEX ON docs USING gin (tags);
    CREATE INDEX ON docs USING bm25 (body) WITH (text_config = 'simple');
    CREATE INDEX ON docs USING hnsw (v vector_l2_ops)"""
QUERIES = [
    "SELECT count(*), sum(id) FROM {}",
    "SELECT id FROM {} WHERE lower(body) = 'word77'",
    "SELECT id FROM {} WHERE id > 5 ORDER BY price * 2 DESC LIMIT 3",
    "SELECT count(*) FROM {} WHERE tags @> ARRAY[3]",
    "SELECT id FROM {} ORDER BY body <@> 'word12' LIMIT 1",
    "SELECT id FROM {} ORDER BY v <-> '[700.1,0,1]' LIMIT 3",
]
NUMBERS = itertools.count()


class Session:
    def __init__(self, cluster, database):
        self.name = database
        self.connection = psycopg.connect(cluster.conninfo(), dbname=database, autocommit=True)

    def __call__(self, statement, *values):
        cursor = self.connection.execute(statement, values or None)
        return cursor.fetchall() if cursor.description else None

    def fails(self, state, statement):
        with pytest.raises(psycopg.Error) as raised:
            self(statement)
        assert raised.value.sqlstate == state, raised.value

    def retain(self, time="1h"):
        self(f"ALTER DATABASE {self.name} SET quiver.history_retention = '{time}'")

    def as_of_now(self):
        return f"AS OF SYSTEM TIME '{self('SELECT clock_timestamp()')[0][0]}'"

    def answers(self, table):
        return [self(query.format(table)) for query in QUERIES]


def objects(cluster):
    return set(nodes.file_sizes(cluster.nodes[1].folder / "data" / "objects" / "shards"))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes.cluster(nodes.binary(), str(tmp_path_factory.mktemp("clones")), 1) as cluster:
        yield cluster


@pytest.fixture
def sql(cluster):
    """A session in a new database. No object may be left once that and its copy are dropped."""
    name = f"db{next(NUMBERS)}"
    cluster.execute(f"CREATE DATABASE {name}")
    yield Session(cluster, name)
    for database in [name, "copy"]:
        cluster.execute(f"DROP DATABASE IF EXISTS {database} WITH (FORCE)")
    cluster.wait_for("all objects are deleted", lambda: not objects(cluster))


def test_a_clone_shares_every_file_and_outlives_its_source(cluster, sql):
    sql(DOCS)
    sql("VACUUM docs")
    files, answers = objects(cluster), sql.answers("docs")
    sql("CREATE TABLE second CLONE docs; CREATE TABLE third CLONE second")
    sql("VACUUM")
    assert files and objects(cluster) <= files
    assert sql("SELECT pg_indexes_size('third')") == sql("SELECT pg_indexes_size('docs')")
    sql("DELETE FROM docs WHERE id % 2 = 0")
    sql("VACUUM FULL docs")
    sql("DROP TABLE docs, second")
    cluster.wait_for("only the shared files are left", lambda: objects(cluster) <= files)
    for _ in range(3):
        assert sql.answers("third") == answers
    assert sql("INSERT INTO third (body) VALUES ('new') RETURNING id") == [(1501,)]
    sql.fails("23505", "INSERT INTO third (body) VALUES ('WORD9')")
    sql("VACUUM FULL third")
    cluster.wait_for("the shared files are deleted", lambda: not objects(cluster) & files)


def test_a_clone_is_transactional(cluster, sql):
    sql("CREATE TABLE a (id int PRIMARY KEY, note text) WITH (shards = 2); INSERT INTO a VALUES (1), (2)")
    sql("VACUUM a")
    files = objects(cluster)
    sql("BEGIN; CREATE TABLE b CLONE a; ROLLBACK")
    sql("VACUUM FULL a")
    cluster.wait_for("the abandoned clone lets go", lambda: not objects(cluster) & files)
    # The long rows are staged in the log, and the others are still in the session.
    sql("BEGIN; INSERT INTO a SELECT g, repeat('x', 3000000) FROM generate_series(3, 4) g")
    sql("DELETE FROM a WHERE id IN (1, 3); INSERT INTO a VALUES (5)")
    sql("SAVEPOINT s; CREATE TABLE b CLONE a; DELETE FROM b; ROLLBACK TO s")
    sql("CREATE TABLE b CLONE a; UPDATE b SET id = 6 WHERE id = 5; DELETE FROM a WHERE id = 2; COMMIT")
    for _ in range(2):
        assert sql("SELECT id FROM b ORDER BY id") == [(2,), (4,), (6,)]
        assert sql("SELECT id FROM a ORDER BY id") == [(4,), (5,)]
        sql("VACUUM FULL")
    sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    other = Session(cluster, sql.name)
    other("UPDATE b SET id = id + 10")
    other("VACUUM FULL b")
    sql("CREATE TABLE c CLONE b; COMMIT")
    assert sql("SELECT id FROM c ORDER BY id") == [(2,), (4,), (6,)]
    sql("CREATE TABLE IF NOT EXISTS c CLONE a; CREATE VIEW v AS SELECT 1")
    sql.fails("42P07", "CREATE TABLE c CLONE a")
    sql.fails("42P01", "CREATE TABLE d CLONE missing")
    sql.fails("42809", "CREATE TABLE d CLONE v")
    sql.fails("0A000", "CREATE TEMP TABLE d CLONE a")


def test_a_partitioned_table_is_cloned_with_its_partitions(sql):
    sql("""CREATE TABLE p (id serial, k int CHECK (k > 0), PRIMARY KEY (k, id)) PARTITION BY LIST (k);
        CREATE TABLE p_1 PARTITION OF p FOR VALUES IN (1);
        CREATE TABLE rest PARTITION OF p DEFAULT PARTITION BY HASH (id);
        CREATE TABLE p_all PARTITION OF rest FOR VALUES WITH (MODULUS 1, REMAINDER 0);
        INSERT INTO p (k) VALUES (1), (2); ALTER TABLE p ADD note text DEFAULT 'old'""")
    sql("CREATE TABLE q CLONE p")
    sql("CREATE TABLE alone CLONE p_1; INSERT INTO alone VALUES (9, 9); DROP TABLE alone, p")
    sql("INSERT INTO q_all (k) VALUES (3)")
    sql("INSERT INTO q VALUES (1, 1) ON CONFLICT (k, id) DO UPDATE SET note = 'new'")
    sql("ALTER TABLE q DROP CONSTRAINT p_k_check; INSERT INTO q (k) VALUES (0)")
    rows = sql("SELECT tableoid::regclass::text, id, note FROM q ORDER BY id")
    assert rows == [("q_1", 1, "new"), ("q_all", 2, "old"), ("q_all", 3, "old"), ("q_all", 4, "old")]


def test_a_template_is_copied_while_in_use_and_its_copy_is_independent(cluster, sql):
    sql("""CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE a (id int GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, m mood);
        CREATE TABLE b (a int REFERENCES a); INSERT INTO a (m) VALUES ('ok');
        CREATE FUNCTION n() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM a'; CREATE VIEW v AS SELECT n()""")
    sql("VACUUM")
    files = objects(cluster)
    sql("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT * FROM a; INSERT INTO a VALUES (2)")
    cluster.execute(f"CREATE DATABASE copy TEMPLATE {sql.name}")
    copy = Session(cluster, "copy")
    assert objects(cluster) == files and copy("TABLE v") == [(1,)]
    copy(f"SET lock_timeout = '{nodes.PATIENCE}s'; SET default_transaction_isolation = serializable")
    assert copy("INSERT INTO a (m) SELECT m FROM a RETURNING *") == [(2, "ok")]
    sql("COMMIT")
    assert copy("SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 'a'") == [(1,)]
    copy.fails("23503", "INSERT INTO b VALUES (7)")
    copy("ALTER TABLE a ADD c int DEFAULT 5")
    assert sql("SELECT * FROM a ORDER BY id") == [(1, "ok"), (2, None)]
    copy(f"DROP DATABASE {sql.name} WITH (FORCE)")
    assert copy("SELECT * FROM a ORDER BY id") == [(1, "ok", 5), (2, "ok", 5)]
    copy.fails("3D000", "CREATE DATABASE other TEMPLATE missing")


@pytest.mark.slow
def test_the_past_survives_ddl_merges_crashes_and_a_restore(cluster, sql, tmp_path):
    sql(DOCS)
    sql.retain()
    then, answers = sql.as_of_now(), sql.answers("docs")
    sql("ALTER TABLE docs DROP tags, ADD secret text; UPDATE docs SET secret = 's', price = 0 WHERE id % 3 = 0")
    sql("DELETE FROM docs WHERE id < 100; ALTER TABLE docs ADD later int DEFAULT 7")
    sql("VACUUM FULL docs")
    sql("DROP TABLE docs")
    assert sql.answers(f"docs {then}") == answers
    sql(f"CREATE TABLE docs CLONE docs {then}")
    sql(f"BACKUP TO '{tmp_path}/backup'")
    for is_restored in [False, True]:
        cluster.kill(1)
        if is_restored:
            cluster.lose_disk(1)
            data = cluster.nodes[1].folder / "data"
            subprocess.run([nodes.binary(), "restore", tmp_path / "backup", "--data-dir", data], check=True)
        cluster.start(1)
        cluster.wait_whole(1)
        sql = Session(cluster, sql.name)
        assert sql.answers(f"docs {then}") == sql.answers("docs") == answers
    sql("ALTER TABLE docs ADD one text, ADD two int")
    assert sql("SELECT count(one), count(two) FROM docs") == [(0, 0)]
    assert sql("INSERT INTO docs (body) VALUES ('new') RETURNING id > 1500") == [(True,)]
    sql.retain("500ms")
    sql("DROP TABLE docs")
    cluster.wait_for("the retention ends", lambda: not objects(cluster))
    sql.retain()
    sql.fails("72000", f"SELECT * FROM docs {then}")


@pytest.mark.slow
def test_the_forms_of_the_clause(sql):
    sql("CREATE TABLE t AS SELECT 1 AS n; CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT n FROM t'")
    sql.fails("72000", f"SELECT * FROM t {sql.as_of_now()}")
    sql.fails("55P02", "SET quiver.history_retention = '1h'")
    sql.retain()
    assert sql("SHOW quiver.history_retention") == [("1h",)]
    then, [(time,)] = sql.as_of_now(), sql("SELECT now()")
    sql("TRUNCATE t; INSERT INTO t VALUES (2)")
    for _ in range(7):
        assert sql(f"SELECT a.n, f() FROM t a JOIN t b USING (n) {then} WHERE n > 0") == [(1, 1)]
        assert sql("SELECT n + %s FROM t AS OF SYSTEM TIME %s WHERE n < %s", 1, time, 9) == [(2,)]
        assert sql("SELECT n FROM t AS OF SYSTEM TIME %s", str(time)) == [(1,)]
        assert sql("SELECT n, f() FROM t AS OF SYSTEM TIME '-1us'") == sql("SELECT n, f() FROM t") == [(2, 2)]
    assert sql(f"SELECT n FROM t AS OF SYSTEM TIME '{time}' - now()") == [(1,)]
    assert sql(f"EXPLAIN SELECT n FROM t {then}")
    sql(f"PREPARE p AS SELECT n FROM t {then}; DECLARE c CURSOR WITH HOLD FOR SELECT n FROM t {then}")
    assert sql("EXECUTE p") == sql("FETCH c") == [(1,)]
    sql(f"DO $$ DECLARE r int; BEGIN EXECUTE $q$SELECT n FROM t {then}$q$ INTO r; ASSERT r = 1; END $$")
    for begin in [f"BEGIN {then}", f"BEGIN; SET TRANSACTION {then}"]:
        sql(begin)
        assert sql("SELECT n, f() FROM t") == [(1, 1)]
        sql.fails("25006", "DELETE FROM t")
        sql("ROLLBACK")
    sql.fails("25006", f"SELECT * FROM (SELECT n FROM t FOR UPDATE) s {then}")
    sql.fails("25001", f"SELECT 1; SET TRANSACTION {then}")
    for state, value in [("72000", "'-2h'"), ("22023", "'1h'"), ("22023", "NULL"), ("22023", "5"), ("22007", "'x'")]:
        sql.fails(state, f"SELECT * FROM t AS OF SYSTEM TIME {value}")
    for form in ["INSERT INTO t {}", "CREATE VIEW v AS {}", "SELECT ({})", "{} FOR UPDATE", "COPY ({}) TO STDOUT"]:
        sql.fails("0A000", form.format(f"SELECT n FROM t {then}"))


@pytest.mark.slow
def test_no_time_shows_half_of_a_transaction(cluster, sql):
    sql("CREATE TABLE t AS SELECT 0 AS n")
    sql.retain()
    [(start,)], writer = sql("SELECT now()"), Session(cluster, sql.name)
    rewrites = threading.Thread(target=lambda: [writer(f"TRUNCATE t; INSERT INTO t VALUES ({n})") for n in range(20)])
    rewrites.start()
    for _ in range(20):
        assert sql("SELECT count(*) FROM t AS OF SYSTEM TIME now()") == [(1,)]
    rewrites.join()
    [(end,)] = sql("SELECT now()")
    seen = [sql("SELECT n FROM t AS OF SYSTEM TIME %s", start + (end - start) * at / 100) for at in range(101)]
    assert all(len(rows) == 1 for rows in seen) and seen == sorted(seen) and seen[-1] == [(19,)]


def test_privileges_and_policies_hold(sql):
    sql.retain()
    sql("CREATE ROLE reader CREATEDB; GRANT CREATE ON SCHEMA public TO reader")
    for table in ["revoked", "granted", "dropped", "hidden", "secured"]:
        sql(f"CREATE TABLE {table} AS SELECT generate_series(1, 2) AS n")
    sql("GRANT SELECT ON revoked, dropped, hidden, secured TO reader")
    then = sql.as_of_now()
    sql("REVOKE SELECT ON revoked, hidden FROM reader; GRANT SELECT ON granted TO reader")
    sql("DROP TABLE dropped, hidden")
    sql("ALTER TABLE secured ENABLE ROW LEVEL SECURITY; CREATE POLICY one ON secured USING (n = 1)")
    sql("CREATE TABLE twin CLONE secured; GRANT SELECT ON twin TO reader; SET ROLE reader")
    assert sql(f"SELECT n FROM secured {then}") == sql("TABLE twin") == [(1,)]
    for table in ["revoked", "granted", "hidden"]:
        sql.fails("42501", f"SELECT * FROM {table} {then}")
    for source in ["revoked", "secured", f"secured {then}", f"hidden {then}", f"granted {then}"]:
        sql.fails("42501", f"CREATE TABLE mine CLONE {source}")
    sql.fails("42501", f"CREATE DATABASE copy TEMPLATE {sql.name}")
    sql(f"CREATE TABLE mine CLONE dropped {then}")
    assert sql("SELECT count(*) FROM mine") == [(2,)]


def test_the_past_shows_nothing_that_views_functions_and_memberships_deny_today(sql, cluster):
    sql.retain()
    sql("""
        CREATE ROLE north; CREATE TABLE members AS SELECT 'south' AS tenant;
        CREATE FUNCTION inner_check(t text) RETURNS bool LANGUAGE sql STABLE RETURN true;
        CREATE FUNCTION allowed(t text) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN inner_check(t); END';
        CREATE FUNCTION plain() RETURNS int LANGUAGE sql RETURN 1""")
    policies = {"own": "tenant = current_user", "called": "allowed(tenant)", "joined": "tenant IN (TABLE members)"}
    for table, condition in policies.items():
        sql(f"CREATE TABLE {table} AS SELECT unnest(ARRAY['north', 'south']) AS tenant")
        sql(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON {table} USING ({condition})")
    sql("""
        CREATE VIEW invoked AS TABLE own; CREATE VIEW narrowed AS TABLE own; CREATE VIEW kept AS TABLE own;
        CREATE FUNCTION total() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS 'SELECT count(*) FROM own';
        GRANT SELECT ON ALL TABLES IN SCHEMA public TO north""")
    then, tenant = sql.as_of_now(), Session(cluster, sql.name)
    tenant("SET ROLE north")
    assert tenant(f"SELECT * FROM joined {then}") == [("south",)]
    tenant(f"BEGIN {then}")
    assert len(tenant("TABLE called")) == 2
    sql("""
        ALTER VIEW invoked SET (security_invoker); CREATE OR REPLACE VIEW narrowed AS SELECT * FROM own WHERE false;
        CREATE OR REPLACE FUNCTION inner_check(t text) RETURNS bool LANGUAGE sql STABLE RETURN t = current_user;
        CREATE OR REPLACE FUNCTION total() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS 'SELECT 0::bigint';
        CREATE OR REPLACE FUNCTION plain() RETURNS int LANGUAGE sql RETURN 2""")
    assert tenant("TABLE called") == tenant("TABLE invoked") == tenant("TABLE narrowed") == [("north",)]
    assert tenant("SELECT total(), plain(), count(*) FROM kept") == [(0, 1, 2)]
    sql("DELETE FROM members")
    tenant.fails("42501", "TABLE joined")
    tenant(f"ROLLBACK; BEGIN {then}")
    sql("REVOKE SELECT ON own FROM north")
    tenant.fails("42501", "TABLE own")
    assert len(sql(f"SELECT * FROM narrowed {then}")) == len(sql(f"SELECT * FROM joined {then}")) == 2


@pytest.mark.parametrize("seconds", [86_400, -86_400])
def test_a_clock_that_is_wrong_for_a_moment_leaves_the_history_whole(sql, cluster, seconds):
    sql.retain()
    sql("CREATE TABLE t (id int); INSERT INTO t VALUES (1)")
    before = sql.as_of_now()
    cluster.set_clock(1, seconds)
    try:
        sql("DELETE FROM t; INSERT INTO t VALUES (2); CREATE TABLE other ()")
        sql("VACUUM FULL t")
    finally:
        cluster.set_clock(1, 0)
    after = sql.as_of_now()
    sql("INSERT INTO t VALUES (3)")
    assert [sql(f"SELECT id FROM t {then}") for then in (before, after)] == [[(1,)], [(2,)]]


@pytest.mark.slow
def test_a_moment_that_has_just_passed_has_one_answer(sql, cluster):
    sql.retain()
    sql("CREATE TABLE t (id int)")
    done, first = threading.Event(), {}

    def write(session):
        while not done.is_set():
            session("INSERT INTO t VALUES (1)")

    writers = [threading.Thread(target=write, args=[Session(cluster, sql.name)]) for _ in range(3)]
    for writer in writers:
        writer.start()
    try:
        for _ in range(60):
            then = sql.as_of_now()
            first[then] = sql(f"SELECT count(*) FROM t {then}")
    finally:
        done.set()
        for writer in writers:
            writer.join()
    assert first == {then: sql(f"SELECT count(*) FROM t {then}") for then in first}
