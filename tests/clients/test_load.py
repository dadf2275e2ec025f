"""`quiver load` and `quiver export` with files as other programs write them."""

import base64
import datetime
import decimal
import gzip
import io
import itertools
import json
import os
import random
import subprocess

import numpy
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from harness import runs

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")
# How many damaged copies of each sample are tried.
FUZZ_ROUNDS = int(os.environ.get("QUIVER_FUZZ_ROUNDS", runs.sized("10", "50")))
FIRST_SEED = (runs.SEED - 1) * 5 * FUZZ_ROUNDS

VECTORS = [[1, 2.5, 3], [4, 5, 6], None]
ROWS = [(1, "Zoë", "[1,2.5,3]"), (2, 'a, "b"', "[4,5,6]"), (3, None, None)]
CSV = 'id,body,embedding\n1,Zoë,"[1,2.5,3]"\n2,"a, ""b""","[4,5,6]"\n3,,\n'
OBJECTS = [{"id": id, "body": body, "embedding": vector} for (id, body, _), vector in zip(ROWS, VECTORS, strict=True)]
JSONL = "".join(json.dumps(row) + "\n" for row in OBJECTS)
DOCS = "CREATE TABLE docs (id bigint PRIMARY KEY, body text, embedding vector(3))"
# DuckDB wrote this file, because pyarrow cannot write Parquet's intervals.
INTERVAL_PARQUET = (
    "UEFSMRUAFSQVKCwVAhUAFQYVBgAAEkQCAAAAAgEOAAAAAwAAAJQRAAAVAhksNQAYDWR1Y2tkYl9zY2hlbWEVAgAVDhUYFQIYBHRlcm0lKgAWAhkc"
    "GRwmABwVDhkFGRgEdGVybRUCFgIWRhZKJggAABZGFgImCBZKACgoRHVja0RCIHZlcnNpb24gdjEuNS42IChidWlsZCAwNjljYzlmOWI1KRkcHAAA"
    "AIAAAABQQVIx"
)


def table(kind=None, text=None) -> pa.Table:
    vectors = pa.array([row[2] for row in ROWS]) if kind is None else pa.array(VECTORS).cast(kind)
    return pa.table({"id": [1, 2, 3], "body": pa.array([row[1] for row in ROWS], text), "embedding": vectors})


def parquet(rows: pa.Table, **options) -> bytes:
    pq.write_table(rows, out := io.BytesIO(), **options)
    return out.getvalue()


def arrow(rows: pa.Table, new=pa.ipc.new_file, **options) -> bytes:
    with new(out := io.BytesIO(), rows.schema, options=pa.ipc.IpcWriteOptions(**options)) as writer:
        writer.write_table(rows, 2)
    return out.getvalue()


def npy(matrix) -> bytes:
    numpy.save(out := io.BytesIO(), matrix)
    return out.getvalue()


SAME_ROWS = {
    "snappy.parquet": parquet(table(pa.list_(pa.float32()))),
    "gzip.parquet": parquet(table(pa.large_list(pa.float64())), compression="gzip"),
    "half.parquet": parquet(table(pa.list_(pa.float16())), compression="lz4", data_page_version="2.0"),
    "brotli.parquet": parquet(table(pa.list_(pa.float32())), compression="brotli"),
    "milvus.json": json.dumps({"rows": OBJECTS}, indent=2).encode(),
    "pandas.json": json.dumps({key: dict(enumerate(row[key] for row in OBJECTS)) for key in OBJECTS[0]}).encode(),
    "text.parquet.gz": gzip.compress(parquet(table(), compression="zstd")),
    "lz4.arrow": arrow(table(pa.list_(pa.float32(), 3), pa.dictionary(pa.int8(), pa.string())), compression="lz4"),
    "stream.arrow": arrow(table(pa.list_(pa.float64()), pa.string_view()), pa.ipc.new_stream),
    "plain.jsonl": JSONL.encode(),
    "blank.jsonl.zst": pa.compress(JSONL.replace("\n", "\r\n \r\n").encode("utf-8-sig"), "zstd", asbytes=True),
    "array.json": json.dumps(OBJECTS, indent=2).encode(),
    "plain.csv": CSV.encode(),
    "titles.csv": f"Report, March,\n\n{CSV}\n,,\n".replace("\n", "\r\n").encode("utf-8-sig"),
    "semicolons.csv": 'Report\nid;body;embedding\n1;Zoë;[1,2.5,3]\n\n2;a, "b";[4,5,6]\n3;;'.encode(),
    "numpy.txt": 'id\tbody\tembedding\n1\tZoë\t"[1.  2.5\n 3. ]"\n2\ta, "b"\t[4. 5. 6.]\n3\t\t\n'.encode("utf-16"),
}


