"""Filters on fields of JSON documents, whose values segments cache, give the rows that the documents do."""

import json

import psycopg
import pytest

ROWS = 3_000


def document(id):
    if id % 11 == 0:
        return [None, [1, "a"], "text"][id % 3]
    return {"source": f"file{id % 7}", 'a"b': id % 5, "year": 2000 + id % 9, "in": {"groups": [f"g{id % 4}", "all"]}}


def member(value, *keys):
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


FILTERS = [
    ("meta->>'source' = %s", ["file3"], lambda id, it: member(it, "source") == "file3"),
    ("meta->>'source' = %s", ["file4"], lambda id, it: member(it, "source") == "file4"),
    ("meta->>%s = '2003'", ["year"], lambda id, it: member(it, "year") == 2003),
    ("meta->>%s = '2003'", ["source"], lambda id, it: False),
    ("meta->>'a\"b' = '2' AND id %% 2 = 0", [], lambda id, it: member(it, 'a"b') == 2 and id % 2 == 0),
    ("other->>'source' = 'file3'", [], lambda id, it: member(document(id + 1), "source") == "file3"),
    ("(meta->>'year')::int > 2006 OR meta->>'year' IS NULL", [], lambda id, it: (member(it, "year") or 9999) > 2006),
    ("meta->'in'->'groups' ?| %s", [["g1", None]], lambda id, it: "g1" in (member(it, "in", "groups") or [])),
    ("meta #> '{in,groups}' ?& %s", [["g2", "all"]], lambda id, it: "g2" in (member(it, "in", "groups") or [])),
    ("meta #>> '{in,groups,0}' = 'g3' AND meta ? 'year'", [], lambda id, it: member(it, "year") and id % 4 == 3),
    ("meta->>1 = 'a'", [], lambda id, it: isinstance(it, list)),
]


@pytest.fixture
def docs(admin):
    admin.execute("CREATE TABLE docs (id int, meta jsonb, other json, v vector(2))")
    with admin.cursor().copy("COPY docs FROM STDIN") as copy:
        for id in range(ROWS):
            copy.write_row((id, json.dumps(document(id)), json.dumps(document(id + 1)), f"[{id},0]"))
    admin.execute("VACUUM docs")
    return admin


@pytest.mark.slow
@pytest.mark.parametrize("prepare", [False, True])
def test_scans_and_searches_find_the_rows(docs, prepare):
    for deleted in (0, ROWS // 5):
        docs.execute("DELETE FROM docs WHERE id < %s", [deleted])
        for condition, values, passes in FILTERS:
            expected = [(id,) for id in range(deleted, ROWS) if passes(id, document(id))]
            for order, count in [("id", ROWS), ("v <-> '[0,0]' LIMIT 9", 9)]:
                rows = docs.execute(f"SELECT id FROM docs WHERE {condition} ORDER BY {order}", values, prepare=prepare)
                assert rows.fetchall() == expected[:count], condition


def test_paths_and_keys_that_print_alike_are_told_apart(docs):
    docs.execute("""UPDATE docs SET meta = '{"a": {"b": "nested", "": "empty"}, "a, b": "flat"}'""")
    docs.execute("VACUUM FULL docs")
    for path, value in [(["a", "b"], "nested"), (["a, b"], "flat"), (["a", None], None), (["a", ""], "empty")]:
        sql = "SELECT count(*) FROM docs WHERE meta #>> %s IS NOT DISTINCT FROM %s"
        assert docs.execute(sql, [path, value]).fetchone() == (ROWS,)
    for keys, count in [(["a", "b"], 0), (["a, b"], 3)]:
        sql = "SELECT id FROM docs WHERE meta ?& %s ORDER BY v <-> '[0,0]' LIMIT 3"
        assert len(docs.execute(sql, [keys]).fetchall()) == count


def test_a_renamed_column_keeps_its_own_fields(docs):
    count = "SELECT min(id) FROM docs WHERE meta->>'source' = 'file3'"
    assert docs.execute(count).fetchone() == (3,)
    docs.execute("ALTER TABLE docs RENAME meta TO old; ALTER TABLE docs RENAME other TO meta")
    assert docs.execute(count).fetchone() == (2,)


def test_only_a_visible_document_raises_an_error(docs):
    docs.execute("""INSERT INTO docs (id, other) VALUES (-1, '{"source": "\\u0000"}')""")
    docs.execute("VACUUM FULL docs")
    count = "SELECT count(*) FROM docs WHERE other->>'source' = 'file3'"
    with pytest.raises(psycopg.errors.UntranslatableCharacter):
        docs.execute(count)
    docs.execute("DELETE FROM docs WHERE id = -1")
    assert docs.execute(count).fetchone()[0] > 0


@pytest.mark.slow(share=7)
@pytest.mark.parametrize(
    "condition",
    [
        "meta->>'kind' = 'number' AND (meta->>'x')::int > 2",
        "id % 10 <> 0 AND (meta->>'x')::int > 2",
        "meta->>'x' = 'many' OR 12 / (meta->>'x')::int > id % 5",
        "CASE meta->>'kind' WHEN 'number' THEN (meta->>'x')::int END IN (1, 2)",
        "coalesce(meta->>'none', meta->>'x') = ANY ('{many,3}')",
        "to_jsonb(coalesce(meta->'x', (meta->>'kind')::jsonb)) = '1'",
        "meta->'x' = to_jsonb(id) OR meta->'x' > '8'",
    ],
)
def test_a_condition_on_distinct_values_fails_only_for_the_rows_that_reach_it(docs, condition):
    docs.execute("""UPDATE docs SET meta = CASE id % 10 WHEN 0 THEN '{"kind": "word", "x": "many"}'
        ELSE jsonb_build_object('kind', 'number', 'x', id % 10) END""")
    docs.execute("VACUUM FULL docs")
    # The LIMIT keeps the condition away from the segment.
    expected = docs.execute(f"SELECT id FROM (SELECT * FROM docs LIMIT 9999) d WHERE {condition} ORDER BY 1").fetchall()
    assert expected
    for order in ("id", "v <-> '[0,0]' LIMIT 9999"):
        assert docs.execute(f"SELECT id FROM docs WHERE {condition} ORDER BY {order}").fetchall() == expected
    with pytest.raises(psycopg.errors.InvalidTextRepresentation):
        docs.execute("SELECT count(*) FROM docs WHERE (meta->>'x')::int > 2")


def test_a_user_function_sees_no_value_of_an_excluded_row(docs):
    seen = set()
    docs.add_notice_handler(lambda notice: seen.add(notice.message_primary))
    docs.execute(
        "CREATE FUNCTION told(text) RETURNS bool IMMUTABLE LANGUAGE plpgsql "
        "AS $$BEGIN RAISE NOTICE '%', $1; RETURN true; END$$"
    )
    docs.execute("SELECT count(*) FROM docs WHERE id % 7 = 3 AND told(meta->>'source')")
    docs.execute("DROP FUNCTION told")
    assert seen == {"file3", "<NULL>"}
