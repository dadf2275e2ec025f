"""Models and the columns that they fill, against mocks of the providers. No test calls a provider's real service."""

import itertools
import json
import os
import time
from collections.abc import Iterator
from pathlib import Path

import model_mocks
import numpy
import psycopg
import pytest
from harness import metrics, nodes, runs, servers, waiting
from model_mocks import COMMIT, KEY, REFUSED, Provider, Response, error, vector_of

pytestmark = pytest.mark.skipif("QUIVER_TEST_DSN" in os.environ, reason="PostgreSQL has no models")

MINILM = "Xenova/all-MiniLM-L6-v2"
Connection = psycopg.Connection


@pytest.fixture(scope="module")
def mock() -> Iterator[Provider]:
    with model_mocks.provider() as provider:
        yield provider


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("models")


@pytest.fixture(scope="module")
def server(mock: Provider, folder: Path) -> Iterator[servers.Server]:
    options = ["--models-from", f"{mock.url}/v1,{folder}/allowed,huggingface"]
    with servers.quiver(nodes.binary(), str(folder), options=options) as started:
        yield started


def create_model(db: Connection, mock: Provider, name: str = "m", **options: object) -> None:
    options = {"provider": "openai", "model": "mock", "endpoint": f"{mock.url}/v1", "api_key": KEY} | options
    db.execute(f"CREATE MODEL {name} ({', '.join(f'{key} = {str(it)!r}' for key, it in options.items())})")


@pytest.fixture
def db(admin: Connection, mock: Provider, empty_database: None) -> Connection:
    """A superuser's connection to a database that has only the model `m`."""
    for (name,) in rows(admin, "SELECT name FROM quiver.models"):
        admin.execute(f"DROP MODEL {name}")
    mock.reset()
    create_model(admin, mock)
    return admin


@pytest.fixture
def app(server: servers.Server, db: Connection) -> Iterator[Connection]:
    """The connection of an ordinary role."""
    db.execute("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app")
    with psycopg.connect(server.url(), user="app", autocommit=True) as connection:
        yield connection
    db.execute("DROP OWNED BY app CASCADE; DROP ROLE app")


def rows(db: Connection, query: str, *parameters: object) -> list[tuple]:
    return db.execute(query, parameters or None).fetchall()


def value(db: Connection, expression: str, *parameters: object) -> object:
    return rows(db, f"SELECT {expression}", *parameters)[0][0]


def failure(db: Connection, statement: str) -> tuple[str | None, str]:
    with pytest.raises(psycopg.Error) as raised:
        db.execute(statement)
    return raised.value.sqlstate, str(raised.value)


def create_docs(db: Connection, function: str, key: str = "PRIMARY KEY", rest: str = "") -> None:
    column = f"v vector(4) GENERATED ALWAYS AS ({function}('m', body)) STORED"
    db.execute(f"CREATE TABLE docs (id int {key}, body text, n int, {column}) {rest}")


def wrong_rows(db: Connection, table: str = "docs", text: str = "body") -> list[int]:
    """The rows whose vectors are not those of their texts."""
    found = rows(db, f"SELECT id, {text}, v::real[] FROM {table} ORDER BY id")
    assert found
    return [key for key, body, vector in found if vector != (vector_of(body) if body else None)]


def sent(mock: Provider) -> list[str]:
    return sorted(text for texts in mock.taken() for text in texts)


def until_embedded(db: Connection) -> None:
    waiting.until(
        "no row is pending", lambda: value(db, "bool_and(pending IS NOT DISTINCT FROM 0) FROM quiver.embeddings")
    )


@pytest.mark.parametrize(("provider", "sizes"), [("openai", [88, 512]), ("cohere", [24, *[96] * 6])])
def test_rows_are_sent_in_batches(db: Connection, mock: Provider, provider: str, sizes: list[int]) -> None:
    create_model(db, mock, "other", provider=provider)
    found = rows(
        db, "SELECT t, embed('other', t)::real[] FROM (SELECT (g % 600)::text t FROM generate_series(1, 700) g) s"
    )
    assert len(found) == 700 and all(vector == vector_of(text) for text, vector in found)
    assert sorted(map(len, mock.taken())) == sizes
    assert rows(db, "SELECT embed('other', ''), embed('other', NULL), embed_query(NULL, 'a')") == [(None,) * 3]
    assert mock.taken() == []