@pytest.fixture
def quiver(server, tmp_path):
    def run(*arguments: str, status: int | None = 0) -> subprocess.CompletedProcess:
        command = [os.path.abspath(BINARY), *arguments, "--server", server.url()]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300, check=False)
        assert status in (None, done.returncode), done.stderr
        return done

    return run


def types(db, name: str) -> list[str]:
    query = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = %s::regclass AND attnum > 0"
    return [row[0] for row in db.execute(query + " ORDER BY attnum", [name])]


def texts(db, name: str) -> list[str]:
    return [row[0] for row in db.execute(f"SELECT t::text FROM {name} t ORDER BY id", prepare=False)]


@pytest.mark.slow(share=4)
@pytest.mark.parametrize("name", SAME_ROWS)
def test_every_form_gives_the_same_table(admin, quiver, tmp_path, name):
    (tmp_path / name).write_bytes(SAME_ROWS[name])
    assert "loaded 3 rows" in quiver("load", name, "--table", "docs").stdout
    assert types(admin, "docs") == ["bigint", "text", "vector(3)"]
    assert admin.execute("SELECT id, body, embedding::text FROM docs ORDER BY id").fetchall() == ROWS


def test_a_long_integer_among_decimals_keeps_its_digits(admin, quiver, tmp_path):
    (tmp_path / "long.csv").write_text("id,n\n1,9007199254740993\n2,1.5\n")
    quiver("load", "long.csv", "--table", "docs")
    assert texts(admin, "docs") == ["(1,9007199254740993)", "(2,1.5)"]


REFUSED = {
    "short.csv": (CSV + '\n4,"two\nlines",\n5,x,"[1,2]"\n', "line 8, column embedding: expected 3 dimensions, not 2"),
    "unquoted.csv": ("id,body,embedding\n1,a,[1,2,3]\n2,b,[1,2,3]\n", "line 2: expected 3 fields, but found 5"),
    "open.csv": (CSV + '4,"x\n', "line 5: unterminated quoted field"),
    "both.csv": ("id,body;x\n1,a;b\n", "line 1: the delimiter is ambiguous"),
    "title.csv": ("body\na,b\nx,y\n", "line 1: the first row is ambiguous"),
    "headless.csv": (CSV.split("\n", 1)[1], "line 1: the first row has numbers"),
    "latin.csv": (CSV.encode("cp1252"), "line 2: invalid byte sequence"),
    "renamed.csv": (CSV.replace("embedding", "emb"), 'no column "emb", and the file lacks "embedding"'),
    "twice.csv": (CSV + "1,,\n", "line 5: duplicate key"),
    "cut.jsonl": (JSONL[:-9], "line 3: the JSON object is not closed"),
    "cut.csv.gz": (gzip.compress(CSV.encode())[:-9], "truncated"),
    "cut.parquet": (SAME_ROWS["snappy.parquet"][:-9], "truncated"),
    "cut.npy": (npy(numpy.ones((3, 3)))[:-30], "row 2: the file is truncated"),
    "nan.npy": (npy(numpy.array([[1, 2, 3], [1, numpy.nan, 3]])), "row 2, column embedding: NaN not allowed"),
}


@pytest.mark.slow
def test_an_error_names_the_file_the_row_and_the_cause_and_nothing_is_loaded(admin, quiver, tmp_path):
    admin.execute(DOCS)
    (tmp_path / "good.csv").write_text("id,body,embedding\n9,,\n")
    for name, (content, expected) in REFUSED.items():
        (tmp_path / name).write_bytes(content.encode() if isinstance(content, str) else content)
        message = quiver("load", "good.csv", name, "--table", "docs", status=1).stderr
        assert f'file "{name}"' in message and expected in message, message
    assert texts(admin, "docs") == []
    quiver("load", "short.csv", "--table", "new", status=1)
    assert admin.execute("SELECT to_regclass('new')").fetchone() == (None,)


def copy_parquet(db, name: str, content: bytes, where: str = "") -> None:
    with db.cursor().copy(f"COPY {name} FROM STDIN (FORMAT parquet) {where}") as copy:
        copy.write(content)


