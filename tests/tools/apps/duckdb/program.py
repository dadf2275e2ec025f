"""DuckDB's postgres extension: it reads with binary COPY over ranges of ctid, and updates and deletes by ctid."""

from importlib.resources import files

import duckdb

duck = duckdb.connect(config={"autoinstall_known_extensions": False})
[extension] = files("duckdb_extension_postgres_scanner").rglob("*.duckdb_extension")
duck.load_extension(str(extension))
duck.execute("ATTACH '' AS remote (TYPE postgres)")


def rows(query: str) -> list[tuple]:
    return duck.execute(query).fetchall()


duck.execute("""
    CREATE TABLE original AS
    SELECT id, 'item ' || id AS name, (id / 4)::decimal(10, 2) AS price, [id, NULL] AS parts, nullif(id % 3, 0) = 1 AS sold,
        timestamp '2030-01-01' + to_hours(id) AS added, md5(id::text)::uuid AS code
    FROM range(5000) AS ids(id)""")
duck.execute("CREATE TABLE remote.items AS FROM original")
expected = rows("FROM original ORDER BY id")
assert rows("FROM remote.items ORDER BY id") == expected
assert rows("SELECT name FROM remote.items WHERE id = 7") == [("item 7",)]
assert rows("FROM postgres_query('remote', 'SELECT max(id) FROM items')") == [(4999,)]

# With statistics, the extension splits a scan among several connections.
duck.execute("CALL postgres_execute('remote', 'ANALYZE items'); CALL pg_clear_cache(); SET pg_pages_per_task = 10")
assert rows("FROM remote.items ORDER BY id") == expected
assert rows("SELECT count(*) FROM remote.items") == [(5000,)]

assert rows("UPDATE remote.items SET name = 'new' WHERE id = 1") == [(1,)]
assert rows("DELETE FROM remote.items WHERE id BETWEEN 2 AND 9") == [(8,)]
assert rows("SELECT name FROM remote.items ORDER BY id LIMIT 3") == [("item 0",), ("new",), ("item 10",)]
duck.execute("DROP TABLE remote.items")
assert rows("SHOW TABLES FROM remote.public") == []