def test_options_reach_the_provider(db: Connection, mock: Provider) -> None:
    create_model(db, mock, "short", dimensions=2, query_prefix="query: ", document_prefix="passage: ")
    assert value(db, "embed('short', 'a')::real[]") == vector_of("passage: a")[:2]
    assert value(db, "embed_query('short', 'a')::real[]") == vector_of("query: a")[:2]
    create_model(db, mock, "co", provider="cohere", dimensions=3)
    mock.reset()
    assert rows(db, "SELECT vector_dims(embed('co', 'a')), vector_dims(embed_query('co', 'a'))") == [(3, 3)]
    assert [it.body["input_type"] for it in mock.requests] == ["search_document", "search_query"]


def test_wrong_definitions_are_refused(db: Connection, mock: Provider) -> None:
    own = f"endpoint = '{mock.url}/v1'"
    table = "CREATE TABLE t (body text, v {} GENERATED ALWAYS AS ({}) STORED {})".format
    for statement, state in [
        (f"CREATE MODEL m (provider = 'openai', model = 'mock', {own})", "42710"),
        (f"CREATE MODEL x (provider = 'other', model = 'mock', {own})", "22023"),
        (f"CREATE MODEL x (provider = 'openai', {own})", "22023"),
        ("ALTER MODEL m SET (pooling = 'cls')", "22023"),
        ("ALTER MODEL m SET (batch_size = 0)", "22023"),
        ("DROP MODEL x", "42704"),
        ("SELECT embed('x', 'a')", "42704"),
        ("SELECT embed('m', 1)", "42883"),
        (table("vector", "embed('x', body)", ""), "42704"),
        (table("text", "embed('m', body)", ""), "42804"),
        (table("vector", "embed(body, body)", ""), "42P17"),
        (table("vector", "embed_query('m', body)", ""), "42P17"),
        (table("vector", "l2_normalize(embed('m', body))", ""), "42P17"),
        (table("vector", "embed('m', body || now())", ""), "42P17"),
        (table("vector", "embed_async('m', body)", "NOT NULL"), "42P17"),
    ]:
        assert failure(db, statement)[0] == state, statement
    assert mock.taken() == []


def test_a_batch_is_repeated_whole_after_a_passing_error(db: Connection, mock: Provider) -> None:
    mock.planned = [error(503), error(429, retry_after="1")]
    begun = time.monotonic()
    assert value(db, "count(embed('m', g::text)) FROM generate_series(1, 3) g") == 3
    assert time.monotonic() - begun >= 1
    assert mock.taken() == [["1", "2", "3"]] * 3


@pytest.mark.parametrize(
    ("response", "state", "words"),
    [
        (error(429, retry_after="3600"), "58030", "429"),
        (error(429, "You exceeded your current quota", "insufficient_quota"), "39000", "quota"),
        (error(404, f"no such model for {KEY}"), "39000", "no such model"),
        (error(401, KEY[:-4]), "39000", "api_key"),
        (Response(200, b"<html>"), "39000", "not JSON"),
        (Response(200, {"data": []}), "39000", "one vector for each text"),
    ],
    ids=["rate limit", "no credit", "no model", "wrong key", "no JSON", "no vector"],
)
def test_errors_of_a_provider(db: Connection, mock: Provider, response: Response, state: str, words: str) -> None:
    create_docs(db, "embed")
    db.execute("INSERT INTO docs VALUES (1, 'a')")
    mock.reset()
    mock.outage, begun = response, time.monotonic()
    found, message = failure(db, "SELECT id FROM docs ORDER BY v <-> embed_query('m', 'fails') LIMIT 1")
    assert found == state and words in message and KEY[:-4] not in message
    # A statement remembers a failure for a second.
    assert 1 <= len(mock.taken()) <= 1 + time.monotonic() - begun


def test_a_wrong_option_is_not_taken_for_a_bad_text(db: Connection, mock: Provider) -> None:
    create_model(db, mock, "wrong", model="other")
    state, message = failure(db, "SELECT embed('wrong', g::text) FROM generate_series(1, 50) g")
    assert state == "22000" and "invalid model" in message
    assert len(mock.taken()) == 2


