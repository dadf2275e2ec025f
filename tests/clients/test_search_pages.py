"""The pages of a search have each row once, also among the rows that tie because they match nothing."""

import re

import pytest

ROWS, PAGE = 60, 10
LAYOUTS = {
    "partition key": ["WITH (shards = 2, partition_key = tenant)"],
    # The partition with the lower bounds gets the higher shard id.
    "partitions": ["PARTITION BY RANGE (id)", "FROM (30) TO (99)", "FROM (0) TO (30)"],
}
SCORE, SUM = "body <@> 'rare'", "2 * (title <@> 'rare') + (body <@> 'rare')"
COALESCED = "2 * coalesce(title <@> 'rare', 0) + (body <@> 'rare')"
FUSED = f"rrf({SCORE}, title <@> 'rare')"
JOINED = "notes JOIN tenants USING (tenant)"
SEARCHES = [
    f"id FROM notes ORDER BY {SCORE}",
    f"id FROM notes ORDER BY {SUM}",
    f"id FROM {JOINED} ORDER BY {SCORE}",
    f"id FROM {JOINED} ORDER BY {SUM}",
    f"id FROM {JOINED} ORDER BY -({SCORE}) DESC",
    f"id, name FROM notes LEFT JOIN tenants USING (tenant) ORDER BY {SCORE}",
    f"id, name FROM notes LEFT JOIN tenants USING (tenant) ORDER BY {COALESCED}",
    f"id, row_number() OVER (ORDER BY {SCORE}) FROM notes ORDER BY {SCORE}",
    f"id, (SELECT name FROM tenants t WHERE t.tenant >= notes.tenant ORDER BY 1 LIMIT 1) FROM notes ORDER BY {SCORE}",
    f"id, item FROM notes, unnest(ARRAY[tenant]) item ORDER BY {SCORE}",
    f"id FROM notes WHERE id % 100 > 0 ORDER BY {SUM}",
    f"id FROM notes ORDER BY {FUSED}",
    f"id, (SELECT name FROM tenants t WHERE t.tenant = notes.tenant) FROM notes ORDER BY {FUSED}",
    f"id, unnest(ARRAY[tenant]) FROM notes ORDER BY {SCORE}",
    "id FROM notes ORDER BY terms <#> '{1:1}/2'",
    "id FROM notes ORDER BY tokens @# ARRAY['[1,0]']::vector[]",
]


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_pages_have_each_row_once(admin, layout):
    clause, *bounds = LAYOUTS[layout]
    columns = "id int PRIMARY KEY, tenant int, title text, body text, terms sparsevec(2), tokens vector(2)[]"
    admin.execute(f"CREATE TABLE notes ({columns}) {clause}")
    for part, bound in enumerate(bounds):
        admin.execute(f"CREATE TABLE notes_{part} PARTITION OF notes FOR VALUES {bound}")
    for column in ("title", "body"):
        admin.execute(f"CREATE INDEX ON notes USING bm25 ({column}) WITH (text_config = 'simple')")
    admin.execute("CREATE INDEX ON notes USING hnsw (terms sparsevec_ip_ops)")
    admin.execute("CREATE INDEX ON notes USING hnsw (tokens vector_maxsim_ops)")
    admin.execute("CREATE TABLE tenants AS SELECT n AS tenant, 'name' || n AS name FROM generate_series(0, 4) n")
    insert = (
        "INSERT INTO notes SELECT n * 37 % 61, n % 5, CASE WHEN n % 20 > 0 THEN 'title' END, "
        "CASE WHEN n % 19 = 0 THEN 'rare' WHEN n % 5 <> 1 THEN 'word' END, "
        "CASE WHEN n % 4 > 0 THEN '{2:1}/2'::sparsevec END, ARRAY['[0,1]']::vector[] FROM generate_series"
    )
    admin.execute(f"{insert}(1, 50) n")
    admin.execute("VACUUM FULL notes")
    admin.execute(f"{insert}(51, {ROWS}) n")

    for uses_indexes in ("on", "off"):
        with admin.transaction():
            admin.execute(f"SET LOCAL enable_indexscan = {uses_indexes}")
            for search in SEARCHES:
                pages = [admin.execute(f"SELECT {search} LIMIT {PAGE} OFFSET {at}") for at in range(0, ROWS, PAGE)]
                found = sorted(row[0] for page in pages for row in page)
                assert found == list(range(1, ROWS + 1)), (search, uses_indexes)


@pytest.mark.parametrize("value", ["n::numeric", "n::text::bytea", "int4range(0, n)"])
def test_pages_have_each_partner_of_a_row_once(admin, value):
    admin.execute("CREATE TABLE notes (id int PRIMARY KEY, v vector(2))")
    admin.execute("CREATE INDEX ON notes USING hnsw (v vector_l2_ops)")
    admin.execute("INSERT INTO notes VALUES (0, '[0,0]'), (1, '[1,0]')")
    admin.execute(f"CREATE TABLE parts AS SELECT n % 2 AS id, {value} AS part FROM generate_series(1, {ROWS}) n")
    search = "SELECT part FROM notes JOIN parts USING (id) ORDER BY v <-> '[0,0]'"
    pages = [admin.execute(f"{search} LIMIT {PAGE} OFFSET {at}") for at in range(0, ROWS, PAGE)]
    assert len({part for page in pages for (part,) in page}) == ROWS


def test_a_page_beyond_the_matches_fetches_few_rows(admin):
    admin.execute("CREATE TABLE notes (id int PRIMARY KEY, tenant int, zero float8, title text, body text)")
    for column in ("title", "body"):
        admin.execute(f"CREATE INDEX ON notes USING bm25 ({column}) WITH (text_config = 'simple')")
    admin.execute("CREATE TABLE tenants AS SELECT n AS tenant, 'name' || n AS name FROM generate_series(0, 4) n")
    admin.execute(
        "INSERT INTO notes SELECT n, n % 5, CASE WHEN n % 2 = 0 THEN '-0' ELSE '0' END::float8, 'title', "
        "CASE WHEN n = 7 THEN 'rare' ELSE 'word' END FROM generate_series(1, 1200) n"
    )
    subquery = "(SELECT name FROM tenants t WHERE t.tenant = notes.tenant)"
    for search, first in [
        (f"id, title FROM notes ORDER BY {SCORE}, id DESC", [7, 1200, 1199, 1198]),
        (f"id, title FROM notes ORDER BY {SCORE}, zero, id", [7, 1, 2, 3]),
        (f"id, title FROM notes ORDER BY {SCORE}, id / 10 DESC", [7, 1200, 1190, 1191]),
        (f"id, title FROM notes ORDER BY {FUSED}, id DESC", [7, 1200, 1199, 1198]),
        (f"id, {subquery} FROM notes ORDER BY {FUSED}", [7, 1, 2, 3]),
        (f"id, unnest(ARRAY[2, 1]) FROM notes ORDER BY {SCORE}", [7, 7, 1, 1]),
    ]:
        query = f"SELECT {search} LIMIT 4"
        assert [row[0] for row in admin.execute(query)] == first, search
        plan = "\n".join(row[0] for row in admin.execute(f"EXPLAIN ANALYZE {query}"))
        assert max(int(rows) for rows in re.findall(r"\brows=(\d+)", plan)) < 100, plan
