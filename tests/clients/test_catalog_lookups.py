"""Catalog queries find their rows by oid and name, and return the same rows as scans of the whole catalogs."""

import re

import psycopg
import pytest

LONG = "x" * 62
OBJECTS = f"""
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE DOMAIN positive AS int CONSTRAINT above_zero CHECK (VALUE > 0);
CREATE TABLE acc (id serial PRIMARY KEY, name text UNIQUE NOT NULL DEFAULT 'x' CHECK (name <> ''));
CREATE TABLE doc (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, owner int REFERENCES acc, m mood, n positive);
CREATE INDEX doc_owner ON doc (owner, (n + 1));
CREATE TABLE _doc (parent int REFERENCES doc);
CREATE TABLE {LONG}a ();
CREATE TABLE {LONG}b ();
CREATE VIEW names AS SELECT name FROM acc;
CREATE SCHEMA other;
CREATE TABLE other.doc (id int PRIMARY KEY, owner int REFERENCES acc);
COMMENT ON TABLE doc IS 'documents';
COMMENT ON COLUMN doc.owner IS 'the author';
COMMENT ON INDEX doc_owner IS 'by author';
COMMENT ON SCHEMA other IS 'elsewhere';
"""

INDEXED = {
    "pg_class": "oid relname reltype",
    "pg_attribute": "attrelid",
    "pg_attrdef": "adrelid",
    "pg_index": "indexrelid indrelid",
    "pg_constraint": "oid conname conrelid contypid conindid confrelid",
    "pg_sequence": "seqrelid",
    "pg_depend": "objid refobjid",
    "pg_indexes": "tablename indexname",
    "pg_tables": "tablename",
    "pg_views": "viewname",
    "pg_rewrite": "oid ev_class",
    "pg_type": "oid typname typtype typrelid typelem typarray",
    "pg_enum": "enumtypid",
    "pg_namespace": "oid nspname",
    "pg_description": "objoid",
    "pg_opclass": "opcname opcintype",
    "information_schema.schemata": "schema_name",
    "information_schema.tables": "table_name",
    "information_schema.columns": "table_name",
    "information_schema.views": "table_name",
    "information_schema.table_privileges": "table_name",
    "information_schema.column_privileges": "table_name",
    "information_schema.table_constraints": "table_name constraint_name",
    "information_schema.key_column_usage": "table_name constraint_name",
    "information_schema.constraint_column_usage": "table_name constraint_name",
    "information_schema.referential_constraints": "constraint_name unique_constraint_name",
    "information_schema.check_constraints": "constraint_name",
    "information_schema.sequences": "sequence_name",
}

CONSTRAINTS = """SELECT conname, pg_get_constraintdef(c.oid), a.attname FROM pg_constraint c
    JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = ANY (c.conkey) WHERE c.conrelid = {}::regclass"""

# Each is about one table, whose name takes the place of the braces.
ABOUT_ONE_TABLE = [
    CONSTRAINTS,
    "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = to_regclass({})",
    """SELECT attname, (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum)
        FROM pg_attribute WHERE attrelid = (SELECT oid FROM pg_class WHERE relname = {} AND pg_table_is_visible(oid))""",
    """SELECT i.relname, a.attname, am.amname FROM pg_attribute a, pg_am am, pg_class i, pg_index x, pg_class t
        WHERE t.oid = x.indrelid AND i.oid = x.indexrelid AND a.attrelid = i.oid AND am.oid = i.relam AND t.relname = {}""",
    """SELECT nspname, attname, typname, description FROM pg_namespace n JOIN pg_class c ON c.relnamespace = n.oid
        JOIN pg_attribute a ON a.attrelid = c.oid JOIN pg_type t ON t.oid = a.atttypid
        LEFT JOIN pg_description d ON d.objoid = c.oid AND d.objsubid = a.attnum WHERE c.relname LIKE {}""",
    """SELECT conname, conrelid::regclass::text FROM pg_constraint
        WHERE confrelid IN (SELECT pg_partition_ancestors('acc') UNION ALL VALUES ({}::regclass))""",
    """SELECT relname FROM pg_class c WHERE relname = ANY (ARRAY[{}::text, 'doc_owner', '_doc'])
        AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid)""",
    """SELECT t.constraint_name, k.column_name, u.table_name FROM information_schema.table_constraints t
        JOIN information_schema.key_column_usage k USING (constraint_schema, constraint_name)
        JOIN information_schema.constraint_column_usage u USING (constraint_schema, constraint_name) WHERE t.table_name = {}""",
]