def test_a_call_can_be_cancelled(server: servers.Server, db: Connection, mock: Provider) -> None:
    create_docs(db, "embed")
    with mock.stalled(), psycopg.connect(server.url(), autocommit=True, options="-c statement_timeout=300") as hasty:
        for statement in ["SELECT embed_query('m', 'slow')", "INSERT INTO docs VALUES (1, 'slow')"]:
            assert failure(hasty, statement)[0] == "57014"


def test_a_query_is_embedded_once_and_keeps_its_index(db: Connection, mock: Provider) -> None:
    db.execute("CREATE TABLE docs (id int PRIMARY KEY, body text)")
    db.execute("INSERT INTO docs SELECT g, 'text ' || g FROM generate_series(1, 600) g")
    db.execute("ALTER TABLE docs ADD v vector(4) GENERATED ALWAYS AS (embed('m', body)) STORED")
    assert len(sent(mock)) == 600 and wrong_rows(db) == []
    db.execute("CREATE INDEX nearest ON docs USING hnsw (v vector_l2_ops)")
    search = "SELECT id FROM docs ORDER BY v <-> embed_query('m', {}) LIMIT 1".format
    assert "nearest" in str(rows(db, "EXPLAIN " + search("'text 1'")))
    for key in range(1, 9):
        assert db.execute(search("%s"), [f"text {key}"], prepare=True).fetchall() == [(key,)]
        assert rows(db, search(f"'text {key}'")) == [(key,)]
    assert mock.taken() == [[f"text {key}"] for key in range(1, 9)]
    scans = "idx_scan FROM pg_stat_user_indexes WHERE indexrelname = 'nearest'"
    waiting.until("all searches have used the index", lambda: value(db, scans) >= 16)


def test_rerank_scores_the_candidates_in_one_request(db: Connection, mock: Provider) -> None:
    create_model(db, mock, "ranker", provider="cohere")
    create_docs(db, "embed")
    db.execute("INSERT INTO docs VALUES (1, 'red hat'), (2, 'red boots'), (3, 'socks'), (4, '')")
    db.execute("SELECT embed_query('m', 'red boots')")
    mock.reset()
    candidates = "(SELECT * FROM docs ORDER BY v <-> embed_query('m', $1) LIMIT 4) c"
    for output, expected in [("id", [(2,), (1,)]), ("id, rerank('ranker', $1, body)", [(2, -2), (1, -1)])]:
        # Another definition has no cached scores.
        db.execute(f"ALTER MODEL ranker SET (query_prefix = '{len(output)}')")
        query = f"SELECT {output} FROM {candidates} ORDER BY rerank('ranker', $1, body) LIMIT 2"
        assert psycopg.RawCursor(db).execute(query, ["red boots"]).fetchall() == expected
        assert [sorted(it) for it in mock.taken()] == [["red boots", "red hat", "socks"]]


def test_only_new_texts_are_embedded(db: Connection, mock: Provider) -> None:
    create_docs(db, "embed")
    upsert = "ON CONFLICT (id) DO UPDATE SET body = excluded.body"
    for statement, texts in [
        ("INSERT INTO docs VALUES (1, 'a'), (2, 'b'), (3, 'b'), (4, ''), (5, NULL)", ["a", "b"]),
        ("UPDATE docs SET n = 1", []),
        ("VACUUM docs", []),
        ("UPDATE docs SET body = lower(body), v = DEFAULT", []),
        ("UPDATE docs SET body = 'c' WHERE id = 1", ["c"]),
        ("UPDATE docs SET body = CASE body WHEN 'b' THEN 'c' ELSE 'b' END WHERE id < 3", []),
        (f"INSERT INTO docs VALUES (1, 'b'), (2, 'd'), (6, 'e') {upsert}", ["d", "e"]),
        ("INSERT INTO docs VALUES (6, 'e') ON CONFLICT DO NOTHING", []),
        (f"INSERT INTO docs VALUES (6, 'e') {upsert} || 'f'", ["ef"]),
        (
            (
                "MERGE INTO docs USING (VALUES (1, 'b'), (2, 'g'), (7, 'h')) s (id, body) ON s.id = docs.id "
                "WHEN MATCHED THEN UPDATE SET body = s.body WHEN NOT MATCHED THEN INSERT VALUES (s.id, s.body)"
            ),
            ["g", "h"],
        ),
        ("UPDATE docs SET body = NULL WHERE id = 7", []),
        ("ALTER TABLE docs ALTER n TYPE bigint", []),
    ]:
        db.execute(statement)
        assert (sent(mock), wrong_rows(db)) == (texts, []), statement
    with db.cursor().copy("COPY docs (id, body) FROM STDIN") as copy:
        copy.write("8\ti\n9\tj\n")
    assert (mock.taken(), wrong_rows(db)) == ([["i", "j"]], [])
    state, message = failure(db, f"INSERT INTO docs VALUES (10, 'k'), (11, '{REFUSED}')")
    assert state == "22000" and "maximum context length" in message
    assert value(db, "count(*) FROM docs") == 9


