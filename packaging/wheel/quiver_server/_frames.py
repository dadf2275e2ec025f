"""Loads DataFrames and Arrow tables with COPY. pyarrow is optional, so it is imported on first use."""

from __future__ import annotations

import contextlib
import io
from collections.abc import Mapping, Sequence
from typing import Any

import psycopg
from psycopg import sql
from psycopg.pq import TransactionStatus

DIMENSIONS_MAX = 16_000
# The server holds a whole record batch in memory.
BATCH_BYTES = 8 << 20
# The SQL types of the Arrow types, by their names without parameters.
SQL_TYPES = {
    name: sql_type
    for sql_type, names in {
        "boolean": "bool",
        "smallint": "int8 int16 uint8",
        "integer": "int32 uint16",
        "bigint": "int64 uint32",
        "numeric(20)": "uint64",
        "real": "halffloat float",
        "double precision": "double",
        "text": "string large_string string_view null",
        "bytea": "binary large_binary binary_view fixed_size_binary",
        "date": "date32 date64",
        "time": "time32 time64",
        "interval": "duration month_day_nano_interval",
        "jsonb": "struct map",
    }.items()
    for name in names.split()
}
EXTENSION_TYPES = {"arrow.uuid": "uuid", "arrow.json": "jsonb"}
LISTS = {"list", "large_list", "fixed_size_list"}


def load(
    connection: psycopg.Connection[Any],
    table: str | tuple[str, str],
    data: object,
    *,
    key: str | Sequence[str] = (),
    types: Mapping[str, str] | None = None,
) -> int:
    """Appends a pandas or polars DataFrame, an Arrow table or a dict of columns to a table, and returns the row count.

    `table` is an exact name, or a schema and a name. Columns are matched by name. A missing table is created with the
    primary key `key`, and `types` gives SQL types in place of the inferred ones. The load joins the connection's
    transaction if one is open, and otherwise commits by itself.
    """
    rows = _to_arrow(data)
    keys, types = [key] if isinstance(key, str) else list(key), types or {}
    if not rows.column_names:
        raise ValueError("the data has no columns")
    if unknown := [it for it in [*keys, *types] if it not in rows.column_names]:
        raise ValueError(f'the data has no column "{unknown[0]}"')
    name = sql.Identifier(table) if isinstance(table, str) else sql.Identifier(*table)
    # Within a transaction, psycopg would set a savepoint, after which the server cannot write segments directly.
    is_idle = connection.info.transaction_status == TransactionStatus.IDLE
    with connection.transaction() if is_idle else contextlib.nullcontext(), psycopg.Cursor(connection) as cursor:
        cursor.execute("SELECT 1 WHERE to_regclass(%s) IS NULL", [name.as_string(connection)])
        if cursor.rowcount:
            cursor.execute(sql.SQL("CREATE TABLE {} ({})").format(name, _definition(rows, keys, types)))
        statement = sql.SQL("COPY {} ({}) FROM STDIN (FORMAT arrows)").format(name, _names(rows.column_names))
        with cursor.copy(statement) as copy:
            _write(rows, copy)
        return cursor.rowcount


def _to_arrow(data: Any) -> Any:
    try:
        import pyarrow
    except ImportError as error:
        raise ImportError("quiver_server.load needs pyarrow: pip install pyarrow") from error
    if hasattr(data, "iloc") and hasattr(data, "columns"):
        # The named levels of a pandas index are data, while an unnamed one only numbers the rows.
        named = [it for it in data.index.names if it is not None and it not in data.columns]
        return pyarrow.Table.from_pandas(data.reset_index(named) if named else data, preserve_index=False)
    if isinstance(data, Mapping):
        # pyarrow takes a NumPy matrix only as a list of its rows.
        return pyarrow.table({name: list(it) if getattr(it, "ndim", 1) == 2 else it for name, it in data.items()})
    if hasattr(data, "__arrow_c_stream__"):
        return pyarrow.table(data)
    raise TypeError(f"expected a DataFrame, an Arrow table or a dict of columns, not {type(data).__name__}")


def _names(columns: Sequence[str]) -> sql.Composable:
    return sql.SQL(", ").join(map(sql.Identifier, columns))


def _definition(rows: Any, keys: list[str], types: Mapping[str, str]) -> sql.Composable:
    parts = []
    for name, column in zip(rows.column_names, rows.columns):
        sql_type = types.get(name) or _vector_type(column) or _sql_type(name, column.type)
        parts.append(sql.SQL("{} {}").format(sql.Identifier(name), sql.SQL(sql_type)))
    if keys:
        parts.append(sql.SQL("PRIMARY KEY ({})").format(_names(keys)))
    return sql.SQL(", ").join(parts)


def _kind(arrow_type: Any) -> str:
    return str(arrow_type).partition("<")[0].partition("[")[0].partition("(")[0]


def _vector_type(column: Any) -> str | None:
    """The type `vector(n)`, if the column holds lists of n floats."""
    import pyarrow.compute

    if _kind(column.type) not in LISTS or not pyarrow.types.is_floating(column.type.value_type):
        return None
    if _kind(column.type) == "fixed_size_list":
        lengths = [column.type.list_size]
    else:
        lengths = pyarrow.compute.call_function("list_value_length", [column]).drop_null().unique().to_pylist()
    return f"vector({lengths[0]})" if len(lengths) == 1 and 0 < lengths[0] <= DIMENSIONS_MAX else None


def _sql_type(column: str, arrow_type: Any) -> str:
    kind = _kind(arrow_type)
    if kind in LISTS:
        element = _sql_type(column, arrow_type.value_type)
        return "jsonb" if element == "jsonb" or element.endswith("[]") else f"{element}[]"
    if kind == "dictionary":
        return _sql_type(column, arrow_type.value_type)
    if kind == "timestamp":
        return "timestamptz" if arrow_type.tz else "timestamp"
    if kind.startswith("decimal"):
        return f"numeric({arrow_type.precision}, {arrow_type.scale})"
    if found := SQL_TYPES.get(kind) or EXTENSION_TYPES.get(getattr(arrow_type, "extension_name", "")):
        return found
    raise TypeError(f'column "{column}" has the Arrow type {arrow_type}; convert it, or give its SQL type in `types`')


def _write(rows: Any, copy: psycopg.Copy) -> None:
    """Sends the table as an Arrow stream, one batch at a time."""
    import pyarrow.ipc

    buffer = io.BytesIO()
    with pyarrow.ipc.new_stream(buffer, rows.schema) as writer:
        for batch in rows.to_batches(max(1, rows.num_rows * BATCH_BYTES // max(rows.nbytes, BATCH_BYTES))):
            writer.write_batch(batch)
            copy.write(buffer.getvalue())
            buffer.seek(0)
            buffer.truncate()
    copy.write(buffer.getvalue())
