"""A policy costs what a filter costs, and nothing that a query does reveals a hidden row.

`tests/differential/test_access.py` compares the rules themselves with PostgreSQL's.
"""

import os
import random
import re

import psycopg
import pytest

ROWS, TENANTS, K = 3000, 50, 10
POLICIES = {
    "setting": "tenant = current_setting('app.tenant')::int",
    "user": "owner = current_user",
    "in": "tenant IN (SELECT tenant FROM rls.members WHERE who = current_user)",
    "exists": "EXISTS (SELECT FROM rls.members m WHERE m.who = current_user AND m.tenant = docs.tenant)",
    "either": "owner = 'public' OR tenant IN (SELECT tenant FROM rls.members WHERE who = current_user)",
    "volatile": "tenant = 7 + floor(random())::int",
}
# Each of these fails on every hidden row, and on no visible one.
PROBES = [
    "SELECT count(*) FROM {} WHERE secret::int > 0",
    "SELECT count(*) FROM {} WHERE id < 100 AND secret::json IS NOT NULL",
    "SELECT count(*) FROM {} WHERE date_trunc(unit, timestamp '2020-01-01') IS NOT NULL",
    "SELECT count(*) FROM {} WHERE big + 1 > 0",
    "SELECT count(*) FROM {} WHERE big + 1 > 0 AND big + 1 < 9",
    "SELECT count(*) FROM {} WHERE secret::int < 0 OR secret::int > 9",
    "SELECT count(*) FROM {} d, rls.members m WHERE d.big + 1 BETWEEN 0 AND 9 OR d.big + 1 = m.tenant",
    "SELECT count(*) FROM (SELECT big + 1 AS n FROM {}) d JOIN rls.members m ON d.n = m.tenant",
    "SELECT id FROM {} WHERE secret::int BETWEEN 0 AND 9 ORDER BY e <-> '[0,0,0,0]' LIMIT 3",
    "SELECT count(*) FROM {} WHERE 1 / (tenant = 7)::int > (SELECT min(tenant) - 100 FROM rls.members)",
    "SELECT count(*) FROM {} WHERE CASE WHEN secret = 'hidden' THEN 1 / %(zero)s END IS NULL",
    "SELECT count(*) FROM {} WHERE secret = 'hidden' AND id = 1 / (%(zero)s * id)",
    "SELECT count(*) FROM {} WHERE id = 8 AND secret::int > 0",
    "SELECT count(*) FROM {} WHERE secret::int IN (SELECT tenant FROM rls.members)",
    "SELECT count(*) FROM {} d JOIN rls.members m ON d.big + 1 = m.tenant",
    "SELECT count(*) FROM {} d, rls.members m, rls.members n WHERE d.big * 2 = m.tenant AND n.who = m.who",
    "SELECT count(*) FROM rls.members m WHERE EXISTS (SELECT FROM {} d WHERE d.secret::int = m.tenant)",
    "SELECT count(*) FROM generate_series(1, 9) g, LATERAL (SELECT FROM {} d WHERE d.id = g AND d.secret::int > 0) s",
    "SELECT secret::int FROM {} ORDER BY secret::int LIMIT 1",
    "SELECT max(secret::int) FROM {} GROUP BY secret HAVING secret::int > 0",
    "SELECT id FROM {} WHERE secret::int > 0 ORDER BY e <-> '[0,0,0,0]' LIMIT 3",
]


def point(generator: random.Random) -> str:
    return str([round(generator.random(), 4) for _ in range(4)])