def test_a_column_follows_renames_and_holds_its_model(db: Connection, mock: Provider) -> None:
    column = "v halfvec(4) GENERATED ALWAYS AS (embed('m', title || ': ' || body)) STORED"
    db.execute(f"CREATE TABLE docs (id int, title varchar(9), body text, {column})")
    db.execute("INSERT INTO docs VALUES (1, 'a', 'b')")
    db.execute("ALTER TABLE docs RENAME body TO content; ALTER TABLE docs RENAME TO notes")
    db.execute("CREATE TABLE copied CLONE notes")
    db.execute("INSERT INTO copied VALUES (2, 'c', 'd')")
    assert (sent(mock), wrong_rows(db, "copied", "title || ': ' || content")) == (["a: b", "c: d"], [])
    for statement in ["DROP MODEL m", "ALTER MODEL m SET (model = 'other')", "ALTER MODEL m SET (dimensions = 2)"]:
        assert failure(db, statement)[0] == "2BP01"
    db.execute("ALTER MODEL m SET (batch_size = 7)")
    db.execute("ALTER TABLE notes ALTER v DROP EXPRESSION; DROP MODEL m CASCADE")
    assert wrong_rows(db, "notes", "title || ': ' || content") == []
    assert failure(db, "SELECT v FROM copied")[0] == "42703"


def test_a_user_defined_function_keeps_its_name(db: Connection) -> None:
    for name, parameters, arguments in [("embed", "text, text", "'m', 'a'"), ("chunk_text", "text", "'a'")]:
        db.execute(f"CREATE FUNCTION {name}({parameters}) RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT 'own'$$")
        db.execute(f"CREATE TABLE t (id int, v text GENERATED ALWAYS AS ({name}({arguments})) STORED)")
        assert rows(db, f"INSERT INTO t VALUES (1) RETURNING v, {name}({arguments})") == [("own", "own")]
        db.execute(f"DROP TABLE t; DROP FUNCTION {name}")


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("shape", ["key", "no key", "partitions with a key", "partitions"])
def test_a_background_column_is_filled(db: Connection, mock: Provider, shape: str) -> None:
    key = "PRIMARY KEY" if shape in ["key", "partitions with a key"] else ""
    rest = "PARTITION BY RANGE (id)" if "partitions" in shape else ""
    db.execute(f"CREATE TABLE docs (id int {key}, body text, n int) {rest}")
    if rest:
        db.execute("CREATE TABLE low PARTITION OF docs FOR VALUES FROM (0) TO (9)")
        db.execute("CREATE TABLE high PARTITION OF docs DEFAULT")
    db.execute("INSERT INTO docs SELECT g, nullif(g, 5) FROM generate_series(1, 20) g")
    db.execute("ALTER TABLE docs ADD v vector(4) GENERATED ALWAYS AS (embed_async('m', body)) STORED")
    until_embedded(db)
    assert (len(sent(mock)), wrong_rows(db)) == (19, [])
    assert rows(db, "UPDATE docs SET id = 30, n = 1 WHERE id = 1 RETURNING v IS NULL") == [(False,)]
    assert rows(db, "UPDATE docs SET body = 'new' WHERE id = 2 RETURNING v IS NULL") == [(True,)]
    db.execute(f"INSERT INTO {'high' if rest else 'docs'} VALUES (31, 'last')")
    until_embedded(db)
    assert (sent(mock), wrong_rows(db)) == (["last", "new"], [])


