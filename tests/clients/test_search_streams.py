"""Pages, cursors, bounds and volatile filters over an approximate index that misses many rows."""

import re

import numpy as np
import psycopg
import pytest
from harness import runs
from pgvector.psycopg import register_vector

ROWS, DIM, QUERIES = 6_000, 24, runs.sized(4, 40)
RANDOM = np.random.default_rng(runs.SEED)
VECTORS = RANDOM.random((ROWS, DIM), dtype=np.float32)


@pytest.fixture(scope="module")
def db(server, admin):
    admin.execute("CREATE DATABASE streams")
    with psycopg.connect(server.url(), dbname="streams", autocommit=True) as db:
        db.execute("CREATE EXTENSION IF NOT EXISTS vector")
        register_vector(db)
        db.execute(f"CREATE TABLE chunks (id int PRIMARY KEY, doc int, title text, body text, v vector({DIM}))")
        with db.cursor().copy("COPY chunks FROM STDIN (FORMAT binary)") as copy:
            copy.set_types(["int4", "int4", "text", "text", "vector"])
            for id, vector in enumerate(VECTORS):
                title = None if id % 50 == 3 else f"t{id % 7}" + " x" * (id % 5)
                copy.write_row((id, id // 5, title, f"w{id % 11} w{id % 13}" + " pad" * (id % 37), vector))
        db.execute("CREATE TABLE docs AS SELECT g AS id, 'doc ' || g AS name FROM generate_series(0, 1199) g")
        db.execute("ALTER TABLE docs ADD PRIMARY KEY (id)")
        # With so few links, a search for more rows often finds a row that a search for fewer has missed.
        db.execute("CREATE INDEX near ON chunks USING hnsw (v vector_l2_ops) WITH (m = 4, ef_construction = 8)")
        db.execute("CREATE INDEX bodies ON chunks USING bm25 (body) WITH (text_config = 'english_technical')")
        db.execute("CREATE INDEX titles ON chunks USING bm25 (title) WITH (text_config = 'simple')")
        db.execute("VACUUM")
        db.execute("SET hnsw.ef_search = 10")
        db.execute("CREATE FUNCTION is_odd(id int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN id % 2 = 1; END'")
        yield db
    admin.execute("DROP DATABASE streams WITH (FORCE)")


def near(number):
    return f"v <-> '{VECTORS[number].tolist()}'"


def ids(db, sql):
    return [row[0] for row in db.execute(sql)]


def plan(db, sql):
    return "\n".join(ids(db, f"EXPLAIN {sql}"))


def by_distance(number):
    return np.linalg.norm(VECTORS.astype(float) - VECTORS[number], axis=1).argsort().tolist()


PAGED = {
    "plain": "SELECT id FROM chunks ORDER BY {near}",
    "two keys": "SELECT id FROM chunks ORDER BY {near}, id",
    "next row": "SELECT id, lead(id) OVER (ORDER BY {near}) FROM chunks ORDER BY {near}",
    "running total": "SELECT id, sum(doc) OVER (ORDER BY {near} ROWS UNBOUNDED PRECEDING) FROM chunks ORDER BY {near}",
    "sets": "SELECT unnest(ARRAY[id]) FROM chunks ORDER BY {near}",
    "filtered": "SELECT id FROM chunks WHERE body NOT LIKE 'w3 %' ORDER BY {near}",
    "volatile filter": "SELECT id FROM chunks WHERE is_odd(id) ORDER BY {near}",
    "joined": "SELECT c.id FROM chunks c JOIN docs d ON d.id = doc WHERE name NOT LIKE '%1' ORDER BY {near}",
    "joined with a volatile filter": "SELECT c.id FROM chunks c JOIN docs d ON d.id = doc "
    "WHERE is_odd(c.id) AND name NOT LIKE '%1' ORDER BY {near}",
    "ordered by a subquery": "SELECT c.id FROM (SELECT id, doc FROM chunks ORDER BY {near}) c "
    "JOIN docs d ON d.id = doc WHERE name NOT LIKE '%1'",
    "grouped": "SELECT doc FROM chunks GROUP BY doc ORDER BY min({near})",
    "distinct": "SELECT DISTINCT id, {near} FROM chunks ORDER BY 2",
    "counted": "SELECT c.id, count(d.id) FROM chunks c LEFT JOIN docs d ON d.id = doc GROUP BY c.id ORDER BY {near}",
    "distinct on the distance": "SELECT DISTINCT ON ({near}) id FROM chunks ORDER BY {near}, id",
    "after a fixed key": "SELECT id FROM chunks WHERE doc % 2 = 1 ORDER BY doc % 2, {near}",
    "numbered by a subquery": "SELECT id, row_number() OVER () FROM (SELECT id FROM chunks ORDER BY {near}) c",
    "selectively joined": "SELECT c.id FROM chunks c JOIN docs d ON d.id = doc WHERE name LIKE '%1' ORDER BY {near}",
    "half joined": "SELECT c.id FROM chunks c JOIN docs d ON d.id = doc WHERE name ~ '[13579]$' ORDER BY {near}",
    "like another row": "SELECT c.id FROM chunks c, chunks o WHERE o.id = {number} ORDER BY c.v <-> o.v",
    "fused": "SELECT id FROM chunks ORDER BY rrf(body <@> 'w3 w5', {near})",
    "fused and joined": "SELECT c.id FROM chunks c JOIN docs d ON d.id = doc ORDER BY rrf(body <@> 'w3', {near})",
    "fused within a bound": "SELECT id FROM (SELECT id, rrf(body <@> 'w3 w5', {near}) AS s FROM chunks) c "
    "WHERE s < 0 ORDER BY s",
    "fused with a subquery": "SELECT id, (SELECT name FROM docs d WHERE d.id = doc) FROM chunks "
    "ORDER BY rrf(body <@> 'w3', {near})",
}


NEXT_NAME = "(SELECT name FROM docs d WHERE d.id > doc ORDER BY id LIMIT 1)"
OVER_DUPLICATES = {
    "table": "c.id, c.doc + 0 FROM copies c",
    "inner join": "c.id, c.doc + 0 FROM copies c JOIN docs d ON d.id = doc AND name NOT LIKE '%1'",
    "left join": "c.id, c.doc + 0 FROM copies c LEFT JOIN docs d ON d.id = doc",
    "two left joins": "c.id, d.name, e.name FROM copies c LEFT JOIN docs d ON d.id = doc "
    "LEFT JOIN docs e ON e.id = c.id",
    "subquery": "c.id, (SELECT name FROM docs d WHERE d.id = doc) FROM copies c",
    "subquery for each row": f"c.id, {NEXT_NAME} FROM copies c",
    "lateral join": f"c.id, name FROM copies c LEFT JOIN LATERAL {NEXT_NAME} l ON true",
    "window": "c.id, row_number() OVER (ORDER BY {order}) FROM copies c",
    "union": "c.id, c.doc + 0 FROM (SELECT * FROM copies WHERE doc < 2 "
    "UNION ALL SELECT * FROM copies WHERE doc >= 2) c",
}


@pytest.mark.slow
@pytest.mark.share(2)
@pytest.mark.parametrize("rows", OVER_DUPLICATES)
def test_pages_over_duplicates_do_not_overlap(db, rows):
    with db.transaction(force_rollback=True):
        db.execute("CREATE TABLE copies (id int, doc int, a text, b text, v vector(2))")
        db.execute("CREATE INDEX ON copies USING hnsw (v vector_l2_ops)")
        for column in "ab":
            db.execute(f"CREATE INDEX ON copies USING bm25 ({column}) WITH (text_config = 'simple')")
        db.execute(
            "INSERT INTO copies SELECT 1000 - g * 7 % 500, g % 4, 'a' || repeat(' x', g / 25), "
            "'b' || repeat(' x', g / 50), ARRAY[g / 25, 0]::vector FROM generate_series(1, 500) g"
        )
        for order in ["v <-> '[0,0]'", "v <-> '[0,0]', doc", "a <@> 'a'", "2 * (a <@> 'a') + (b <@> 'b')"]:
            sql = f"SELECT {OVER_DUPLICATES[rows].format(order=order)} ORDER BY {order} LIMIT 10 OFFSET "
            assert len({id for page in range(6) for id in ids(db, f"{sql}{10 * page}")}) == 60, order


@pytest.mark.slow(share=5)
@pytest.mark.share(3)
@pytest.mark.parametrize("kind", PAGED)
def test_pages_do_not_overlap(db, kind):
    for number in range(QUERIES):
        sql = PAGED[kind].format(near=near(number), number=number)
        pages = [ids(db, f"{sql} LIMIT 10 OFFSET {10 * page}") for page in range(6)]
        assert len({id for page in pages for id in page}) == 60
        assert pages[0] == ids(db, f"{sql} LIMIT 10")
    assert "index=near" in plan(db, f"VERBOSE {sql} LIMIT 10 OFFSET 50")


def test_pages_are_in_order_and_reach_every_row(db):
    sql = f"SELECT id, {near(0)} FROM chunks ORDER BY 2"
    distances = [row[1] for page in range(8) for row in db.execute(f"{sql} LIMIT 7 OFFSET {7 * page}")]
    assert distances == sorted(distances)
    assert len(ids(db, f"{sql} LIMIT 10 OFFSET {ROWS - 10}")) == 10


@pytest.fixture(scope="module")
def lists(db):
    """A table on which one probe of ivfflat misses most of the nearest rows."""
    db.execute("CREATE TABLE lists AS SELECT id, v FROM chunks WHERE id < 2000")
    db.execute("CREATE INDEX ON lists USING ivfflat (v vector_l2_ops) WITH (lists = 20)")
    db.execute("VACUUM lists")


OVER_LISTS = {
    "two keys": ("SELECT id FROM lists ORDER BY {near}, id", 100, 16),
    "joined": ("SELECT l.id FROM lists l JOIN chunks c ON c.id = l.id ORDER BY l.{near}", 100, 16),
    "grouped": ("SELECT id / 3 FROM lists GROUP BY 1 ORDER BY min({near})", 50, 11),
    "fused": ("SELECT id FROM lists ORDER BY rrf(id % 700, {near})", 10, 12),
}


@pytest.mark.slow(share=2)
@pytest.mark.usefixtures("lists")
@pytest.mark.parametrize("kind", OVER_LISTS)
def test_rows_that_ivfflat_finds_late_do_not_shift_the_pages(db, kind):
    sql, size, pages = OVER_LISTS[kind]
    found = [
        id for page in range(pages) for id in ids(db, f"{sql.format(near=near(0))} LIMIT {size} OFFSET {size * page}")
    ]
    assert len(set(found)) == size * pages


def visited(db, sql):
    """The vectors that the searches of a statement compare."""
    counts = re.findall(r"rows_visited=([\d.]+)( K)?", plan(db, f"ANALYZE {sql}"))
    assert counts
    return sum(float(count) * (1000 if thousands else 1) for count, thousands in counts)


def test_a_later_page_continues_the_traversal(db):
    sql = f"SELECT id FROM chunks ORDER BY {near(0)} LIMIT"
    # This page needs the stages of 10 to 320 rows, which together compare no more vectors than the last one would alone.
    assert visited(db, f"{sql} 10 OFFSET 170") < 1.15 * visited(db, f"{sql} 320")


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("vector", [f"'{VECTORS[2].tolist()}'", "(SELECT NULL::vector)"], ids=["vector", "null"])
@pytest.mark.parametrize("digit", ["'%%1'", "'%%11'", "'%%111'"])
def test_the_rounds_of_a_join_neither_repeat_nor_lose_rows(db, vector, digit):
    sql = f"SELECT c.id, name FROM chunks c JOIN docs d ON d.id = doc WHERE name LIKE {digit} AND c.id <> %s"
    passing = set(db.execute(sql, [-1]))
    for _ in range(4):
        rows = db.execute(f"{sql} ORDER BY v <-> {vector} LIMIT 12", [-1], prepare=True).fetchall()
        assert len(rows) == len(set(rows) & passing) == min(12, len(passing))


def test_distinct_finds_the_nearest_groups(db):
    with db.transaction(force_rollback=True):
        db.execute("CREATE TABLE twins (doc int, v vector(2))")
        db.execute("CREATE INDEX ON twins USING hnsw (v vector_l2_ops)")
        db.execute("INSERT INTO twins SELECT g % 2, ARRAY[g / 30, 0]::vector FROM generate_series(0, 2999) g")
        sql = "SELECT DISTINCT v <-> '[0,0]', doc FROM twins ORDER BY 1, 2 LIMIT 7"
        assert "index=twins_v_idx" in plan(db, sql)
        assert db.execute(sql).fetchall() == [(at // 2, at % 2) for at in range(7)]


def test_a_vector_that_is_sent_twice_belongs_to_one_search(db):
    # On this graph, a search with the bound as its filter would often find other rows.
    sql = "SELECT id FROM chunks WHERE v <-> %b < 1.3 ORDER BY v <-> %b LIMIT 5"
    once = "SELECT id FROM chunks WHERE v <-> %(v)b < 1.3 ORDER BY v <-> %(v)b LIMIT 5"
    for vector in VECTORS[:20]:
        expected = db.execute(once, {"v": vector}, prepare=True).fetchall()
        assert db.execute(sql, [vector, vector], prepare=True).fetchall() == expected
    within = set(ids(db, f"SELECT id FROM chunks WHERE {near(0)} < 1.3"))
    assert {id for (id,) in db.execute(sql, [VECTORS[0], VECTORS[1]], prepare=True)} <= within


def test_a_bound_returns_every_row_within_it_up_to_the_limit(db):
    for number in range(10 * QUERIES):
        sql = f"SELECT id FROM chunks WHERE {near(number)} < 1.05"
        within = ids(db, sql)
        found = ids(db, f"{sql} ORDER BY {near(number)} LIMIT 8")
        assert len(set(found)) == min(8, len(within))
        assert set(found) <= set(within)


def test_a_cursor_reads_all_rows_in_the_exact_order(db):
    declare = f"DECLARE nearest CURSOR FOR SELECT id FROM chunks ORDER BY {near(1)}"
    assert "on demand" in plan(db, declare)
    with db.transaction():
        db.execute(declare)
        first = ids(db, "FETCH 200 FROM nearest")
        db.execute("DELETE FROM chunks WHERE id < 100")
        assert first == by_distance(1)[:200]
        assert sorted(first + ids(db, "FETCH ALL FROM nearest")) == list(range(ROWS))
        raise psycopg.Rollback


CURSORS = {
    "two keys": "SELECT id FROM chunks ORDER BY {near}, id",
    "join": "SELECT c.id, name FROM chunks c JOIN docs d ON d.id = doc WHERE name NOT LIKE '%1' ORDER BY {near}",
    "selective join": "SELECT c.id FROM chunks c JOIN docs d ON d.id = doc WHERE name LIKE '%111' ORDER BY {near}",
    "several partners": "SELECT c.id, g FROM chunks c, generate_series(1, 2) g ORDER BY {near}, g",
    "subquery": "SELECT id, (SELECT name FROM docs d WHERE d.id = doc) FROM chunks ORDER BY {near}",
    "NULL vector": "SELECT id FROM chunks ORDER BY v <-> (SELECT v FROM chunks WHERE id < 0), id",
    "tied scores": "SELECT id FROM chunks ORDER BY title <@> 't3', id DESC",
    "NULLs first": "SELECT id FROM chunks ORDER BY title <@> 't3' NULLS FIRST, id",
    "locks": "SELECT id FROM chunks ORDER BY {near}, id FOR UPDATE",
}


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("kind", CURSORS)
def test_a_cursor_over_further_operators_returns_the_rows_of_the_sort(db, kind):
    sql = CURSORS[kind].format(near=near(1))
    expected = db.execute(sql).fetchall()
    assert "on demand" in plan(db, f"DECLARE nearest CURSOR FOR {sql}")
    with db.transaction(force_rollback=True):
        db.execute(f"DECLARE nearest CURSOR FOR {sql}")
        rows = db.execute("FETCH 3 FROM nearest").fetchall()
        if kind != "locks":
            db.execute("DELETE FROM chunks WHERE id < 1000")
        assert rows + db.execute("FETCH ALL FROM nearest").fetchall() == expected


def test_distances_that_are_not_numbers_come_last(db):
    with db.transaction(force_rollback=True):
        db.execute("CREATE TABLE zeros (id int PRIMARY KEY, v vector(2))")
        db.execute("CREATE INDEX ON zeros USING hnsw (v vector_cosine_ops)")
        db.execute("INSERT INTO zeros SELECT g, ARRAY[g % 100, sign(g % 100)] FROM generate_series(1, 300) g")
        sql = "SELECT id, v <=> '[1,1]' FROM zeros ORDER BY 2, id"
        db.execute(f"DECLARE nearest CURSOR FOR {sql}")
        for found in (ids(db, "FETCH ALL FROM nearest"), ids(db, f"{sql} LIMIT 300")):
            assert found == ids(db, sql) and found[-3:] == [100, 200, 300]


def test_groups_of_one_row_have_all_their_partners(db):
    sql = f"SELECT c.id, count(*) FROM chunks c JOIN docs d ON d.id <= doc GROUP BY c.id ORDER BY {near(2)} LIMIT 10"
    rows = db.execute(sql).fetchall()
    assert len(rows) == 10 and all(count == id // 5 + 1 for id, count in rows)
    assert "index=near" in plan(db, f"VERBOSE {sql}")
    # A search may miss one of two rows with the same vector.
    assert "index=near" not in plan(db, f"VERBOSE SELECT count(*) FROM chunks GROUP BY v ORDER BY {near(2)} LIMIT 10")


@pytest.mark.slow
@pytest.mark.share(3)
@pytest.mark.parametrize("rows", ["chunks c", "chunks c JOIN docs d ON d.id = doc"])
@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM scored WHERE score > %(bound)s ORDER BY id",
        "SELECT count(*) FROM scored WHERE score >= %(bound)s - 0.01",
        "SELECT * FROM scored WHERE score > %(bound)s AND id %% 2 = 0 ORDER BY score DESC, id LIMIT 5",
        "SELECT s.id, name FROM scored s JOIN docs d ON d.id = doc AND name LIKE '%%1' ORDER BY score DESC, 1 LIMIT 3",
        "SELECT s.id FROM scored s JOIN docs d ON d.id = doc AND name LIKE '%%11' ORDER BY score DESC, 1 LIMIT 30",
        "SELECT doc, max(score) FROM scored GROUP BY doc ORDER BY 2 DESC, 1 LIMIT 5",
        "SELECT DISTINCT doc, score FROM scored ORDER BY 2 DESC, 1 LIMIT 5",
    ],
)
def test_operators_above_a_fusion_see_the_scores_of_all_rows(db, rows, query):
    # Both rankings are exact, so the window function over all rows is the reference.
    scored = f"SELECT c.id, doc, -rrf(body <@> 'w3 w5', title <@> 't3', depth => 50) AS score FROM {rows}"
    sql, reference = (f"WITH scored AS ({scored}{end}) {query}" for end in ("", " LIMIT 100000"))
    for bound in [0.01, 0.016, 0.0, 1.0] * 2:
        expected = db.execute(reference, {"bound": bound}).fetchall()
        assert db.execute(sql, {"bound": bound}, prepare=True).fetchall() == expected, bound
    assert "No index" not in plan(db, sql % {"bound": 0.01})


@pytest.mark.parametrize("words", ["'t3'", "'none'", "(SELECT NULL::text)"])
def test_a_cursor_reads_texts_by_their_scores(db, words):
    sql = f"SELECT id, title <@> {words} FROM chunks ORDER BY 2"
    expected = db.execute(sql).fetchall()
    assert "on demand" in plan(db, f"DECLARE best CURSOR FOR {sql}")
    with db.transaction(force_rollback=True):
        db.execute(f"DECLARE best CURSOR FOR {sql}")
        rows = db.execute("FETCH 10 FROM best").fetchall()
        db.execute("DELETE FROM chunks WHERE id < 1000")
        rows += db.execute("FETCH ALL FROM best").fetchall()
    assert [score for _, score in rows] == [score for _, score in expected]
    assert dict(rows) == dict(expected)


def test_a_volatile_filter_pulls_rows_from_a_text_search(db):
    sql = "SELECT body <@> 'w3' FROM chunks WHERE {} ORDER BY 1 LIMIT 40"
    assert "on demand" in plan(db, sql.format("is_odd(id)"))
    assert ids(db, sql.format("is_odd(id)")) == ids(db, sql.format("id % 2 = 1"))


@pytest.mark.parametrize(
    ("extra", "condition", "carries"),
    [("name", "true", True), ("vector_norm(v)", "true", False), ("name", "vector_norm(v) > d.id - 9999", False)],
)
def test_a_join_carries_the_distance_unless_it_needs_the_vector(db, extra, condition, carries):
    sql = f"SELECT c.id, {near(1)}, {extra} FROM docs d JOIN chunks c ON d.id = doc AND {condition} ORDER BY 2 LIMIT 8"
    hidden = sql.replace(f"{near(1)},", "").replace("BY 2", f"BY {near(1)}")
    assert ids(db, hidden) == ids(db, sql)
    for query in (sql, hidden):
        assert ("l2_distance(v" not in plan(db, f"VERBOSE {query}")) == carries
    for _ in range(3):
        found, distances, _ = zip(*db.execute(sql, prepare=True))
        assert len(found) == 8
        assert distances == pytest.approx(np.linalg.norm(VECTORS[list(found)] - VECTORS[1], axis=1), abs=1e-5)


def test_a_volatile_filter_runs_once_for_each_row_that_is_needed(db):
    db.execute("CREATE SEQUENCE calls")
    assert len(ids(db, f"SELECT id FROM chunks WHERE nextval('calls') % 9 = 0 ORDER BY {near(2)} LIMIT 5")) == 5
    assert ids(db, "SELECT currval('calls')") == [45]
    assert len(ids(db, f"SELECT id FROM chunks WHERE random() < 0 OR id % 1000 = 0 ORDER BY {near(2)} LIMIT 9")) == 6


@pytest.mark.parametrize(("passes", "count"), [("% 3 = 0", 5), ("% 2000 = 0", 3)])
def test_a_volatile_filter_beside_a_join_sees_each_row_once(db, passes, count):
    with db.transaction(force_rollback=True):
        db.execute("CREATE TABLE seen (id int PRIMARY KEY)")
        db.execute(
            "CREATE FUNCTION noted(id int) RETURNS int LANGUAGE plpgsql AS "
            "'BEGIN INSERT INTO seen VALUES (id); RETURN id; END'"
        )
        rows = f"SELECT c.id FROM chunks c JOIN docs d ON d.id = doc WHERE noted(c.id) {passes}"
        assert ids(db, f"{rows} AND name = 'none' ORDER BY {near(2)} LIMIT 5") == []
        db.execute("TRUNCATE seen")
        sql = f"{rows} ORDER BY {near(2)} LIMIT 5"
        assert "No index searches" not in plan(db, sql)
        assert len(set(ids(db, sql))) == count
        # Only a filter that leaves fewer rows than the limit has to see them all.
        assert (ids(db, "SELECT count(*) FROM seen") == [ROWS]) == (count < 5)


@pytest.mark.slow(share=2)
@pytest.mark.parametrize(
    "sql",
    [
        "SELECT id FROM chunks ORDER BY 2 * (title <@> 't3') + (body <@> 'w3 w4'), id LIMIT 25",
        "SELECT id FROM chunks ORDER BY coalesce(title <@> 't3', 0) + 0.5 * coalesce(body <@> 'w3', 0), id LIMIT 25",
        (
            "SELECT id FROM chunks WHERE title IS NULL OR id % 150 = 0 "
            "ORDER BY coalesce((title <@> 'absent') + (body <@> 'w1 w2 w3 w4 w5 w6'), 0), id LIMIT 25"
        ),
        "SELECT id FROM chunks WHERE title <@> 't3' < -1 OR body <@> 'w3' < -2 ORDER BY id",
        "SELECT id FROM chunks WHERE -(body <@> 'w3') >= 1.5 AND doc < 300 ORDER BY id",
        "SELECT id FROM chunks WHERE title <@> 't3' < -1 OR doc = 3 ORDER BY id",
        "SELECT id FROM chunks WHERE id % 2 = 1 AND (title IS NULL OR body <@> 'w3' < 0 OR doc < 9) ORDER BY id",
        "SELECT id FROM chunks WHERE body <@> 'w0' < 0 OR doc = 0 OR 500 / (id % 11 * doc) > 1 ORDER BY id",
    ],
)
def test_scores_from_several_indexes_equal_those_of_the_texts(db, sql):
    # The LIMIT keeps the conditions and the sort away from the table.
    assert ids(db, sql) == ids(db, sql.replace("FROM chunks", "FROM (SELECT * FROM chunks LIMIT 1000000) c")) != []


@pytest.mark.parametrize(
    ("order", "reason"),
    [
        ("v <=> {query} LIMIT 5", "near is for the l2 distance, not cosine"),
        ("v <-> {query}", "the sort has no LIMIT"),
        ("v <-> {query} DESC LIMIT 5", "the farthest rows are sorted first"),
        ("doc, v <-> {query} LIMIT 5", "the distance is not the first sort key"),
        ("doc + (v <-> {query}) LIMIT 5", "the sort key does not simply rise or fall with one distance"),
    ],
)
def test_explain_says_why_no_index_is_used(db, order, reason):
    order = order.format(query=f"'{VECTORS[0].tolist()}'")
    assert plan(db, f"SELECT id FROM chunks ORDER BY {order}").endswith(f"No index searches chunks: {reason}")


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        (f"SELECT max(1 - ({near(0)})) FROM chunks", "an aggregate other than a lone min"),
        (f"SELECT count(*), {near(0)} FROM chunks GROUP BY 2 ORDER BY 2 LIMIT 5", "GROUP BY the distance"),
        ("SELECT a.id, b.id FROM chunks a JOIN chunks b ON a.v <-> b.v < 0.1", "the join compares all pairs"),
        (f"SELECT id FROM chunks ORDER BY far(v, '{VECTORS[0].tolist()}') LIMIT 5", "the sort key calls a function"),
        (f"SELECT id, count(*) OVER () FROM chunks ORDER BY {near(0)} LIMIT 5", "a window function"),
        (f"SELECT id FROM chunks WHERE is_odd(id) ORDER BY rrf({near(0)}) LIMIT 5", "rrf ranks all rows that pass"),
        (f"SELECT id FROM chunks ORDER BY rrf({near(0)})", "rrf ranks all rows unless"),
    ],
    ids=["aggregate", "groups", "join", "function", "window", "volatile fusion", "unlimited fusion"],
)
def test_explain_names_the_operator_that_needs_all_rows(db, query, reason):
    db.execute(
        "CREATE OR REPLACE FUNCTION far(vector, vector) RETURNS float8 LANGUAGE plpgsql AS 'BEGIN RETURN $1 <-> $2; END'"
    )
    assert f"No index searches chunks: {reason}" in plan(db, query)


@pytest.mark.parametrize(
    "value",
    [
        "lead(id, 2) OVER w",
        "lag(id, 2, 0) OVER w",
        "first_value(id) OVER w",
        "sum(length(body)) OVER (w ROWS UNBOUNDED PRECEDING)",
        "avg(id) OVER (w ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING)",
        "unnest(string_to_array(body, ' '))",
    ],
)
def test_a_select_list_that_reads_few_rows_keeps_the_index(db, value):
    query = f"SELECT {value} FROM chunks WINDOW w AS (ORDER BY {near(0)}) ORDER BY {near(0)} LIMIT 5"
    assert "No index searches" not in plan(db, query)
    values = ids(db, query)
    assert len(values) == 5
    assert None not in values


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id FROM chunks WHERE is_even(id) ORDER BY {near} LIMIT 5 FOR UPDATE SKIP LOCKED",
        "SELECT id FROM (SELECT id FROM chunks ORDER BY {near}) c WHERE is_even(id) LIMIT 5",
        "SELECT c.id FROM (VALUES (1)) o (n), LATERAL (SELECT id FROM chunks ORDER BY v <-> vector_of(n - 1) LIMIT 5) c",
        "SELECT id FROM chunks ORDER BY v <-> vector_of((SELECT min(id) FROM docs)) LIMIT 5",
        "SELECT id FROM chunks ORDER BY distance_of(chunks, '{vector}') LIMIT 5",
    ],
)
def test_a_search_with_stable_functions_uses_the_index(db, query):
    for function in [
        "is_even(id int) RETURNS bool STABLE LANGUAGE plpgsql AS 'BEGIN RETURN id % 2 = 0; END'",
        "vector_of(n int) RETURNS vector STABLE LANGUAGE sql AS 'SELECT v FROM chunks WHERE id = n'",
        "distance_of(c chunks, q vector) RETURNS float8 STABLE LANGUAGE sql AS 'SELECT c.v <-> q'",
    ]:
        db.execute(f"CREATE OR REPLACE FUNCTION {function}")
    query = query.format(near=near(0), vector=VECTORS[0].tolist())
    assert "index=near" in plan(db, query)
    for _ in range(3):
        found = ids(db, query)
        assert len(found) == 5
        assert found == [id for id in by_distance(0)[:500] if id in found]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT count(*) FROM chunks a JOIN chunks b ON a.id < b.id AND a.v <-> b.v < 0.1",
        "SELECT max(a.v <=> b.v) FROM chunks a JOIN chunks b USING (doc)",
        "SELECT a.id, b.id FROM chunks a JOIN chunks b USING (doc) ORDER BY a.v <-> b.v LIMIT 5",
        "SELECT rank() OVER (PARTITION BY a.id ORDER BY a.v <-> b.v) FROM chunks a JOIN chunks b USING (doc)",
    ],
)
def test_a_join_passes_on_views_of_the_vectors_that_a_distance_compares(db, query):
    assert plan(db, query).count("vector_view(") == 2