@pytest.fixture(scope="module")
def admin(server):
    generator = random.Random(1)
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute(
            """CREATE EXTENSION IF NOT EXISTS vector;
            CREATE ROLE rls_reader; CREATE ROLE rls_other; CREATE SCHEMA rls;
            CREATE TABLE rls.members (who text, tenant int);
            INSERT INTO rls.members VALUES ('rls_reader', 7), ('rls_other', 8);
            CREATE TABLE rls.docs (id int PRIMARY KEY, tenant int, owner text, secret text, unit text, big int, e vector(4))"""
        )
        with connection.cursor().copy("COPY rls.docs FROM STDIN") as copy:
            for row in range(ROWS):
                visible, hidden = (("rls_reader", "1", "day", 1), ("rls_other", "hidden", "hidden", 2**31 - 1))
                copy.write_row((row, row % TENANTS, *(visible if row % TENANTS == 7 else hidden), point(generator)))
        connection.execute(
            """CREATE INDEX docs_tenant ON rls.docs (tenant); CREATE INDEX docs_owner ON rls.docs (owner);
            CREATE INDEX docs_e ON rls.docs USING hnsw (e vector_l2_ops);
            CREATE VIEW rls.joined WITH (security_barrier) AS
                SELECT d.* FROM rls.docs d JOIN rls.members m USING (tenant) WHERE m.who = current_user;
            CREATE VIEW rls.filtered WITH (security_barrier) AS SELECT * FROM rls.docs WHERE owner = current_user;
            ALTER TABLE rls.docs ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON rls.docs USING (false);
            GRANT USAGE ON SCHEMA rls TO PUBLIC; GRANT ALL ON ALL TABLES IN SCHEMA rls TO PUBLIC"""
        )
        connection.execute("VACUUM rls.docs")
        yield connection
        connection.execute("DROP SCHEMA rls CASCADE; DROP ROLE rls_reader, rls_other")


@pytest.fixture
def empty_database():
    """Replaces the fixture that drops all tables, because these tests share theirs."""


@pytest.fixture
def reader(server, admin):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("SET ROLE rls_reader; SET app.tenant = 7")
        yield connection


def use_policy(admin, name: str) -> None:
    admin.execute(f"ALTER POLICY p ON rls.docs USING ({POLICIES[name]})")


def plan(connection, statement: str, options: str = "VERBOSE") -> str:
    return "\n".join(str(line) for (line,) in connection.execute(f"EXPLAIN ({options}) {statement}"))


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("policy", ["setting", "user", "in", "exists", "either"])
def test_a_search_uses_the_index_and_returns_k_visible_rows(admin, reader, policy):
    use_policy(admin, policy)
    search = "SELECT id FROM rls.docs {} ORDER BY e <-> %s::vector LIMIT " + str(K)
    assert "index=docs_e" in plan(reader, search.format("") % "'[0,0,0,0]'")
    generator = random.Random(2)
    for _ in range(4):
        query = [point(generator)]
        found = reader.execute(search.format(""), query, prepare=True).fetchall()
        assert len(found) == K
        assert found == admin.execute(search.format("WHERE tenant = 7"), query).fetchall()


@pytest.mark.parametrize("policy", ["setting", "user"])
def test_a_policy_has_the_plan_of_its_condition(admin, reader, policy):
    use_policy(admin, policy)
    value = {"setting": "tenant = 7", "user": "owner = 'rls_reader'"}[policy]
    search = "SELECT id FROM rls.docs {} ORDER BY e <-> '[0,0,0,0]' LIMIT 3"
    assert plan(reader, search.format("")) == plan(admin, search.format(f"WHERE {value}"))


@pytest.mark.parametrize("relation", ["docs", "joined", "filtered"])
def test_leakproof_conditions_reach_indexes(admin, reader, relation):
    use_policy(admin, "in")
    assert "key lookup=docs_pkey" in plan(reader, f"SELECT * FROM rls.{relation} WHERE secret::int > 0 AND id = 7")