def test_a_vector_never_belongs_to_an_older_text(server: servers.Server, db: Connection, mock: Provider) -> None:
    create_docs(db, "embed_async")
    with psycopg.connect(server.url()) as holder:
        with mock.stalled():
            db.execute("INSERT INTO docs VALUES (1, 'old'), (2, 'locked'), (3, 'deleted')")
            waiting.until("the worker calls the model", lambda: mock.requests)
            db.execute("UPDATE docs SET body = 'new' WHERE id = 1; DELETE FROM docs WHERE id = 3")
            holder.execute("SELECT FROM docs WHERE id = 2 FOR UPDATE")
        waiting.until("the other row is filled", lambda: value(db, "count(v) FROM docs"))
        assert wrong_rows(db) == [2]
    until_embedded(db)
    assert (sent(mock), wrong_rows(db)) == (["deleted", "locked", "new", "old"], [])


def test_a_bad_row_does_not_block_the_others(db: Connection, mock: Provider) -> None:
    create_docs(db, "embed_async")
    with db.transaction():
        db.execute(
            f"INSERT INTO docs SELECT g, CASE g WHEN 7 THEN '{REFUSED}' ELSE 't' || g END, g FROM generate_series(1, 16) g"
        )
        db.execute("ALTER TABLE docs ADD CONSTRAINT not_nine CHECK (n <> 9) NOT VALID")
    until_embedded(db)
    assert wrong_rows(db) == [7, 9]
    assert rows(db, "SELECT * FROM quiver.embeddings") == [("public", "docs", "v", "m", 0, 2, None)]
    failures = dict(rows(db, "SELECT key, error FROM quiver.embedding_failures"))
    assert "maximum context length" in failures["7"] and "not_nine" in failures["9"]
    mock.reset()
    # The second row has the text of the row that violates the constraint.
    db.execute("INSERT INTO docs VALUES (17, 'more'), (18, 't9')")
    until_embedded(db)
    db.execute("UPDATE docs SET body = 'shorter' WHERE id = 7")
    until_embedded(db)
    assert (sent(mock), wrong_rows(db)) == (["more", "shorter", "t9"], [9])
    if runs.IS_LONG:
        db.execute("DELETE FROM docs WHERE id = 9")
        waiting.until("the deleted row is not listed", lambda: not rows(db, "SELECT FROM quiver.embedding_failures"))


def test_a_row_whose_check_cannot_be_computed_does_not_block_the_others(db: Connection, mock: Provider) -> None:
    create_docs(db, "embed_async")
    with db.transaction():
        db.execute("INSERT INTO docs SELECT g, 't' || g, g FROM generate_series(1, 4) g")
        db.execute("ALTER TABLE docs ADD CHECK (1 / (n - 3) < 5) NOT VALID")
    until_embedded(db)
    assert wrong_rows(db) == [3]
    assert "division by zero" in value(db, "error FROM quiver.embedding_failures")


def test_a_column_of_the_wrong_size_reports_it(db: Connection, mock: Provider) -> None:
    db.execute("CREATE TABLE docs (body text, v vector(3) GENERATED ALWAYS AS (embed_async('m', body)) STORED)")
    db.execute("INSERT INTO docs VALUES ('a')")
    message = waiting.until("the view shows an error", lambda: value(db, "error FROM quiver.embeddings"))
    assert "expected 3 dimensions, not 4" in message
    db.execute("ALTER TABLE docs ALTER v TYPE vector(4)")
    until_embedded(db)
    assert (sent(mock), value(db, "count(v) FROM docs")) == (["a"], 1)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.long)])
