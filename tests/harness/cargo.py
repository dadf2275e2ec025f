"""A table whose rows are replaced by imports that write several segments each, for the fault tests.

Each import brings a numbered delivery. The table and its clone must always have all rows of one delivery, and no others.
"""

import io
import random

import numpy
import psycopg
import pyarrow as pa

DATABASE = "imports"
# An import buffers a sixteenth of this quota, so a delivery fills the buffer three times.
QUOTA = "16MB"
ROWS, DIMENSIONS = 440, 2000
TABLE = f"CREATE TABLE cargo (id int PRIMARY KEY, embedding vector({DIMENSIONS})) WITH (shards = 2)"


def stream(ids: list[int]) -> bytes:
    values = numpy.zeros((len(ids), DIMENSIONS), "f4")
    values[:, -1] = ids
    rows = pa.table({"id": ids, "embedding": pa.FixedSizeListArray.from_arrays(values.ravel(), DIMENSIONS)})
    with pa.ipc.new_stream(out := io.BytesIO(), rows.schema) as writer:
        writer.write_table(rows, 20)
    return out.getvalue()


def deliver(connection: psycopg.Connection, delivery: int, dice: random.Random, *, repeats_key: bool = False) -> None:
    """Replaces the rows and the clone in one transaction. The source of the new clone is dropped in half of the cases."""
    ids = [*range(delivery * ROWS, (delivery + 1) * ROWS)]
    with connection.transaction():
        connection.execute("LOCK cargo")
        connection.execute(dice.choice(["DELETE FROM cargo", "TRUNCATE cargo", f"DROP TABLE cargo; {TABLE}"]))
        with connection.cursor().copy("COPY cargo FROM STDIN (FORMAT arrows)") as copy:
            copy.write(stream([*ids, dice.choice(ids)] if repeats_key else ids))
        connection.execute("DROP TABLE IF EXISTS spare; CREATE TABLE spare CLONE cargo")
        if dice.random() < 0.5:
            connection.execute("DROP TABLE cargo; CREATE TABLE cargo CLONE spare")


def check(connection: psycopg.Connection, acknowledged: int) -> None:
    for table in ["cargo", "spare"]:
        query = f"SELECT id, vector_norm(embedding)::int FROM {table} ORDER BY id"
        rows = connection.execute(query).fetchall()
        delivery = rows[0][0] // ROWS if rows else -1
        assert delivery >= acknowledged, (table, delivery, acknowledged)
        assert rows == [(key, key) for key in range(delivery * ROWS, (delivery + 1) * ROWS)], (table, len(rows))
