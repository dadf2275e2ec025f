"""Seeded random tables load with the values that pyarrow, pandas, polars, DuckDB and pymilvus's bulk writer were given."""

import datetime
import decimal
import os
import random
import subprocess

import duckdb
import ml_dtypes
import numpy
import polars
import psycopg
import pyarrow as pa
import pyarrow.feather
import pyarrow.parquet as pq
import pytest
from harness import runs
from psycopg.rows import dict_row
from pymilvus import CollectionSchema, DataType, FieldSchema
from pymilvus.bulk_writer import BulkFileType, LocalBulkWriter

ROWS = 300
EPOCH = datetime.datetime.fromisoformat("1970-01-01")
TEXTS = [
    "007",
    "1.10",
    "NaN",
    "true",
    " a ",
    'say "b", c',
    "two\nlines",
    "Zoë 😀",
    "\\N",
    "[1,2]",
    "2024-01-02",
    "null",
]


def moment(rng: random.Random) -> datetime.datetime:
    return EPOCH + datetime.timedelta(microseconds=rng.randrange(-(10**15), 4 * 10**15))


def double(rng: random.Random) -> float:
    return rng.uniform(-1, 1) * 10.0 ** rng.randint(-30, 30)


# The type of each column, and a function that draws one value.
COLUMNS = {
    "flag": (pa.bool_(), lambda rng: rng.random() < 0.5),
    "big": (pa.int64(), lambda rng: rng.randrange(-(2**63), 2**63)),
    "ratio": (pa.float64(), double),
    "word": (pa.string(), lambda rng: rng.choice(TEXTS)),
    "day": (pa.date32(), lambda rng: moment(rng).date()),
    "at": (pa.timestamp("us"), moment),
    "counts": (pa.list_(pa.int64()), lambda rng: [rng.randrange(2**60) for _ in range(3)]),
    "readings": (pa.list_(pa.float64()), lambda rng: [double(rng) for _ in range(4)]),
    "words": (pa.list_(pa.string()), lambda rng: rng.sample(TEXTS[:-2], rng.randrange(4))),
    "record": (pa.struct({"n": pa.int64(), "s": pa.string()}), lambda rng: {"n": rng.randrange(2**62), "s": "é"}),
    "grid": (pa.list_(pa.list_(pa.int32())), lambda rng: [[rng.randrange(9)], []]),
    "tiny": (pa.int8(), lambda rng: rng.randrange(-128, 128)),
    "huge": (pa.uint64(), lambda rng: rng.randrange(2**64)),
    "price": (pa.decimal128(28, 6), lambda rng: decimal.Decimal(rng.randrange(-(10**27), 10**27)).scaleb(-6)),
    "raw": (pa.binary(), lambda rng: rng.randbytes(rng.randrange(5))),
    "instant": (pa.timestamp("us", "UTC"), lambda rng: moment(rng).replace(tzinfo=datetime.UTC)),
    "clock": (pa.time64("us"), lambda rng: moment(rng).time()),
    "span": (pa.duration("us"), lambda rng: datetime.timedelta(milliseconds=rng.randrange(10**9))),
}
IN_CSV, IN_JSON = list(COLUMNS)[:6], list(COLUMNS)[:11]


def frame(table: pa.Table):
    return table.to_pandas(integer_object_nulls=True).set_index("id")


# The columns that each format can hold, and a function that writes a table to a path.
WRITERS = {
    "pyarrow.parquet": (COLUMNS, lambda table, path: pq.write_table(table, path, row_group_size=70)),
    "pyarrow-spark.parquet": (
        IN_JSON,
        lambda table, path: pq.write_table(table, path, flavor="spark", store_schema=False, compression="brotli"),
    ),
    "pyarrow.feather": (COLUMNS, lambda table, path: pyarrow.feather.write_feather(table, path)),
    "pyarrow-hive": (COLUMNS, lambda table, path: pq.write_to_dataset(table, path, ["flag", "word"])),
    "pandas.parquet": (IN_CSV, lambda table, path: frame(table).to_parquet(path)),
    "pandas.csv": (IN_CSV, lambda table, path: frame(table).to_csv(path)),
    "pandas.json": (["flag", "big", "word"], lambda table, path: frame(table).reset_index().to_json(path)),
    "polars.parquet": (COLUMNS, lambda table, path: polars.from_arrow(table).write_parquet(path)),
    "polars.arrow": (COLUMNS, lambda table, path: polars.from_arrow(table).write_ipc(path)),
    "polars.csv": (IN_CSV, lambda table, path: polars.from_arrow(table).write_csv(path)),
    "polars.jsonl": (IN_JSON, lambda table, path: polars.from_arrow(table).write_ndjson(path)),
    "duckdb.parquet": (COLUMNS, lambda table, path: duckdb.from_arrow(table).write_parquet(path)),
    "duckdb.csv": (IN_CSV, lambda table, path: duckdb.from_arrow(table).write_csv(path)),
    "duckdb.json": (IN_JSON, lambda table, path: duckdb.from_arrow(table).query("t", f"COPY t TO '{path}'")),
}