def test_the_backlog_survives_an_outage_and_a_crash(tmp_path: Path, count: int) -> None:
    with (
        model_mocks.provider() as mock,
        nodes.cluster(nodes.binary(), str(tmp_path), count, options=["--models-from", mock.url]) as cluster,
    ):
        with cluster.connect(leader := cluster.leader()) as db:
            create_model(db, mock)
            create_docs(db, "embed_async")
            db.execute("INSERT INTO docs VALUES (1, 'before')")
            until_embedded(db)
            mock.outage = error(503, retry_after="60")
            db.execute("INSERT INTO docs VALUES (2, 'during'), (3, 'too')")
            assert "503" in waiting.until("the view shows an error", lambda: value(db, "error FROM quiver.embeddings"))
            assert metrics.of(cluster.node(leader))["quiver_embeddings_pending"] == 2
        cluster.kill(leader)
        mock.reset()
        if count == 1:
            cluster.start(leader)
        cluster.wait_for("all rows are filled", lambda: cluster.execute("SELECT count(v) FROM docs") == [(3,)])
        assert sent(mock) == ["during", "too"]
        for node in cluster.running():
            with cluster.connect(node.number) as db:
                until_embedded(db)
                assert wrong_rows(db) == []
                assert value(db, "id FROM docs ORDER BY v <-> embed_query('m', 'too') LIMIT 1") == 3


def test_a_role_needs_usage(db: Connection, app: Connection) -> None:
    create_docs(db, "embed")
    db.execute("GRANT INSERT ON docs TO app")
    # The table's owner has the privilege.
    app.execute("INSERT INTO docs VALUES (1, 'a')")
    own_table = "CREATE TABLE own (body text, v vector GENERATED ALWAYS AS (embed('m', body)) STORED)"
    for statement in ["SELECT embed('m', 'a')", "SELECT rerank('m', 'a', 'b')", own_table]:
        assert failure(app, statement)[0] == "42501"
    db.execute("GRANT USAGE ON MODEL m TO app")
    app.execute(own_table)
    uses = ["SELECT embed_query('m', 'a')", "INSERT INTO own VALUES ('a')"]
    for statement in uses * 7:
        app.execute(statement)
    for statement in ["ALTER MODEL m SET (batch_size = 1)", "DROP MODEL m", "GRANT USAGE ON MODEL m TO PUBLIC"]:
        assert failure(app, statement)[0] == "42501"
    assert rows(app, "SELECT name, has_api_key, users FROM quiver.models") == [("m", True, ["app"])]
    db.execute("REVOKE USAGE ON MODEL m FROM app")
    for statement in uses:
        assert failure(app, statement)[0] == "42501"


def test_the_worker_writes_as_the_owner(db: Connection, app: Connection, mock: Provider) -> None:
    db.execute("GRANT USAGE ON MODEL m TO app")
    create_docs(app, "embed_async")
    app.execute("CREATE TABLE writers (name text)")
    with mock.stalled():
        app.execute("INSERT INTO docs VALUES (1, 'a')")
        waiting.until("the worker calls the model", lambda: mock.requests)
        body = "BEGIN INSERT INTO public.writers VALUES (current_user); RETURN NULL; END"
        app.execute(f"CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $${body}$$")
        app.execute("CREATE TRIGGER note AFTER UPDATE ON docs FOR EACH ROW EXECUTE FUNCTION note()")
        app.execute("CREATE TRIGGER ordinary AFTER UPDATE ON docs FOR EACH ROW EXECUTE FUNCTION note()")
        app.execute("ALTER TABLE docs ENABLE ALWAYS TRIGGER note")
        app.execute("ALTER TABLE docs ADD CHECK (v IS NULL OR current_user = 'app')")
    until_embedded(app)
    assert (wrong_rows(app), rows(app, "TABLE writers")) == ([], [("app",)])