# In these, rows without a partner, or rows with other keys, contribute to the result.
UNRESTRICTED = [
    "SELECT relname, conname FROM pg_class c FULL JOIN (SELECT * FROM pg_constraint WHERE conname = 'doc_pkey') k ON conrelid = c.oid",
    "SELECT relname, conname FROM pg_class c LEFT JOIN pg_constraint ON conrelid = c.oid AND relname = 'doc' AND contype = 'f'",
    "SELECT relname FROM pg_class WHERE oid NOT IN (SELECT indrelid FROM pg_index WHERE indrelid = 'doc'::regclass)",
    "SELECT n FROM (SELECT relname, row_number() OVER (ORDER BY oid) n FROM pg_class) c WHERE relname = 'doc'",
    "SELECT relname FROM (SELECT relname FROM pg_class ORDER BY oid DESC LIMIT 2) c WHERE relname IN ('acc', 'doc_pkey')",
    "SELECT relname FROM pg_class WHERE relname = 'doc' OR relkind = 'S'",
    "SELECT relname FROM pg_class WHERE relname::varchar(3) = 'doc'",
    r"SELECT relname FROM pg_class WHERE relname LIKE 'd_c\_%' OR relname LIKE 'pg\_a%'",
    "WITH c AS (SELECT oid, relname FROM pg_class) SELECT a.relname, b.relname FROM c a, c b WHERE a.relname = 'acc' AND b.oid > a.oid",
    "SELECT (SELECT count(*) FROM pg_class WHERE relname = 'doc'), (SELECT count(*) FROM pg_class WHERE relname = 'acc')",
    """SELECT relname, (SELECT attname FROM pg_attribute WHERE attrelid = c.oid ORDER BY attnum DESC LIMIT 1)
        FROM pg_class c WHERE relname IN ('doc', 'acc', 'names')""",
    "SELECT (SELECT attname FROM pg_attribute WHERE atttypid = t.oid ORDER BY attrelid, attnum LIMIT 1) FROM pg_type t WHERE oid < 26",
    """WITH RECURSIVE up(rel) AS (SELECT '_doc'::regclass::oid UNION SELECT confrelid FROM up JOIN pg_constraint ON conrelid = rel
        JOIN pg_class c ON c.oid = confrelid) SELECT rel::regclass::text FROM up""",
]


@pytest.fixture(scope="module")
def url(server):
    with psycopg.connect(server.url(), autocommit=True) as admin:
        admin.execute("CREATE DATABASE lookups")
        url = psycopg.conninfo.make_conninfo(server.url(), dbname="lookups")
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute(OBJECTS)
        yield url
        admin.execute("DROP DATABASE lookups WITH (FORCE)")


@pytest.fixture
def connection(url):
    with psycopg.connect(url, autocommit=True) as connection:
        yield connection


def rows(connection, query, params=None, prepare=False):
    return sorted(connection.execute(query, params, prepare=prepare).fetchall(), key=repr)


def without_lookups(connection, query):
    connection.execute("SET quiver.enable_optional_rules = off; SET quiver.enable_plan_cache = off")
    found = rows(connection, query)
    connection.execute("RESET quiver.enable_optional_rules; RESET quiver.enable_plan_cache")
    return found