@pytest.mark.parametrize("policy", ["setting", "user", "in"])
def test_one_cached_plan_serves_all_tenants(admin, reader, policy):
    use_policy(admin, policy)
    count = "SELECT count(*) FROM rls.docs WHERE tenant = %s"
    for _ in range(3):
        for role, tenant in [("rls_reader", 7), ("rls_other", 8)]:
            reader.execute(f"SET ROLE {role}; SET app.tenant = {tenant}")
            counts = [reader.execute(count, [it], prepare=True).fetchone()[0] for it in (tenant, 15 - tenant)]
            assert counts == [ROWS // TENANTS, 0]
    if os.environ.get("QUIVER_TEST_TOPOLOGY") in ("follower", "unoptimized"):
        return  # A follower does not count its plans, and without optimizations there is no cache.
    [(generic, custom)] = reader.execute("SELECT generic_plans, custom_plans FROM pg_prepared_statements").fetchall()
    assert (generic, custom) == (11, 1)


def probe(reader, relation: str) -> None:
    for statement in PROBES:
        for prepare in [False, True, True, True]:
            try:
                reader.execute(statement.format(relation), {"zero": 0}, prepare=prepare)
            except psycopg.errors.DivisionByZero:
                # Constants may be folded whatever the rows are, so the same has to happen where no row matches.
                with pytest.raises(psycopg.errors.DivisionByZero):
                    reader.execute(statement.format(relation).replace("'hidden'", "'none'"), {"zero": 0})
                assert "CASE" in statement, statement


@pytest.mark.parametrize("policy", POLICIES)
def test_no_condition_fails_on_a_hidden_row(admin, reader, policy):
    use_policy(admin, policy)
    probe(reader, "rls.docs")
    with reader.transaction(force_rollback=True):
        assert reader.execute("UPDATE rls.docs SET big = big + 1 WHERE secret::int > 0").rowcount == ROWS // TENANTS
        assert reader.execute("DELETE FROM rls.docs WHERE secret::int > 0").rowcount == ROWS // TENANTS


@pytest.mark.slow
@pytest.mark.parametrize("view", ["joined", "filtered"])
def test_no_condition_fails_on_a_row_that_a_barrier_view_hides(reader, view):
    probe(reader, f"rls.{view}")


def test_an_upsert_does_not_test_a_hidden_row(admin, reader):
    use_policy(admin, "setting")
    for condition in ["docs.secret::int > 0", "docs.secret = 'hidden'", "docs.secret = 'other'"]:
        with pytest.raises(psycopg.errors.InsufficientPrivilege, match="USING expression"):
            reader.execute(
                f"INSERT INTO rls.docs VALUES (8, 7) ON CONFLICT (id) DO UPDATE SET big = 1 WHERE {condition}"
            )


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("options", ["COSTS", "ANALYZE", "ANALYZE, VERBOSE", "ANALYZE, FORMAT JSON"])
@pytest.mark.parametrize("relation", ["docs", "filtered"])
def test_explain_is_the_same_whether_hidden_rows_match_or_not(admin, reader, relation, options):
    use_policy(admin, "in")

    def shown(owner: str, rest: str) -> str:
        text = plan(reader, f"SELECT id FROM rls.{relation} WHERE secret = '{owner}' {rest}", options)
        return re.sub(r"Time'?: [\d.e-]+", "", text.replace(owner, ""))

    for rest in ["", "ORDER BY e <-> '[0,0,0,0]' LIMIT 3"]:
        assert shown("hidden", rest) == shown("absent", rest)
        assert "expected" not in shown("hidden", rest)


def test_a_failing_row_is_not_shown_to_a_role_that_may_not_read_it(admin, reader):
    admin.execute(
        """CREATE TABLE rls.pay (amount int, note text NOT NULL); INSERT INTO rls.pay VALUES (12345, '');
        GRANT UPDATE (note) ON rls.pay TO rls_reader"""
    )
    with pytest.raises(psycopg.errors.NotNullViolation) as raised:
        reader.execute("UPDATE rls.pay SET note = NULL")
    assert "12345" not in str(raised.value)
    assert raised.value.diag.column_name == "note"