@pytest.mark.slow(share=3)
@pytest.mark.parametrize(("sign", "order"), [("", "score"), ("-", "score DESC"), ("", "-score DESC")])
def test_a_limit_around_a_fusion_ranks_as_one_beside_it(db, sign, order):
    fusion = f"rrf({near(0)}, body <@> 'w3 w5')"
    scored, page = f"SELECT id, {sign}{fusion} AS score FROM chunks", f"ORDER BY {order}, id LIMIT 10"
    beside = db.execute(f"{scored} ORDER BY {fusion}, id LIMIT 10").fetchall()
    assert all(score for _, score in beside)
    for query in (
        f"SELECT * FROM ({scored}) s {page}",
        f"WITH s AS ({scored}) SELECT id, score FROM s {page}",
        f"SELECT * FROM ({scored} ORDER BY {fusion}, id) s LIMIT 10",
        f"SELECT * FROM ({scored}) s WHERE {'score > 0.001' if sign else '-0.001 >= score'} {page}",
    ):
        assert db.execute(query).fetchall() == beside, query
        assert "RankFusion" in plan(db, query), query
    every = sorted(db.execute(scored).fetchall())
    # A bound that rejects the best rows needs those beyond any depth.
    for bound in ["abs(score) BETWEEN 1e-9 AND 0.001", "score < 0.001" if sign else "score > -0.001"]:
        assert len(ids(db, f"SELECT * FROM ({scored}) s WHERE {bound} {page}")) == 10
    assert db.execute(f"SELECT * FROM ({scored}) s ORDER BY id LIMIT 10").fetchall() == every[:10]