@pytest.mark.slow(share=9)
@pytest.mark.parametrize("relation", INDEXED)
def test_a_lookup_finds_every_row_with_its_key(connection, relation):
    scan = connection.execute(f"SELECT * FROM {relation}")
    names, everything = [column.name for column in scan.description], scan.fetchall()
    assert everything
    for column in INDEXED[relation].split():
        at = names.index(column)
        # The generated rows follow the fixed ones.
        for key in {row[at] for row in everything[:3] + everything[-40:]} - {None}:
            found = connection.execute(
                f"SELECT * FROM {relation} WHERE {column} = %s",
                [str(key)],
                prepare=True,
            ).fetchall()
            assert found == [row for row in everything if row[at] == key], (column, key)


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("query", ABOUT_ONE_TABLE)
def test_repeated_executions_return_the_rows_of_whole_scans(connection, query):
    expected = {name: without_lookups(connection, query.format(f"'{name}'")) for name in ["doc", "acc", "names"]}
    assert expected["doc"]
    for name in [*expected, *expected]:
        assert rows(connection, query.format(f"'{name}'")) == expected[name]
        assert rows(connection, query.format("%s"), [name], prepare=True) == expected[name]


@pytest.mark.parametrize("query", UNRESTRICTED)
def test_rows_that_matter_are_not_left_out(connection, query):
    expected = without_lookups(connection, query)
    assert expected
    for _ in range(3):
        assert rows(connection, query) == expected


@pytest.mark.parametrize("query", ABOUT_ONE_TABLE)
def test_other_tables_generate_no_rows(connection, query):
    def generated():
        plan = connection.execute("EXPLAIN (ANALYZE, VERBOSE) " + query.format("'doc'")).fetchall()
        return [int(count) for count in re.findall(r"rows_generated=(\d+)", str(plan))]

    def create(numbers):
        connection.execute(";".join(f"CREATE TABLE t{n} (id serial PRIMARY KEY)" for n in numbers))

    with connection.transaction(force_rollback=True):
        create(range(10))
        before = generated()
        create(range(10, 20))
        assert before and generated() == before


def test_cached_plans_follow_ddl_and_the_search_path(connection, url):
    def check(*names):
        for _ in range(3):
            assert [row[0] for row in rows(connection, CONSTRAINTS.format("'changing'"))] == list(names)
            assert [
                row[0]
                for row in rows(
                    connection,
                    CONSTRAINTS.format("%s::text"),
                    ["changing"],
                    prepare=True,
                )
            ] == list(names)

    connection.execute("CREATE TABLE changing (a int CONSTRAINT first UNIQUE)")
    check("first")
    with psycopg.connect(url, autocommit=True) as other:
        other.execute("ALTER TABLE changing RENAME CONSTRAINT first TO renamed")
    check("renamed")
    with connection.transaction(force_rollback=True):
        connection.execute("DROP TABLE changing; CREATE TABLE changing (b int CONSTRAINT uncommitted CHECK (b > 0))")
        check("uncommitted")
        connection.execute("CREATE TABLE other.changing (c int CONSTRAINT elsewhere UNIQUE)")
        check("uncommitted")
        connection.execute("SET search_path = other")
        check("elsewhere")
    check("renamed")
    connection.execute("DROP TABLE changing")
    with pytest.raises(psycopg.errors.UndefinedTable):
        check()


def test_a_cast_that_has_not_run_yet_sees_later_ddl(connection):
    with connection.transaction(force_rollback=True):
        connection.execute("CREATE TABLE listed (name text); PREPARE found AS SELECT name::regclass::text FROM listed")
        for _ in range(3):
            assert rows(connection, "EXECUTE found") == []
        connection.execute("CREATE TABLE later (); INSERT INTO listed VALUES ('later')")
        assert rows(connection, "EXECUTE found") == [("later",)]


def test_a_cached_plan_reports_the_current_number_of_rows(connection):
    connection.execute("CREATE TABLE counted (n int)")
    connection.execute("PREPARE size(name) AS SELECT reltuples FROM pg_class WHERE relname = $1")
    for count in range(1, 5):
        connection.execute("INSERT INTO counted VALUES (1)")
        assert rows(connection, "EXECUTE size('counted')") == [(count,)]
    assert rows(
        connection,
        "SELECT generic_plans FROM pg_prepared_statements WHERE name = 'size'",
    ) == [(3,)]
    connection.execute("DROP TABLE counted")


def test_an_error_in_a_filter_is_raised_on_every_execution(connection):
    for _ in range(3):
        with pytest.raises(psycopg.errors.DivisionByZero):
            rows(
                connection,
                "SELECT attname FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE relname = 'doc' AND 1 / relchecks = 1",
            )