def test_policies_hide_no_row_from_the_worker(db: Connection, app: Connection) -> None:
    db.execute("GRANT USAGE ON MODEL m TO app")
    create_docs(app, "embed_async")
    app.execute("ALTER TABLE docs ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
    db.execute("INSERT INTO docs VALUES (1, 'a')")
    until_embedded(db)
    assert (wrong_rows(db), rows(app, "TABLE docs")) == ([], [])


def test_only_allowed_endpoints_are_contacted(db: Connection, mock: Provider, folder: Path) -> None:
    with model_mocks.provider() as other:
        for endpoint in [f"{other.url}/v1", f"{mock.url}/v10", f"{mock.url}/v1/../v2"]:
            assert failure(db, f"ALTER MODEL m SET (endpoint = '{endpoint}')")[0] == "42501"
            local = f"CREATE MODEL x (provider = 'local', model = 'a/b', endpoint = '{endpoint}')"
            assert failure(db, local)[0] == "42501"
        assert mock.requests == []
        mock.planned = [Response(307, headers=(("Location", f"{other.url}/v1/embeddings"),))]
        assert failure(db, "SELECT embed('m', g::text) FROM generate_series(1, 2) g")[0] == "42501"
        assert other.requests == []
    mock.planned = [Response(307, headers=(("Location", "/v1/moved/embeddings"),))]
    assert value(db, "embed('m', 'a')::real[]") == vector_of("a")
    outside = model_mocks.write_tiny_model(folder / "outside")
    (folder / "allowed").mkdir(exist_ok=True)
    (folder / "allowed" / "link").symlink_to(outside)
    for path in [outside, folder / "allowed/../outside", folder / "allowed/link"]:
        assert failure(db, f"CREATE MODEL x (provider = 'local', model = '{path}')")[0] == "42501"


def test_a_redirect_to_another_origin_gets_no_key(mock: Provider) -> None:
    mock.reset()
    with (
        model_mocks.provider() as other,
        servers.quiver(nodes.binary(), options=["--models-from", f"{mock.url},{other.url}"]) as server,
        psycopg.connect(server.url(), autocommit=True) as db,
    ):
        create_model(db, mock)
        mock.outage = Response(307, headers=(("Location", f"{other.url}/v1/embeddings"),))
        assert failure(db, "SELECT embed('m', 'a')")[0] == "39000"
        assert {it.authorization for it in other.requests} == {None}


def test_a_key_is_shown_nowhere(server: servers.Server, db: Connection, mock: Provider, folder: Path) -> None:
    seen = []
    with psycopg.connect(server.url(), autocommit=True, options="-c log_statement=all") as logged:
        logged.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        for statement in [
            f"CREATE MODEL logged (provider = 'openai', model = 'mock', endpoint = '{mock.url}/v1', api_key = '{KEY}')",
            f"ALTER MODEL m SET (API_KEY=$k${KEY}$k$)",
            f"DO $$ BEGIN EXECUTE 'ALTER MODEL m SET (api_key = ''{KEY}'')'; END $$",
            f"ALTER MODEL m SET (api_key = '{KEY}x')",
        ]:
            logged.execute(statement)
            seen += rows(db, "SELECT query FROM pg_stat_activity")
        seen += failure(logged, "SELECT embed('m', 'a')") + failure(logged, f"ALTER MODEL m SET (api_key = '{KEY} ')")
        seen += (failure(logged, f'ALTER MODEL m SET (api_key = "{KEY}")')[0], rows(db, "TABLE pg_stat_activity"))
    seen += rows(db, "SELECT query FROM pg_stat_statements") + rows(db, "TABLE quiver.models")
    log = (folder / "log").read_text()
    assert "CREATE MODEL logged" in log and "CREATE MODEL logged" in str(seen)
    assert KEY not in log and KEY not in str(seen)


def test_a_local_model_pools_and_ranks(db: Connection, folder: Path) -> None:
    tiny = f"provider = 'local', model = '{model_mocks.write_tiny_model(folder / 'allowed' / 'tiny')}'"
    db.execute(f"CREATE MODEL unit ({tiny}); CREATE MODEL mean ({tiny}, normalize = false, max_tokens = 8)")
    db.execute(f"CREATE MODEL cls ({tiny}, pooling = 'cls'); CREATE MODEL ranker ({tiny}, file = 'ranker.onnx')")
    # The texts differ in length, so the shorter ones are padded.
    texts = "FROM unnest(ARRAY['red', 'red boots', repeat('boots ', 50)]) t"
    means = [it for (it,) in rows(db, f"SELECT embed('mean', t)::real[] {texts}")]
    assert numpy.allclose(means, [[1, 2], [2, 2], [30 / 8, 18 / 8]])
    assert numpy.allclose(value(db, "embed('unit', 'red boots')::real[]"), [0.5**0.5] * 2)
    assert value(db, "embed('cls', 'red boots')::real[]") == [0, 1]
    assert rows(db, f"SELECT rerank('ranker', 'red', t) {texts}") == [(-3,), (-8,), (-250,)]
    assert failure(db, "SELECT rerank('unit', 'red', 'boots')")[0] == "39000"
    assert failure(db, f"CREATE MODEL x ({tiny}, file = 'absent.onnx')")[0] == "58P01"
    assert failure(db, f"CREATE MODEL x ({tiny}, file = 'tokenizer.json')")[0] == "39000"


def test_a_download_is_pinned_to_a_commit(db: Connection, mock: Provider, folder: Path) -> None:
    mock.files = model_mocks.tiny_files() | {
        "1_Pooling/config.json": json.dumps({"pooling_mode_cls_token": True}).encode()
    }
    create_model(db, mock, "hub", provider="local", model="acme/tiny")
    assert f"revision={COMMIT}" in value(db, "options FROM quiver.models WHERE name = 'hub'")
    assert {it.path.split("/")[5] for it in mock.requests[1:]} == {COMMIT}
    assert (folder / "data/models/acme/tiny" / COMMIT / "onnx/model.onnx").exists()
    mock.reset()
    assert value(db, "embed('hub', 'red boots')::real[]") == [0, 1]
    assert mock.requests == []


@pytest.mark.long
def test_minilm_agrees_with_onnxruntime(db: Connection, folder: Path) -> None:
    import onnxruntime
    from tokenizers import Tokenizer

    db.execute(f"CREATE MODEL minilm (provider = 'local', model = '{MINILM}', max_tokens = 128)")
    [files] = (folder / "data/models" / MINILM).iterdir()
    tokenizer = Tokenizer.from_file(str(files / "tokenizer.json")).compile()
    reference = onnxruntime.InferenceSession(files / "onnx/model.onnx")
    texts = ["warm boots", " ", "Größe 42, très chaud 冬 🥾", "A longer text, which is cut after some words. " * 40]
    found = rows(db, "SELECT t, embed('minilm', t)::real[] FROM unnest(%s::text[]) t", texts)
    for text, vector in found:
        tokens = tokenizer.encode(text)
        inputs = {"input_ids": tokens.ids, "attention_mask": tokens.attention_mask, "token_type_ids": tokens.type_ids}
        output = reference.run(None, {name: [it] for name, it in inputs.items()})[0][0]
        expected = numpy.average(output, axis=0, weights=tokens.attention_mask)
        assert numpy.dot(vector, expected) / numpy.linalg.norm(expected) > 0.9999, text


def test_chunks_cover_a_text(admin: Connection) -> None:
    def chunks(*arguments: object) -> list[str]:
        return [it for (it,) in rows(admin, f"SELECT chunk_text({', '.join(['%s'] * len(arguments))})", *arguments)]

    assert chunks("One two three. Four five six", 20, 7) == ["One two three.", "three. Four five six"]
    assert chunks("First one.\n\nSecond. Third", 22, 0) == ["First one.", "Second. Third"]
    assert chunks("äöüäöüä", 4, 1) == ["äöüä", "äöüä"]
    assert chunks(" \n") == chunks(None) == chunks("a", None) == []
    words = [f"w{at}" for at in range(2_000)]
    found = chunks(" ".join(words))
    assert list(dict.fromkeys(" ".join(found).split())) == words
    assert all(900 < len(it) <= 1_000 for it in found[:-1])
    assert all(later[:80] in earlier[-100:] for earlier, later in itertools.pairwise(found))
    numbered = (
        "SELECT id, n, c FROM (VALUES (1, 'a b'), (2, 'c')) t (id, body), chunk_text(body, 1) WITH ORDINALITY u (c, n)"
    )
    assert sorted(rows(admin, numbered)) == [(1, 1, "a"), (1, 2, "b"), (2, 1, "c")]
    for arguments, state in [("'a', 0", "22023"), ("'a', 10, 6", "22023"), ("'a', 10, -1", "22023"), ("", "42883")]:
        assert failure(admin, f"SELECT chunk_text({arguments})")[0] == state