def test_a_constraint_violation_names_its_row(admin):
    admin.execute("""
        CREATE TABLE plain (id int PRIMARY KEY CHECK (id < 99));
        CREATE TABLE parted (LIKE plain INCLUDING ALL) PARTITION BY LIST (id);
        CREATE TABLE odd PARTITION OF parted FOR VALUES IN (1, 3, 5);
        CREATE TABLE rest PARTITION OF parted DEFAULT""")
    for name, bad, where in itertools.product(["plain", "parted"], [None, 2, 99], ["", "WHERE id IS DISTINCT FROM 6"]):
        with pytest.raises(psycopg.IntegrityError) as caught:
            copy_parquet(admin, name, parquet(pa.table({"id": [1, 2, 3, 4, 5, 6, bad, 8]}), row_group_size=4), where)
        assert caught.value.diag.context == f'COPY {name}, file "STDIN", row 7'


PAGE_LAYOUTS = [
    (pa.list_(pa.float32(), 3), {"dictionary_pagesize_limit": 900, "data_page_size": 500, "write_batch_size": 100}),
    (pa.list_(pa.field("item", pa.float64(), nullable=False)), {"data_page_version": "2.0", "data_page_size": 500}),
    (pa.large_list(pa.float16()), {"use_dictionary": False, "row_group_size": 3000}),
    (pa.list_(pa.float32()), {"use_dictionary": False, "use_byte_stream_split": True}),
    (pa.list_(pa.float32()), {"use_dictionary": False, "data_page_size": 500, "write_batch_size": 100}),
]


@pytest.mark.slow(share=2)
@pytest.mark.parametrize(("kind", "options"), PAGE_LAYOUTS)
def test_lists_of_floats_in_any_layout_of_pages(admin, kind, options):
    admin.execute("CREATE TABLE docs (a real[], id int, b real[])")
    is_fixed = pa.types.is_fixed_size_list(kind)
    lists = [[float((row + at) % 2000) for at in range(3 if is_fixed else 1 + row % 19)] for row in range(9000)]
    # The library takes over from the second batch on.
    others = lists[::-1] if is_fixed else [*lists[2:], None, []]
    rows = pa.table({"a": pa.array(lists).cast(kind), "id": range(9000), "b": pa.array(others).cast(kind)})
    copy_parquet(admin, "docs", parquet(rows, **options))
    assert admin.execute("SELECT a, b FROM docs ORDER BY id").fetchall() == [*zip(lists, others, strict=True)]


def test_flags_settle_what_is_ambiguous(admin, quiver, tmp_path):
    admin.execute('CREATE TABLE "My docs" (id serial, day date, body text, n int)')
    (tmp_path / "a.csv").write_bytes("N;text;Day;x\n2.0;Zoë;01/02/2024;\nn/a;;;\n".encode("cp1252"))
    load = ["load", "a.csv", "--table", '"My docs"', "--encoding=WIN1252", "--rename=text=body", "--null=n/a"]
    assert "line 2, column day: the order of day and month" in quiver(*load, status=1).stderr
    assert 'skipped column "x"' in quiver(*load, "--date-order=dmy").stderr
    assert texts(admin, '"My docs"') == ["(1,2024-02-01,Zoë,2)", "(2,,,)"]


def test_numpy_matrices(admin, quiver, tmp_path):
    matrix = numpy.arange(12).reshape(4, 3)
    forms = [matrix.astype("<f2"), matrix.astype(">f4"), numpy.asfortranarray(matrix, "f8"), matrix.astype("u1")]
    for number, form in enumerate(forms):
        numpy.save(tmp_path / f"part-{number}.npy", form)
    quiver("load", "part-*.npy", "--table", "docs")
    quiver("export", "out.npy", "--query", "SELECT embedding FROM docs ORDER BY id;")
    assert numpy.array_equal(numpy.load(tmp_path / "out.npy"), numpy.vstack(forms))
    admin.execute("CREATE TABLE beside (id text, h halfvec(3))")
    (tmp_path / "ids.csv").write_text("id\na\nb\nc\nd\n")
    quiver("load", "ids.csv", "--vectors", "part-2.npy", "--table", "beside")
    assert texts(admin, "beside")[-1] == '(d,"[9,10,11]")'
    assert "more vectors" in quiver("load", "ids.csv", "--vectors=out.npy", "--table=beside", status=1).stderr


