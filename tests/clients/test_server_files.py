"""COPY with locations and `read_parquet`: their results, and who may use which files."""

import io
import os
import subprocess

import numpy
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from harness import servers, throttled_s3

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("allowed")


@pytest.fixture(scope="module")
def bucket(tmp_path_factory):
    with throttled_s3.bucket(tmp_path_factory.mktemp("s3") / "bucket") as running:
        yield running


@pytest.fixture(scope="module")
def own_server(root, bucket):
    """Its data directory and its object store lie within the allowed locations."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in bucket.environment.items():
            patch.setenv(name, value)
        (root / "out").mkdir()
        allowed = [f"--import-from={root},s3://bucket", f"--export-to={root}/out,s3://bucket/out"]
        with servers.quiver(BINARY, str(root), options=[*allowed, "--object-store=s3://bucket/sé~"]) as started:
            yield started


@pytest.fixture
def db(own_server):
    with psycopg.connect(own_server.url(), autocommit=True) as connection:
        connection.execute("DROP TABLE IF EXISTS docs, again CASCADE")
        connection.execute("CREATE TABLE docs (id int PRIMARY KEY, body text DEFAULT 'none', embedding vector(2))")
        connection.execute("CREATE TABLE again (LIKE docs INCLUDING ALL)")
        connection.execute("INSERT INTO docs SELECT g, 'row ' || g, ARRAY[g, 1] FROM generate_series(1, 10) g")
        yield connection


def state(db, statement: str) -> str:
    with pytest.raises(psycopg.Error) as caught:
        db.execute(statement)
    return caught.value.sqlstate


def rows(db, source: str) -> list[tuple]:
    return db.execute(f"SELECT * FROM {source} ORDER BY id").fetchall()


@pytest.mark.slow
def test_round_trips_through_a_directory_and_a_bucket(db, root, own_server):
    for place in [f"{root}/out", "s3://bucket/out/a b"]:
        for end in [".parquet'", ".jsonl.gz'", ".csv.zst' (FORMAT csv, HEADER)", ".bin' (FORMAT binary)"]:
            for part in range(2):
                query = f"SELECT * FROM docs WHERE id % 2 = {part}"
                assert db.execute(f"COPY ({query}) TO '{place}/part-{part}{end}").rowcount == 5
            assert db.execute(f"COPY again FROM '{place}/part-*{end}").rowcount == 10
            assert rows(db, "again") == rows(db, "docs")
            db.execute("TRUNCATE again")
        assert state(db, f"COPY again FROM '{place}/none-*.parquet'") == "58P01"
        assert state(db, f"COPY again FROM '{place}/none.parquet'") == "58P01"
    assert rows(db, "read_parquet('s3://bucket/out/**/part-*.parquet')") == rows(db, "docs")
    for command, table in [("export", "docs"), ("load", "again")]:
        subprocess.run(
            [BINARY, command, "s3://bucket/x.arrow", "--table", table, "--server", own_server.url()], check=True
        )
    assert rows(db, "again") == rows(db, "docs")


def test_parquet_over_the_connection(db):
    with db.cursor().copy(
        "COPY docs (embedding, id) TO STDOUT (FORMAT parquet, compression zstd, row_group_size 4)"
    ) as copy:
        content = b"".join(copy)
    metadata = pq.read_metadata(io.BytesIO(content))
    assert (metadata.num_row_groups, metadata.row_group(0).column(0).compression) == (3, "ZSTD")
    with db.cursor().copy("COPY again FROM STDIN (FORMAT parquet, match_by 'name') WHERE id = 2") as copy:
        copy.write(content)
    assert rows(db, "again") == [(2, "none", "[2,1]")]
    assert state(db, "COPY docs TO STDOUT (FORMAT parquet, HEADER)") == "42601"


def test_an_error_names_the_file_and_the_row(db, root):
    pq.write_table(pa.table({"id": [1, 2**40]}), root / "big.parquet")
    assert state(db, f"COPY again FROM '{root}/big.parquet'") == "22P04"
    with pytest.raises(psycopg.errors.NumericValueOutOfRange) as caught:
        db.execute(f"COPY again (id) FROM '{root}/big.parquet'")
    assert caught.value.diag.context == f'COPY again, file "{root}/big.parquet", row 2, column id'


def test_read_parquet_skips_row_groups(db, root):
    days = pa.array(range(6), pa.int32()).cast(pa.date32())
    columns = {"id": [1, 2, 3, 4, 5, None], "tag": [*"abcdeé"], "day": days, "bad": ["", "", "\0", "", "", ""]}
    pq.write_table(pa.table(columns), root / "groups.parquet", row_group_size=2)
    query = f"SELECT string_agg(tag || bad, '' ORDER BY day) FROM read_parquet('{root}/groups.parquet') f WHERE "
    for condition, expected in {
        "id < 3": "ab",
        "id IN (2, 5) AND length(tag) = 1": "be",
        "id BETWEEN 5 AND 9": "e",
        "id IS NULL OR tag = 'a'": "aé",
        "tag = 'é'": "é",
        "day > '1970-01-04'": "eé",
        "id > 5": None,
    }.items():
        assert db.execute(query + condition).fetchone() == (expected,), condition
    for key, tag in [(1, "a"), (5, "e")] * 2:
        assert db.execute(query + "id = %s", [key], prepare=True).fetchone() == (tag,)
    with pytest.raises(psycopg.errors.CharacterNotInRepertoire, match="row 3, column bad"):
        db.execute(query + "id = 4")


@pytest.mark.slow
def test_each_execution_of_read_parquet_sees_the_current_file(db, root):
    source = f"read_parquet('{root}/out/now.parquet')"
    for last in range(1, 7):
        db.execute(f"COPY (SELECT * FROM docs WHERE id <= {last}) TO '{root}/out/now.parquet'")
        for query in [
            f"SELECT count(*) FROM {source}",
            f"SELECT id FROM {source} ORDER BY embedding <-> '[99,1]' LIMIT 1",
            f"SELECT max(docs.id) FROM docs JOIN {source} f USING (body)",
            f"SELECT max((SELECT n FROM {source} f (n) WHERE n <= id ORDER BY n DESC LIMIT 1)) FROM docs",
            f"INSERT INTO again SELECT * FROM {source} ON CONFLICT DO NOTHING RETURNING id",
        ]:
            assert db.execute(query, prepare=last > 3).fetchall() == [(last,)], query


def test_only_allowed_locations_are_used(db, admin, root, tmp_path):
    (tmp_path / "a.txt").write_text("1\n")
    (root / "out" / "link").symlink_to(tmp_path)
    for place in [
        f"{tmp_path}/a.txt",
        f"{root}/out/link/a.txt",
        f"{root}/out/*/a.txt",
        f"{root}/da*/*",
        "s3://bucket/sé~/x",
        "s3://bucket/s%C3%A9%7E/x",
    ]:
        assert state(db, f"COPY again (id) FROM '{place}'") == "42501", place
        assert state(db, f"SELECT * FROM read_parquet('{place}')") == "42501", place
    for place in [f"{root}/outer", f"{root}/out/link/b", "s3://bucket/outer", "s3://other/out/a"]:
        assert state(db, f"COPY docs TO '{place}'") == "42501", place
    for place in ["a.txt", f"{root}/out/../a", "s3://bucket/out/../a", "s3://key:secret@bucket/out/a"]:
        assert state(db, f"COPY docs TO '{place}'") == "42602", place
    assert state(admin, f"COPY (SELECT 1) TO '{tmp_path}/b'") == "42501", "nothing is allowed by default"


def test_privileges_and_policies_hold(db, root):
    file = f"'{root}/out/own.parquet'"
    write, read, load = f"COPY docs TO {file}", f"SELECT id FROM read_parquet({file})", f"COPY again FROM {file}"
    db.execute("ALTER TABLE docs ENABLE ROW LEVEL SECURITY; CREATE POLICY one ON docs USING (id = 1)")
    db.execute("CREATE ROLE mover; GRANT SELECT ON docs TO mover; SET ROLE mover")
    assert [state(db, statement) for statement in [write, read, load]] == ["42501"] * 3
    db.execute("RESET ROLE; GRANT pg_read_server_files, pg_write_server_files TO mover; SET ROLE mover")
    db.execute(write)
    for _ in range(4):
        assert db.execute(read, prepare=True).fetchall() == [(1,)]
    assert state(db, load) == "42501"
    db.execute("RESET ROLE; REVOKE pg_read_server_files FROM mover; GRANT INSERT ON again TO mover; SET ROLE mover")
    assert [state(db, read), state(db, load)] == ["42501"] * 2


def test_backups_in_an_allowed_location_are_refused(db, root):
    db.execute("VACUUM docs")
    for place in [f"{root}/out/backups", "s3://bucket/out/backups"]:
        db.execute(f"BACKUP TO '{place}'")
        assert state(db, f"SELECT id FROM read_parquet('{place}*/**/*.parquet')") == "42501"
        assert state(db, f"COPY docs TO '{place}/a.txt'") == "42501"


def put(bucket, files: dict[str, pa.Table | None]) -> int:
    """Stores Parquet files, or empty objects, and returns their size."""
    for key, rows in files.items():
        content = io.BytesIO()
        if rows is not None:
            pq.write_table(rows, content, use_dictionary=False)
        bucket.objects[key] = [bucket.store(content.getvalue())]
    return sum(map(bucket.size, files))


def test_a_directory_in_a_bucket_gives_its_names_to_columns(db, bucket):
    rows = pa.table({"id": [1], "embedding": [[1.0, 2.0]]})
    put(bucket, {"set/body=a%2Fb/0.parquet": rows, "set/_SUCCESS": None, "set/_logs//1": None, "set/body=a%2Fb": None})
    assert db.execute("SELECT body FROM read_parquet('s3://bucket/set/*/*.parquet')").fetchall() == [("a/b",)]
    del bucket.objects["set/_logs//1"]
    db.execute("COPY again FROM 's3://bucket/set' (FORMAT parquet)")
    assert db.execute("SELECT again::text FROM again").fetchall() == [('(1,a/b,"[1,2]")',)]
    put(bucket, {"set/lost//1.parquet": rows})
    assert state(db, "SELECT * FROM read_parquet('s3://bucket/set/**/*.parquet')") == "42602"


def test_reads_of_a_bucket_overlap_and_fetch_only_what_they_need(db, bucket):
    random = numpy.random.default_rng(1)
    wide = pa.table({f"c{at}": random.random(40_000) for at in range(10)})
    stored, bucket.latency = put(bucket, {f"wide/{at}.parquet": wide for at in range(4)}), 0.05
    for columns, share in [(wide.column_names, 1), (["c3", "c7"], 0.25)]:
        bucket.requests.clear()
        (total,) = db.execute(f"SELECT sum({'+'.join(columns)}) FROM read_parquet('s3://bucket/wide/')").fetchone()
        assert total == pytest.approx(4 * sum(wide[name].to_numpy().sum() for name in columns))
        reads = [request for request in bucket.requests if request.key.startswith("wide/")]
        assert sum(request.size for request in reads) <= 1.05 * share * stored
        assert throttled_s3.round_trips(reads) <= len(reads) / 2
    bucket.latency = 0