def test_a_strict_function_is_inlined_only_if_its_body_is_strict(db):
    db.execute("CREATE FUNCTION closeness(a vector, b vector) RETURNS float8 IMMUTABLE STRICT RETURN 1 - (a <-> b)")
    db.execute("CREATE FUNCTION titled(a text, b int) RETURNS text IMMUTABLE STRICT RETURN coalesce(a, 'none')")
    db.execute("CREATE FUNCTION next(a int, b text) RETURNS int IMMUTABLE STRICT RETURN a + 1")
    search = f"SELECT id FROM chunks ORDER BY closeness(v, '{VECTORS[1].tolist()}') DESC NULLS LAST LIMIT 5"
    assert "index=near" in plan(db, search)
    assert ids(db, search) == ids(db, f"SELECT id FROM chunks ORDER BY {near(1)} LIMIT 5")
    with_null = "SELECT titled(title, id), next(id, title), closeness(v, NULL) FROM chunks WHERE id = 3"
    assert db.execute(with_null).fetchall() == [(None, None, None)]


def test_an_array_of_numbers_is_searched_like_its_vector(db):
    for number in range(3):
        array = f"ARRAY{VECTORS[number].tolist()}"
        for query in (f"{array}::vector", f"CAST({array} AS vector({DIM}))"):
            found = ids(db, f"SELECT id FROM chunks ORDER BY v <-> {query} LIMIT 5")
            assert found == ids(db, f"SELECT id FROM chunks ORDER BY {near(number)} LIMIT 5")