def test_types_of_other_programs(admin, quiver, tmp_path):
    columns = {
        "id": pa.array([2**64 - 1], pa.uint64()),
        "price": [decimal.Decimal("1.50")],
        "at": pa.array([10**9], pa.timestamp("ns", "Europe/Paris")),
        "took": [datetime.timedelta(seconds=90)],
        "meta": [{"a": [1]}],
        "tokens": [[1, 2, 3]],
        "raw": pa.array([b"a"], pa.large_binary()),
    }
    pq.write_table(pa.table(columns), tmp_path / "a.parquet")
    quiver("load", "a.parquet", "--table", "docs")
    at = datetime.datetime.fromtimestamp(1, datetime.UTC)
    expected = (2**64 - 1, decimal.Decimal("1.50"), at, columns["took"][0], {"a": [1]}, [1, 2, 3], b"a")
    assert admin.execute("TABLE docs").fetchall() == [expected]
    (tmp_path / "a.jsonl").write_text('{"id":1,"zip":"007","x":1,"tags":[]}\n{"id":2,"x":0.5,"tags":["a"],"m":{}}\n')
    quiver("load", "a.jsonl", "--table", "objects", "--key=id", "--type=id=integer")
    assert types(admin, "objects") == ["integer", "text", "double precision", "text[]", "jsonb"]


VALUES = {
    "boolean": "true",
    "smallint": "-3",
    "real": "NaN",
    "double precision": "0.30000000000000004",
    "numeric": "1.500",
    "numeric(30,2)": "1234567890123456789012.25",
    "text": ' a,"b"\r\n\\. ',
    "varchar(9)": "",
    "char(3)": "a",
    "bytea": "\\x00ff",
    "date": "infinity",
    "time": "24:00",
    "timestamp(3)": "0044-03-15 12:00:00.125 BC",
    "timestamptz": "2024-01-02 03:04:05.678901+02",
    "interval": "1 month -2 days 3.000004 seconds",
    "uuid": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
    "json": '{"b": 1,  "a": 1e400}',
    "jsonb": '"text"',
    "vector(2)": "[0.1,-1e-30]",
    "vector": "[1,2,3]",
    "halfvec(2)": "[0.1,2]",
    "sparsevec(9)": "{2:0.5}/9",
    "bit(3)": "010",
    "text[]": '{a,NULL,"NULL","\\"",""}',
    "real[]": "{1.5,2,3}",
    "numeric[]": "{1.0,NaN}",
    "vector(2)[]": '{"[1,2]","[3,4]"}',
    "tsvector": "a:1 b:2A",
    "inet": "10.0.0.1",
    "int4range": "[1,5)",
}


@pytest.mark.slow(share=2)
@pytest.mark.parametrize("name", ["out.parquet", "out.arrow", "out.jsonl.gz", "out.csv.zst"])
def test_an_export_loads_as_identical_rows(admin, quiver, tmp_path, name):
    admin.execute(f"CREATE TABLE docs (id int, {', '.join(f'c{at} {kind}' for at, kind in enumerate(VALUES))})")
    admin.execute(f"INSERT INTO docs VALUES (1{', %s' * len(VALUES)})", list(VALUES.values()))
    admin.execute("INSERT INTO docs VALUES (2)")
    quiver("export", name, "--table", "docs")
    if read := {"out.parquet": pq.read_table, "out.arrow": lambda path: pa.ipc.open_file(path).read_all()}.get(name):
        assert read(tmp_path / name)["c19"].to_pylist() == [[1, 2, 3], None]
    else:
        admin.execute("CREATE TABLE again (LIKE docs)")
    quiver("load", name, "--table", "again")
    assert types(admin, "again") == types(admin, "docs")
    assert texts(admin, "again") == texts(admin, "docs")
    before = (tmp_path / name).read_bytes()
    quiver("export", name, "--query", "SELECT 1 / (id - 2) FROM docs", status=1)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [before]


def damaged(content: bytes, dice: random.Random) -> bytes:
    data = bytearray(content)
    for _ in range(dice.choice([1, 1, 2, 5])):
        at = dice.randrange(len(data) + 1)
        new = dice.choice([dice.randbytes(1), b"\xff\xff\xff\x7f", b"\0", b"9" * 12, bytes(dice.sample(content, 1))])
        data[at : at + dice.choice([len(new)] * 6 + [0, 9, len(data)])] = new
    return bytes(data)


