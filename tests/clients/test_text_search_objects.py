"""Text search configurations that change under indexes, between sessions, and across restarts and backups.

PostgreSQL leaves an index as it is when its configuration changes, so most of these answers are Quiver's alone.
"""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from harness import servers, waiting

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif("QUIVER_TEST_DSN" in os.environ, reason="PostgreSQL does not rebuild indexes")

STEM = "ALTER TEXT SEARCH CONFIGURATION own.words ALTER MAPPING FOR asciiword WITH english_stem"
FILL = "INSERT INTO docs SELECT n, (ARRAY['cats', 'a cat', 'dogs', 'birds'])[n % 4 + 1] FROM generate_series({}, {}) n"
CATS = "SELECT count(*) FROM docs WHERE to_tsvector('own.words', body) @@ 'cat'::tsquery"


@pytest.fixture
def db(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("CREATE SCHEMA own; CREATE TEXT SEARCH CONFIGURATION own.words (COPY = simple)")
        yield connection
        connection.execute("DROP SCHEMA own CASCADE")


def one(connection: psycopg.Connection, sql: str):
    return connection.execute(sql).fetchone()[0]


def counts(connection: psycopg.Connection, sql: str = CATS) -> set[int]:
    """The distinct results of a query that runs often enough for its plan and its filter to be cached."""
    return {one(connection, sql) for _ in range(4)}


@pytest.mark.slow(share=6)
@pytest.mark.parametrize("layout", ["", "PARTITION BY HASH (id)"])
@pytest.mark.parametrize(
    "index",
    [
        None,
        "USING gin (to_tsvector('own.words', body))",
        "(id) WHERE to_tsvector('own.words', body) @@ 'cat'::tsquery",
    ],
)
def test_a_query_follows_its_configuration(db, layout, index):
    db.execute(f"CREATE TABLE docs (id int, body text) {layout}")
    for remainder in range(2 if layout else 0):
        db.execute(
            f"CREATE TABLE docs_{remainder} PARTITION OF docs FOR VALUES WITH (MODULUS 2, REMAINDER {remainder})"
        )
    if index:
        db.execute(f"CREATE INDEX docs_words ON docs {index}; COMMENT ON INDEX docs_words IS 'kept'")
    db.execute(FILL.format(1, 2000))
    db.execute("VACUUM docs")
    db.execute(FILL.format(2001, 2400))
    assert counts(db) == {600}
    with db.transaction(force_rollback=True):
        db.execute(STEM)
        assert counts(db) == {1200}
    assert counts(db) == {600}
    db.execute(STEM)
    assert counts(db) == {1200}
    if index:
        assert "docs_" in str(db.execute(f"EXPLAIN {CATS} AND id > 0").fetchall())
        assert one(db, "SELECT obj_description('docs_words'::regclass, 'pg_class')") == "kept"
        db.execute("DROP INDEX docs_words")
        assert one(db, "SELECT count(*) FROM pg_indexes WHERE tablename LIKE 'docs%'") == 0


def test_only_a_change_of_behaviour_rebuilds_an_index(db):
    db.execute("CREATE TEXT SEARCH DICTIONARY own.stems (TEMPLATE = snowball, LANGUAGE = english)")
    db.execute("ALTER TEXT SEARCH CONFIGURATION own.words ALTER MAPPING FOR asciiword WITH own.stems")
    db.execute(
        "CREATE TABLE docs (id int, body text); CREATE INDEX i ON docs USING gin (to_tsvector('own.words', body))"
    )
    db.execute(FILL.format(1, 400))
    oid = "SELECT 'i'::regclass::oid"
    before = one(db, oid)
    db.execute("ALTER TEXT SEARCH DICTIONARY own.stems RENAME TO roots")
    db.execute("CREATE TEXT SEARCH CONFIGURATION own.other (COPY = german)")
    assert (one(db, oid), counts(db)) == (before, {200})
    db.execute("ALTER TEXT SEARCH DICTIONARY own.roots (LANGUAGE = russian)")
    assert one(db, oid) != before
    assert counts(db) == {100}


def test_an_index_takes_its_configuration_from_a_column(db):
    db.execute(
        "CREATE TABLE docs (config regconfig, body text); CREATE INDEX ON docs USING gin (to_tsvector(config, body))"
    )
    db.execute("CREATE TEXT SEARCH CONFIGURATION own.later (COPY = english)")
    db.execute("INSERT INTO docs VALUES ('own.words', 'cats'), ('own.later', 'cats'), ('english', 'cats')")
    db.execute("VACUUM docs")
    query = "SELECT count(*) FROM docs WHERE to_tsvector(config, body) @@ 'cat'::tsquery"
    assert counts(db, query) == {2}
    db.execute(STEM)
    assert counts(db, query) == {3}
    with pytest.raises(psycopg.errors.DependentObjectsStillExist):
        db.execute("DROP TEXT SEARCH CONFIGURATION own.later")
    db.execute("DELETE FROM docs")


def test_a_bm25_index_follows_its_configuration(db):
    db.execute("CREATE EXTENSION IF NOT EXISTS pg_textsearch; CREATE TABLE docs (id int, body text)")
    db.execute("SET search_path = public, own")
    db.execute("CREATE INDEX i ON docs USING bm25 (body) WITH (text_config = 'words')")
    db.execute("RESET search_path")
    db.execute(FILL.format(1, 400))
    db.execute("VACUUM docs")
    matches = "SELECT count(*) FROM (SELECT body <@> 'cat' AS score FROM docs ORDER BY 1 LIMIT 300) s WHERE score < 0"
    assert counts(db, matches) == {100}
    db.execute(STEM)
    assert counts(db, matches) == {200}
    db.execute("ALTER TEXT SEARCH CONFIGURATION own.words RENAME TO terms")
    assert one(db, "SELECT pg_get_indexdef('i'::regclass)").endswith("(text_config='own.terms')")
    for statement in ["DROP TEXT SEARCH CONFIGURATION own.terms", "DROP EXTENSION pg_textsearch"]:
        with pytest.raises(psycopg.errors.DependentObjectsStillExist):
            db.execute(statement)


def test_a_change_cannot_break_a_unique_index(db):
    db.execute("CREATE TABLE docs (body text); INSERT INTO docs VALUES ('cat'), ('cats')")
    db.execute("CREATE UNIQUE INDEX ON docs ((to_tsvector('own.words', body)::text))")
    with pytest.raises(psycopg.errors.UniqueViolation):
        db.execute(STEM)
    db.execute("DELETE FROM docs WHERE body = 'cat'")
    db.execute(STEM)
    with pytest.raises(psycopg.errors.UniqueViolation):
        db.execute("INSERT INTO docs VALUES ('cat')")


def test_a_policy_keeps_the_configuration_that_it_was_created_with(db):
    db.execute("CREATE TABLE docs (body text); SET search_path = public, own")
    db.execute("CREATE POLICY p ON docs USING (to_tsvector('words', body) @@ 'cat'::tsquery)")
    assert "'own.words'::regconfig" in one(db, "SELECT qual FROM pg_policies WHERE policyname = 'p'")
    with pytest.raises(psycopg.errors.DependentObjectsStillExist):
        db.execute("DROP TEXT SEARCH CONFIGURATION words")
    db.execute("DROP TEXT SEARCH CONFIGURATION words CASCADE")
    assert one(db, "SELECT count(*) FROM pg_policies WHERE policyname = 'p'") == 0


@pytest.mark.parametrize(
    "statement",
    [
        "ALTER TEXT SEARCH CONFIGURATION english DROP MAPPING FOR url",
        "CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = ispell, DICTFILE = english, AFFFILE = english)",
        "CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = synonym, SYNONYMS = words)",
        "CREATE TABLE docs (body text) PARTITION BY LIST (length(to_tsvector('own.words', body)))",
    ],
)
def test_what_is_refused(db, statement):
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        db.execute(statement)


@pytest.mark.parametrize("index_comes_first", [True, False])
def test_an_index_is_created_while_its_configuration_changes(server, db, index_comes_first):
    db.execute("CREATE TABLE docs (id int, body text)")
    db.execute(FILL.format(1, 400))
    db.execute("VACUUM docs")
    index = "CREATE INDEX i ON docs USING gin (to_tsvector('own.words', body))"
    first, second = (index, STEM) if index_comes_first else (STEM, index)
    options = f"-c statement_timeout={waiting.PATIENCE}s"
    with psycopg.connect(server.url(), autocommit=True, options=options) as other, ThreadPoolExecutor(1) as pool:
        with db.transaction():
            db.execute(first)
            statement = pool.submit(other.execute, second)
            waiting.until_blocked(db, other.info.backend_pid, statement)
        statement.result()
    assert (one(db, "SELECT count(*) FROM pg_indexes WHERE indexname = 'i'"), counts(db)) == (1, {200})


@pytest.mark.slow
@pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")
def test_objects_outlive_a_restart_and_a_restored_table_gets_the_current_ones(tmp_path):
    backups = tmp_path / "backups"
    with servers.quiver(BINARY, str(tmp_path)) as server, psycopg.connect(server.url(), autocommit=True) as db:
        db.execute("CREATE SCHEMA own; CREATE TEXT SEARCH CONFIGURATION own.words (COPY = simple)")
        db.execute(
            "CREATE TABLE docs (id int, body text); CREATE INDEX ON docs USING gin (to_tsvector('own.words', body))"
        )
        db.execute(FILL.format(1, 400))
        db.execute(f"BACKUP TO '{backups}'")
        db.execute("CHECKPOINT")
        db.execute(STEM)
    with servers.quiver(BINARY, str(tmp_path)) as server, psycopg.connect(server.url(), autocommit=True) as db:
        assert counts(db) == {200}
        db.execute("DROP TABLE docs")
        db.execute(f"RESTORE TABLE docs FROM '{backups}' AS docs")
        assert counts(db) == {200}


@pytest.mark.slow(share=2)
@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (r"\dF own.*", "own|words|"),
        (r"\dF english", "pg_catalog|english|configuration for english language"),
        (r"\dF+ own.words", "asciiword|simple"),
        (
            r"\dFd+ dutch*",
            "pg_catalog|dutch_stem|pg_catalog.snowball|language = 'dutch', stopwords = 'dutch'|snowball stemmer for dutch language",
        ),
        (r"\dFp", "pg_catalog|default|default word parser"),
        (r"\dFp+", "Get next token|prsd_nexttoken|(internal)"),
        (r"\dFt+ snow*", "pg_catalog|snowball|dsnowball_init|dsnowball_lexize|snowball stemmer"),
        (r"\dx unaccent", "unaccent|1.1|own|text search dictionary that removes accents"),
        (r"\dx+ unaccent", "text search dictionary own.unaccent"),
    ],
)
def test_psql_lists_the_objects(server, db, command, expected):
    db.execute("DROP EXTENSION IF EXISTS unaccent CASCADE; CREATE EXTENSION unaccent SCHEMA own")
    listed = subprocess.run(["psql", "-XAt", server.url(), "-c", command], capture_output=True, text=True, check=True)
    assert expected in listed.stdout.splitlines()


def test_a_timeout_ends_a_long_phrase_match(db):
    db.execute(
        "CREATE TABLE docs AS SELECT to_tsvector('simple', string_agg('a' || n, ' ')) v FROM generate_series(1, 16000) n"
    )
    with pytest.raises(psycopg.errors.QueryCanceled):
        db.execute(
            "SET LOCAL statement_timeout = 300; SELECT v @@ (repeat('a:* <-> ', 15000) || 'a:*')::tsquery FROM docs"
        )


def test_a_domain_depends_on_an_extension(db):
    with pytest.raises(psycopg.errors.DependentObjectsStillExist):
        db.execute(
            "CREATE EXTENSION IF NOT EXISTS pg_trgm; CREATE DOMAIN own.feline text CHECK (VALUE % 'cat'); DROP EXTENSION pg_trgm"
        )


def test_a_new_collation_cannot_change_the_rows_of_a_unique_index(db):
    db.execute("CREATE TABLE docs (id int, name text); CREATE UNIQUE INDEX ON docs (id) WHERE name < 'b'")
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        db.execute('ALTER TABLE docs ALTER name TYPE text COLLATE "de_DE"')