def loaded(database, path: str, *flags: str, columns: str = "*") -> list[dict]:
    command = [os.environ["QUIVER_BIN"], "load", path, "--table=t", "--server", database.url(), *flags]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    with psycopg.connect(database.url(), row_factory=dict_row) as connection:
        return connection.execute(f"SELECT {columns} FROM t ORDER BY id").fetchall()


@pytest.mark.parametrize("name", WRITERS)
def test_a_random_table(database, tmp_path, name):
    rng, (names, write) = random.Random(runs.SEED), WRITERS[name]
    rows = [
        {"id": id} | {column: None if rng.random() < 0.1 else COLUMNS[column][1](rng) for column in names}
        for id in range(5, 5 + ROWS)
    ]
    schema = pa.schema({"id": pa.int64()} | {column: COLUMNS[column][0] for column in names})
    write(pa.Table.from_pylist(rows, schema), str(tmp_path / name))
    found = loaded(database, str(tmp_path / name))
    for row in found:
        # Floats that a writer spells with all their zeros become exact numerics.
        if isinstance(row.get("ratio"), decimal.Decimal):
            row["ratio"] = float(row["ratio"])
        if row.get("readings"):
            row["readings"] = [float(reading) for reading in row["readings"]]
    assert found == rows


@pytest.mark.parametrize("layout", ["JSON", "JSONL", "PARQUET", "NUMPY", "CSV"])
def test_the_bulk_writer_of_milvus(database, tmp_path, layout):
    rng, has_sparse = numpy.random.default_rng(runs.SEED), layout != "NUMPY"
    fields = [
        FieldSchema("id", DataType.INT64, is_primary=True),
        FieldSchema("word", DataType.VARCHAR, max_length=99),
        FieldSchema("meta", DataType.JSON),
        FieldSchema("single", DataType.FLOAT_VECTOR, dim=4),
        FieldSchema("half", DataType.FLOAT16_VECTOR, dim=4),
        FieldSchema("brain", DataType.BFLOAT16_VECTOR, dim=4),
        FieldSchema("bits", DataType.BINARY_VECTOR, dim=16),
        *([FieldSchema("sparse", DataType.SPARSE_FLOAT_VECTOR)] if has_sparse else []),
    ]
    writer = LocalBulkWriter(CollectionSchema(fields), str(tmp_path), file_type=BulkFileType[layout])
    expected = []
    for id in range(40):
        floats, bits, index = (
            rng.normal(size=4).astype("f4"),
            rng.integers(2, size=16).tolist(),
            int(rng.integers(99)),
        )
        vectors = {"single": floats, "half": floats.astype("f2"), "brain": floats.astype(ml_dtypes.bfloat16)}
        scalars = {"id": id, "word": TEXTS[id % len(TEXTS)], "meta": {"a": [id, "é"]}}
        writer.append_row(scalars | vectors | {"bits": bits} | ({"sparse": {index: 0.5}} if has_sparse else {}))
        expected.append(
            scalars
            | {name: vector.astype("f8").tolist() for name, vector in vectors.items()}
            | {"bits": "".join(map(str, bits)), "sparse": f"{{{index + 1}:0.5}}/99" if has_sparse else None}
        )
        if id % 20 == 19:
            writer.commit()
    with psycopg.connect(database.url(), autocommit=True) as connection:
        connection.execute("""
            CREATE TABLE t (id bigint, word text, meta jsonb, single vector(4), half halfvec(4), brain vector(4),
                            bits bit(16), sparse sparsevec(99))""")
    vectors = ", ".join(f"{name}::real[]::float8[] AS {name}" for name in ["single", "half", "brain"])
    columns = f"id, word, meta, {vectors}, bits::text, sparse::text"
    assert loaded(database, str(writer.data_path), "--bfloat16=brain", columns=columns) == expected