FUZZED = [
    ("parquet", parquet(table(pa.list_(pa.float32())), store_schema=False, compression="none")),
    ("parquet", parquet(table(pa.list_(pa.float32(), 3))[:2], compression="none", data_page_version="2.0")),
    ("parquet", parquet(table(pa.list_(pa.float32()))[:2], store_schema=False, compression="none")),
    ("parquet", SAME_ROWS["half.parquet"]),
    ("arrow", SAME_ROWS["lz4.arrow"]),
    ("arrows", SAME_ROWS["stream.arrow"]),
    ("jsonl", JSONL.encode()),
    ("npy", npy(numpy.ones((2, 3), "f4"))),
    ("npy", npy(numpy.ones((2, 3), order="F"))),
]


@pytest.mark.slow
def test_the_server_loads_or_refuses_damaged_files(admin):
    admin.execute("CREATE TABLE docs (id bigint, body text, embedding vector(3))")
    loaded = 0
    for seed in range(FIRST_SEED, FIRST_SEED + 5 * FUZZ_ROUNDS):
        for kind, content in FUZZED:
            try:
                with admin.cursor() as cursor:
                    with cursor.copy(f"COPY docs FROM STDIN (FORMAT {kind}, match_by name)") as copy:
                        copy.write(damaged(content, random.Random(seed)))
                    loaded += cursor.rowcount
            except psycopg.Error as error:
                assert (error.sqlstate or "")[:2] in ("22", "42", "0A", "53", "54"), (seed, kind, error)
                # This message stands for a panic, which only the libraries may have.
                assert kind not in ("jsonl", "npy") or "cannot be decoded" not in str(error), (seed, kind, error)
    assert len(texts(admin, "docs")) == loaded


@pytest.mark.slow
def test_the_command_loads_or_refuses_damaged_text(admin, quiver, tmp_path):
    admin.execute("CREATE TABLE docs (id bigint, body text, embedding vector(3))")
    for seed in range(FIRST_SEED, FIRST_SEED + FUZZ_ROUNDS):
        for name in ["titles.csv", "semicolons.csv", "numpy.txt"]:
            (tmp_path / name).write_bytes(damaged(SAME_ROWS[name], random.Random(seed)))
            done = quiver("load", name, "--table", "docs", status=None)
            assert done.returncode == 0 or f'file "{name}"' in done.stderr, (seed, done.stderr)
            assert "cannot be decoded" not in done.stderr, (seed, done.stderr)


def test_vectors_are_paired_by_the_numbers_in_the_names(admin, quiver, tmp_path):
    for number in [1, 2, 10]:
        (tmp_path / f"rows_{number}.csv").write_text(f"id\n{number}\n")
        numpy.save(tmp_path / f"emb_{number}.npy", [[number, 0.0]])
    quiver("load", "rows_1.csv", "rows_2.csv", "rows_10.csv", "--vectors=emb_*.npy", "--table=docs")
    assert texts(admin, "docs") == ['(1,"[1,0]")', '(2,"[2,0]")', '(10,"[10,0]")']
    (tmp_path / "emb_2.npy").rename(tmp_path / "emb_3.npy")
    assert "rows_2.csv" in quiver("load", "rows_*.csv", "--vectors=emb_*.npy", "--table=docs", status=1).stderr


def test_columns_in_directory_names_and_in_pandas_metadata(admin, quiver, tmp_path):
    pq.write_to_dataset(
        pa.table({"id": [1, 2], "year": [2024, None], "t": ["a b", "c"]}), tmp_path / "set", ["year", "t"]
    )
    (tmp_path / "set" / "_SUCCESS").touch()
    quiver("load", "./set", "--table=docs")
    assert admin.execute("SELECT id, year, t FROM docs ORDER BY id").fetchall() == [(1, 2024, "a b"), (2, None, "c")]
    index = {"index_columns": [{"kind": "range", "name": "id", "start": 9, "stop": 4, "step": -3}]}
    rows = pa.table({"body": ["x", "y"]}, metadata={"pandas": json.dumps(index)})
    for name, content in {"a.parquet": parquet(rows), "a.arrow": arrow(rows)}.items():
        (tmp_path / name).write_bytes(content)
        quiver("load", name, "--table=indexed")
    assert texts(admin, "indexed") == ["(y,6)", "(y,6)", "(x,9)", "(x,9)"]