@pytest.mark.parametrize(
    "unseen",
    ["NOT EXISTS (SELECT FROM docs WHERE docs.id = b.id)", "b.id NOT IN (SELECT id FROM docs WHERE id < 50)"],
)
def test_a_query_from_a_joined_row_uses_the_index_beside_other_joins(db, unseen):
    search = f"SELECT b.id FROM chunks a, chunks b WHERE a.id = 7 AND {unseen} ORDER BY b.v <-> a.v LIMIT 5"
    assert "index=near" in plan(db, search)
    assert ids(db, search) == ids(db, f"SELECT id FROM chunks b WHERE {unseen} ORDER BY {near(7)} LIMIT 5")


@pytest.mark.parametrize(
    "search",
    [
        "WITH own AS MATERIALIZED (SELECT id, v FROM chunks) SELECT id FROM own ORDER BY {} LIMIT 20",
        "SELECT id FROM chunks ORDER BY ({}) + 0 LIMIT 20",
    ],
)
def test_the_idioms_for_an_exact_search_give_one(db, search):
    for number in range(QUERIES):
        exact = np.argsort(np.linalg.norm(VECTORS - VECTORS[number], axis=1))[:20]
        assert ids(db, search.format(near(number))) == exact.tolist()


def test_a_generous_limit_costs_only_the_rows_within_the_bound(db):
    for number, rows in enumerate([1, 20, 150, 900]):
        order = by_distance(number)
        distances = np.linalg.norm(VECTORS[order[rows - 1 : rows + 1]].astype(float) - VECTORS[number], axis=1)
        query = f"SELECT id FROM chunks WHERE {near(number)} < {distances.mean()} ORDER BY {near(number)} LIMIT 5000"
        assert ids(db, query) == order[:rows]
        assert ids(db, f"{query} OFFSET 10") == order[10:rows]


def test_a_constant_chooses_the_distance(db):
    key = f"CASE 'l2' WHEN 'none' THEN id WHEN 'l2' THEN {near(0)} END"
    assert "index=near" in plan(db, f"SELECT id FROM chunks ORDER BY {key} LIMIT 5")


def test_a_grouped_search_recognises_the_query_vector_of_a_volatile_function(db):
    db.execute(f"CREATE FUNCTION asked() RETURNS vector LANGUAGE plpgsql AS $$ BEGIN RETURN '{[0] * DIM}'; END $$")
    best = "min(v <-> (SELECT asked()))"
    sql = f"SELECT doc, 1 - {best} FROM chunks GROUP BY doc ORDER BY {best} LIMIT 5"
    assert "index=near" in plan(db, f"VERBOSE {sql}")
    assert len(ids(db, sql)) == 5
