"""`quiver_server.load`, tested through the wheel's pytest fixtures."""

import datetime
import decimal
import uuid

import numpy as np
import psycopg
import pyarrow as pa
import pytest
import sqlalchemy
from psycopg.rows import dict_row
from quiver_server import _frames, load, pytest_plugin

# The entry point registers these fixtures only when the wheel is installed.
quiver_instance, _quiver_dbname = pytest_plugin.quiver_instance, pytest_plugin._quiver_dbname
quiver_db, quiver_url = pytest_plugin.quiver_db, pytest_plugin.quiver_url

MOMENT = datetime.datetime(2020, 1, 2, 3, 4, 5, tzinfo=datetime.UTC)
VALUES = [
    (True, pa.bool_(), "boolean"),
    (255, pa.uint8(), "smallint"),
    (2**64 - 1, pa.uint64(), "numeric(20,0)"),
    (0.1, pa.float64(), "double precision"),
    (decimal.Decimal("1.50"), pa.decimal128(5, 2), "numeric(5,2)"),
    ("é", pa.string_view(), "text"),
    ("a", pa.dictionary(pa.int8(), pa.string()), "text"),
    (None, pa.null(), "text"),
    (b"\0", pa.binary(), "bytea"),
    (uuid.UUID(int=1), pa.uuid(), "uuid"),
    (MOMENT, pa.timestamp("ns", "UTC"), "timestamp with time zone"),
    (MOMENT.date(), pa.date32(), "date"),
    (MOMENT.time(), pa.time64("us"), "time without time zone"),
    (datetime.timedelta(seconds=5), pa.duration("s"), "interval"),
    ([1, 2], pa.list_(pa.int64()), "bigint[]"),
    ([[1], [2, 3]], pa.list_(pa.list_(pa.int64())), "jsonb"),
    ({"a": 1}, pa.struct([("a", pa.int64())]), "jsonb"),
]


def types_of(db):
    columns = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0"
    return [it for (it,) in db.execute(f"{columns} ORDER BY attnum")]


def test_values_keep_their_types(quiver_db):
    table = pa.table({f'Column "{n}" %': pa.array([value], kind) for n, (value, kind, _) in enumerate(VALUES)})
    assert load(quiver_db, "t", table) == 1
    assert types_of(quiver_db) == [it for _, _, it in VALUES]
    assert quiver_db.execute("SELECT * FROM t").fetchall() == [tuple(it for it, _, _ in VALUES)]


def test_floats_of_one_length_become_vectors(quiver_db):
    columns = {
        "matrix": np.eye(2, dtype=np.float16),
        "lists": [[1.0, 2.0, 3.0], None],
        "fixed": pa.array([None, None], pa.list_(pa.float32(), 4)),
        "ragged": [[1.0], [1.0, 2.0]],
        "chosen": [[1, 2], [3, 4]],
    }
    load(quiver_db, "t", columns, types={"chosen": "halfvec(2)"})
    assert types_of(quiver_db) == ["vector(2)", "vector(3)", "vector(4)", "double precision[]", "halfvec(2)"]


def test_batches_are_appended_by_name(quiver_db, quiver_url, monkeypatch):
    monkeypatch.setattr(_frames, "BATCH_BYTES", 1000)
    vectors = np.arange(800, dtype=np.float32).reshape(100, 8)
    assert load(quiver_db, ("public", "t"), {"id": range(50), "v": vectors[:50]}, key="id") == 50
    assert load(quiver_db, "t", {"v": vectors[50:], "id": range(50, 100)}) == 50
    assert load(quiver_db, "t", pa.table({"id": [1]}).slice(0, 0)) == 0
    assert [it.to_list() for (it,) in quiver_db.execute("SELECT v FROM t ORDER BY id")] == vectors.tolist()
    with sqlalchemy.create_engine(quiver_url, poolclass=sqlalchemy.NullPool).connect() as other:
        assert other.scalar(sqlalchemy.text("SELECT count(*) FROM t")) == 100


def test_a_load_is_atomic_and_joins_an_open_transaction(quiver_instance, quiver_db):
    with quiver_instance.connect(dbname=quiver_db.info.dbname, row_factory=dict_row) as db:
        with pytest.raises(psycopg.errors.UniqueViolation):
            load(db, "t", {"other": [1, 1]}, key="other")
        load(db, "t", {"id": [1]})
        db.execute("SELECT 1")
        load(db, "t", {"id": [2]})
        db.rollback()
    assert quiver_db.execute("SELECT id FROM t").fetchall() == [(1,)]


def test_mistakes_are_named(quiver_db):
    with pytest.raises(TypeError, match="not str"):
        load(quiver_db, "t", "docs.parquet")
    with pytest.raises(ValueError, match='no column "di"'):
        load(quiver_db, "t", {"id": [1]}, key="di")
    load(quiver_db, "t", {"v": [[1.0, 2.0]]})
    with pytest.raises(psycopg.errors.UndefinedColumn):
        load(quiver_db, "t", {"w": [1]})
    with pytest.raises(psycopg.DataError, match="expected 2 dimensions, not 1"):
        load(quiver_db, "t", {"v": [[1.0]]})