def test_parquet_values_stay_as_they_were_written(admin, quiver, tmp_path):
    far, times = datetime.datetime.fromisoformat("9999-12-31"), [1718000001.25, 1718000020.5, 1718000040.75]
    columns = {
        "until": [far],
        "untils": [[far]],
        "times": [times],
        "box": pa.array([[0.123456789012, 1, 2]], pa.list_(pa.float64(), 3)),
        "weights": pa.array([[(7, float("nan"))]], pa.map_(pa.int32(), pa.float32())),
    }
    pq.write_table(pa.table(columns), tmp_path / "a.parquet", use_deprecated_int96_timestamps=True, store_schema=False)
    quiver("load", "a.parquet", "--table=docs")
    assert admin.execute("TABLE docs").fetchall() == [(far, [far], times, [0.123456789012, 1, 2], {"7": "NaN"})]
    (tmp_path / "interval.parquet").write_bytes(base64.b64decode(INTERVAL_PARQUET))
    quiver("load", "interval.parquet", "--table=terms")
    assert admin.execute("SELECT term::text FROM terms").fetchall() == [("1 year 2 mons 3 days 00:00:04.5",)]
    pq.write_table(pa.table({"n": [1.0, 1.5]}), tmp_path / "b.parquet")
    assert "row 2, column n" in quiver("load", "b.parquet", "--table=b", "--type=n=int", status=1).stderr


def test_no_inferred_type_changes_a_text(admin, quiver, tmp_path):
    rows = ["id,version,code,name,long,at", "1,1.10,12e3,NaN,0.12345678901234567,2024-01-01 00:00:00.123456789"]
    (tmp_path / "a.csv").write_text("\n".join([*rows, "2,1.1,7,inf,9007199254740993.0,2024-01-02"]))
    quiver("load", "a.csv", "--table=docs")
    assert types(admin, "docs") == ["bigint", "numeric", "text", "text", "numeric", "text"]


def test_the_vectors_of_milvus(admin, quiver, tmp_path):
    floats, byte_list = numpy.array([0.5, -1.25], "<f4"), pa.list_(pa.uint8())
    columns = {
        "id": [1],
        "half": pa.array([floats.astype("<f2").view("u1")], byte_list),
        "brain": pa.array([floats.view("<u2")[1::2].copy().view("u1")], byte_list),
        "bits": pa.array([[129]], byte_list),
        "sparse": ['{"0": 0.5, "4": 2}'],
    }
    admin.execute("CREATE TABLE docs (id int, half halfvec(2), brain vector(2), bits bit(8), sparse sparsevec(5))")
    pq.write_table(pa.table(columns), tmp_path / "1.parquet")
    assert "--bfloat16" in quiver("load", "1.parquet", "--table=docs", status=1).stderr
    quiver("load", "1.parquet", "--table=docs", "--bfloat16=brain")
    assert texts(admin, "docs") == ['(1,"[0.5,-1.25]","[0.5,-1.25]",10000001,"{1:0.5,5:2}/5")']
    (tmp_path / "1").mkdir()
    fields = {
        "id": [1, 2],
        "body": ["Zoë", ""],
        "ok": [True, False],
        "vector": [floats] * 2,
        "$meta": ["{}", '{"a":1}'],
    }
    for name, values in fields.items():
        numpy.save(tmp_path / "1" / f"{name}.npy", values)
    quiver("load", "1", "--table=fields")
    found = admin.execute('SELECT id, body, ok, vector::text, "$meta" FROM fields ORDER BY id').fetchall()
    assert found == [(1, "Zoë", True, "[0.5,-1.25]", {}), (2, "", False, "[0.5,-1.25]", {"a": 1})]


def test_a_role_under_a_policy_loads_its_own_rows(admin):
    admin.execute("""
        CREATE TABLE docs (id int); ALTER TABLE docs ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON docs USING (id < 3);
        CREATE ROLE loader; GRANT ALL ON docs TO loader; SET ROLE loader""")

    def load(ids: list[int]) -> None:
        with admin.cursor().copy("COPY docs FROM STDIN (FORMAT arrows)") as copy:
            copy.write(arrow(pa.table({"id": ids}), pa.ipc.new_stream))

    try:
        load([1, 2])
        with pytest.raises(psycopg.errors.InsufficientPrivilege, match="row-level security policy"):
            load([1, 3])
        assert texts(admin, "docs") == ["(1)", "(2)"]
    finally:
        admin.execute("RESET ROLE; DROP TABLE docs; DROP ROLE loader")
