"""Backups of a running server: made, listed, restored to a moment, refused when they are damaged."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator

import psycopg
import pytest
from harness import needs, servers, waiting

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")


@contextlib.contextmanager
def connected(folder: pathlib.Path, *options: str) -> Iterator[psycopg.Connection]:
    """A server over a folder, and a connection to it."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{folder}.log", "a") as log:
        command = [BINARY, "start", "--data-dir", str(folder), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        process = subprocess.Popen([*command, *options], stdout=subprocess.PIPE, stderr=log, text=True)
        try:
            host, port = servers.wait_until_ready(process, f"{folder}.log")
            address = f"host={host} port={port} user=quiver dbname=quiver"
            with psycopg.connect(address, autocommit=True) as connection:
                yield connection
        finally:
            process.terminate()
            process.wait(timeout=waiting.PATIENCE)


def restore(place: pathlib.Path, folder: pathlib.Path, *options: str) -> subprocess.CompletedProcess:
    command = [BINARY, "restore", str(place), "--data-dir", str(folder), *options]
    return subprocess.run(command, check=False, capture_output=True, text=True, timeout=waiting.PATIENCE)


def count(connection: psycopg.Connection, table: str = "docs") -> int:
    return connection.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def fill(connection: psycopg.Connection, rows: int = 3000) -> None:
    connection.execute("CREATE TYPE state AS ENUM ('new', 'old')")
    connection.execute(
        "CREATE TABLE docs (id bigserial PRIMARY KEY, lang text NOT NULL CHECK (lang <> ''), s state DEFAULT 'new', v vector(3))"
    )
    connection.execute(
        "INSERT INTO docs (lang, v) SELECT 'en', ARRAY[g % 7, g % 11, g % 13]::real[]::vector "
        f"FROM generate_series(1, {rows}) g"
    )
    connection.execute("CREATE INDEX ON docs USING hnsw (v vector_l2_ops)")
    connection.execute("VACUUM docs")


def test_a_backup_is_restored_with_its_catalog_and_indexes(tmp_path: pathlib.Path) -> None:
    place = tmp_path / "place"
    with connected(tmp_path / "data") as db:
        fill(db)
        db.execute("INSERT INTO docs (lang, v) VALUES ('late', '[1,2,3]')")
        first = db.execute(f"BACKUP TO '{place}'").fetchone()
        second = db.execute(f"BACKUP TO '{place}'").fetchone()
        db.execute("DELETE FROM docs")
        assert first[2] == first[3] > 0 and second[3] == 0, "the second one copies what is new"
        shown = db.execute("SHOW BACKUPS").fetchall()
        assert [row[0] for row in shown] == [first[0], second[0]]
        assert shown[0][1] == first[1] and shown[0][2] is None
    done = restore(place, tmp_path / "restored")
    assert done.returncode == 0, done.stderr
    with connected(tmp_path / "restored") as db:
        assert count(db) == 3001
        nearest = db.execute("SELECT lang FROM docs ORDER BY v <-> '[1,2,3]', id DESC LIMIT 1").fetchone()
        assert nearest == ("late",)
        assert db.execute("INSERT INTO docs (lang) VALUES ('new') RETURNING id > 3001, s").fetchone() == (True, "new")
        with pytest.raises(psycopg.errors.CheckViolation):
            db.execute("INSERT INTO docs (lang) VALUES ('')")


def test_every_moment_since_a_backup_can_be_restored(tmp_path: pathlib.Path) -> None:
    place, moments = tmp_path / "place", []
    with connected(tmp_path / "data", "--archive", str(place)) as db:
        fill(db, 100)
        waiting.until("the first backup", lambda: db.execute("SHOW BACKUPS").fetchall())
        for step in range(5):
            db.execute(f"CREATE TABLE step{step} AS SELECT {step} AS n")
            db.execute("DELETE FROM docs WHERE id %% 5 = %s", [step])
            moments.append((db.execute("SELECT clock_timestamp()").fetchone()[0], count(db), step))
            time.sleep(0.7)
        db.execute("VACUUM FULL docs")
        # The last ones are sent when the server stops.
        db.execute("INSERT INTO docs (lang) VALUES ('last')")
    # What was there before the first backup cannot be had.
    early = restore(place, tmp_path / "early", "--to", "2020-01-01")
    assert early.returncode != 0 and "every backup is newer" in early.stderr
    with connected(tmp_path / "data") as db:
        backups = db.execute("SHOW BACKUPS").fetchall()
        begun, until = backups[0][1], backups[0][2]
    restored = 0
    for at, rows, step in moments:
        if not begun < at < until:
            continue
        folder = tmp_path / f"at{step}"
        done = restore(place, folder, "--to", at.isoformat())
        assert done.returncode == 0, done.stderr
        with connected(folder) as db:
            assert count(db) == rows
            tables = db.execute("SELECT count(*) FROM pg_tables WHERE tablename LIKE 'step%'").fetchone()[0]
            assert tables == step + 1
            assert db.execute(f"SELECT n FROM step{step}").fetchone() == (step,)
        restored += 1
    assert restored >= 3
    assert restore(place, tmp_path / "latest", "--to", "latest").returncode == 0
    with connected(tmp_path / "latest") as db:
        assert db.execute("SELECT count(*) FROM docs WHERE lang = 'last'").fetchone()[0] == 1


def test_a_table_comes_back_beside_its_present_self(tmp_path: pathlib.Path) -> None:
    place = tmp_path / "place"
    with connected(tmp_path / "data") as db:
        fill(db)
        db.execute("CREATE TABLE notes (doc bigint REFERENCES docs, body text)")
        db.execute("INSERT INTO notes VALUES (1, 'a')")
        db.execute(f"BACKUP TO '{place}'")
        db.execute("DELETE FROM notes")
        db.execute("UPDATE docs SET lang = 'de'")
        db.execute("ALTER TYPE state RENAME VALUE 'new' TO 'fresh'")
        assert db.execute(f"RESTORE TABLE docs FROM '{place}' AS docs_old").statusmessage == "RESTORE 3000"
        db.execute(f"RESTORE TABLE notes FROM '{place}' AS notes_old")
        assert db.execute("SELECT lang, s, count(*) FROM docs_old GROUP BY 1, 2").fetchall() == [("en", "fresh", 3000)]
        assert db.execute("SELECT * FROM notes_old").fetchall() == [(1, "a")]
        indexes = db.execute("SELECT indexname FROM pg_indexes WHERE tablename = 'docs_old' ORDER BY 1").fetchall()
        assert indexes == [("docs_old_pkey",), ("docs_old_v_idx",)]
        with pytest.raises(psycopg.errors.DuplicateTable):
            db.execute(f"RESTORE TABLE docs FROM '{place}' AS docs_old")
        with pytest.raises(psycopg.errors.UndefinedTable):
            db.execute(f"RESTORE TABLE nothing FROM '{place}' AS x")
        with db.transaction(force_rollback=True):
            db.execute(f"RESTORE TABLE docs FROM '{place}' AS gone")
        assert not db.execute("SELECT 1 FROM pg_tables WHERE tablename = 'gone'").fetchall()


def test_missing_and_damaged_objects_are_named(tmp_path: pathlib.Path) -> None:
    place = tmp_path / "place"
    with connected(tmp_path / "data") as db:
        fill(db)
        db.execute(f"BACKUP TO '{place}'")
    rows = next(place.glob("*/objects/shards/**/data-*.parquet"))
    content = rows.read_bytes()
    rows.write_bytes(content[:100] + bytes([content[100] ^ 1]) + content[101:])
    damaged = restore(place, tmp_path / "damaged")
    assert damaged.returncode != 0 and rows.name in damaged.stderr and "checksum" in damaged.stderr
    rows.unlink()
    missing = restore(place, tmp_path / "missing")
    assert missing.returncode != 0 and rows.name in missing.stderr and "does not exist" in missing.stderr
    assert not (tmp_path / "missing").exists()
    # Once it is back the restore goes through, whatever the last one has left.
    rows.write_bytes(content)
    assert restore(place, tmp_path / "missing").returncode == 0
    again = restore(place, tmp_path / "missing")
    assert again.returncode != 0 and "is not empty" in again.stderr


@pytest.mark.slow
def test_a_later_backup_deletes_what_a_crash_has_left(tmp_path: pathlib.Path) -> None:
    place = tmp_path / "place"

    def back_up() -> pathlib.Path:
        name = db.execute(f"BACKUP TO '{place}'").fetchone()[0]
        return next(place.glob(f"*/backups/{name}"))

    def segments() -> set[pathlib.Path]:
        return set(place.glob("*/objects/shards/**/data-*.parquet"))

    with connected(tmp_path / "data") as db:
        fill(db, 100)
        finished, needed = back_up(), segments()
        db.execute("CREATE TABLE dropped AS SELECT 1 AS n")
        db.execute("VACUUM dropped")
        # A crash leaves everything but the manifest.
        crashed, running = back_up(), back_up()
        (crashed / "backup").unlink()
        (running / "backup").unlink()
        crashed = crashed.rename(crashed.with_name("20200101T000000000Z"))
        (extra,) = segments() - needed
        (original,) = (tmp_path / "data").glob(f"**/{extra.name}")
        db.execute("DROP TABLE dropped")
        waiting.until("the shard is dropped", lambda: not original.exists())
        back_up()
        assert crashed.exists() and extra.exists(), "no later backup is old enough"
        shutil.copytree(finished, finished.with_name("20200102T000000000Z"))
        back_up()
        assert not crashed.exists() and running.exists() and extra.exists(), "a running backup needs the object"
        running.rename(crashed)
        back_up()
        assert not crashed.exists() and not extra.exists() and segments() >= needed
    done = restore(place, tmp_path / "restored", "--backup", finished.name)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_a_backup_is_of_one_moment_while_others_write(tmp_path: pathlib.Path) -> None:
    """Money moves between accounts, and each writer counts: sums stay, and no number is missing below another."""
    place, stop = tmp_path / "place", threading.Event()
    with connected(tmp_path / "data") as db:
        db.execute("CREATE TABLE accounts (id int PRIMARY KEY, money int)")
        db.execute("INSERT INTO accounts SELECT g, 100 FROM generate_series(0, 9) g")
        db.execute("CREATE TABLE counted (writer int, n int, PRIMARY KEY (writer, n))")
        reached = [0] * 4

        def write(writer: int) -> None:
            with psycopg.connect(db.info.dsn, autocommit=True) as own:
                while not stop.is_set():
                    with own.transaction():
                        own.execute("UPDATE accounts SET money = money - 1 WHERE id = %s", [writer])
                        own.execute("UPDATE accounts SET money = money + 1 WHERE id = %s", [writer + 5])
                        own.execute("INSERT INTO counted VALUES (%s, %s)", [writer, reached[writer] + 1])
                    reached[writer] += 1

        writers = [threading.Thread(target=write, args=(writer,)) for writer in range(4)]
        for writer in writers:
            writer.start()
        backups = []
        try:
            for _ in range(4):
                goal = min(reached) + 20
                waiting.until("every writer goes on", lambda goal=goal: min(reached) >= goal)
                before = list(reached)
                backups.append((db.execute(f"BACKUP TO '{place}'").fetchone()[0], before, [n + 1 for n in reached]))
        finally:
            stop.set()
            for writer in writers:
                writer.join()
    for name, before, after in backups:
        folder = tmp_path / name
        assert restore(place, folder, "--backup", name).returncode == 0
        with connected(folder) as db:
            assert db.execute("SELECT sum(money) FROM accounts").fetchone()[0] == 1000
            counted = db.execute("SELECT writer, count(*), max(n) FROM counted GROUP BY 1 ORDER BY 1").fetchall()
            for (writer, rows, last), least, most in zip(counted, before, after, strict=True):
                assert rows == last and least <= last <= most, f"writer {writer}"


def test_what_is_refused(tmp_path: pathlib.Path) -> None:
    with connected(tmp_path / "data") as db:
        for sql, state in [
            ("BACKUP", "42601"),
            ("BACKUP TO 'relative'", "22023"),
            ("BACKUP TO 'ftp://host/x'", "22023"),
            ("SHOW BACKUPS IN '/does/not/exist'", "58P01"),
            (f"RESTORE TABLE a FROM '{tmp_path}' AS b", "42704"),
            (f"RESTORE TABLE a FROM '{tmp_path}'", "42601"),
        ]:
            with pytest.raises(psycopg.Error) as refused:
                db.execute(sql)
            assert refused.value.sqlstate == state, sql
        with db.transaction(), pytest.raises(psycopg.errors.ActiveSqlTransaction):
            db.execute(f"BACKUP TO '{tmp_path}/x'")
        db.execute("CREATE ROLE somebody LOGIN")
        db.execute("SET ROLE somebody")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            db.execute(f"BACKUP TO '{tmp_path}/x'")


def test_replaced_objects_go_once_they_are_archived(tmp_path: pathlib.Path) -> None:
    data = tmp_path / "data"
    with connected(data, "--archive", str(tmp_path / "place")) as db:
        fill(db)
        for _ in range(4):
            db.execute("VACUUM FULL docs")
        waiting.until("one file is left", lambda: len(list(data.glob("objects/shards/**/data-*.parquet"))) == 1)


@pytest.mark.slow
def test_moments_of_an_outage_are_told(tmp_path: pathlib.Path) -> None:
    """Changes whose times nobody knows any more are neither left out nor taken in without a word."""
    place, away = tmp_path / "place", tmp_path / "away"
    with connected(tmp_path / "data", "--archive", str(place)) as db:
        fill(db, 100)
        waiting.until("an archived log", lambda: any(row[2] for row in db.execute("SHOW BACKUPS")))
        place.rename(away)
        place.write_text("in the way")
        db.execute("INSERT INTO docs (lang) VALUES ('meanwhile')")
        moment = db.execute("SELECT clock_timestamp()").fetchone()[0]
        time.sleep(1.5)
    place.unlink()
    away.rename(place)
    with connected(tmp_path / "data", "--archive", str(place)) as db:
        waiting.until(
            "the archive catches up", lambda: any(row[2] and row[2] > moment for row in db.execute("SHOW BACKUPS"))
        )
    told = restore(place, tmp_path / "unknown", "--to", moment.isoformat())
    assert told.returncode != 0 and "does not record which changes" in told.stderr, told.stdout
    assert not (tmp_path / "unknown").exists()
    assert restore(place, tmp_path / "latest", "--to", "latest").returncode == 0
    with connected(tmp_path / "latest") as db:
        assert count(db) == 101


@needs.program(*["setpriv"] if os.geteuid() == 0 else [])
def test_foreign_files_in_the_destination_do_no_harm(tmp_path: pathlib.Path) -> None:
    place = tmp_path / "mount"
    for foreign in [".tmp/notes", "other/backups/daily/backup", "lost+found/1"]:
        (place / foreign).parent.mkdir(parents=True)
        (place / foreign).write_text("somebody else's")
        os.utime(place / foreign, (0, 0))
    with connected(tmp_path / "data") as db:
        fill(db, 100)
        name = db.execute(f"BACKUP TO '{place}'").fetchone()[0]
        (tmp_path / "link").symlink_to(tmp_path / "data")
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="inside the data directory"):
            db.execute(f"BACKUP TO '{tmp_path}/link/backups'")
    backup = next(place.glob(f"*/backups/{name}"))
    backup.with_name("zz-copy").mkdir()
    (backup.with_name("zz-copy") / "backup").write_text("not one")
    (place / "lost+found").chmod(0)
    # Without these capabilities, root is refused as any other user is.
    as_user = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
    command = [*as_user, BINARY, "restore", str(place), "--data-dir", str(tmp_path / "restored")]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=waiting.PATIENCE)
    (place / "lost+found").chmod(0o700)
    assert done.returncode == 0, done.stderr
    assert (place / ".tmp/notes").exists()
    with connected(tmp_path / "restored") as db:
        assert count(db) == 100


def notices_of(db: psycopg.Connection) -> list[str]:
    notices: list[str] = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    return notices


def test_another_server_restores_types_and_roles_by_name(tmp_path: pathlib.Path) -> None:
    statement = f"RESTORE TABLE orders FROM '{tmp_path}/place' AS "
    expected = [("paid", "{paid,NULL,open}", "paid", 7), (None, None, None, None)]
    query = "SELECT s::text, history::text, (line).s::text, (line).n FROM {} ORDER BY id"
    with connected(tmp_path / "old") as db:
        db.execute("""
            CREATE ROLE clerk; CREATE TYPE state AS ENUM ('open', 'paid'); CREATE TYPE line AS (s state, n int);
            CREATE TABLE orders (id int, s state, history state[], line line);
            INSERT INTO orders VALUES (1, 'paid', '{paid,NULL,open}', '(paid,7)'), (2, NULL, NULL, NULL);
            CREATE POLICY p ON orders TO clerk USING (true)""")
        db.execute(f"BACKUP TO '{tmp_path}/place'")
        db.execute("ALTER TYPE state RENAME VALUE 'paid' TO 'settled'; ALTER TYPE state RENAME TO phase")
        db.execute(statement + "renamed")
        assert db.execute(query.format("renamed")).fetchone() == ("settled", "{settled,NULL,open}", "settled", 7)
    with connected(tmp_path / "new") as db:
        db.execute("CREATE ROLE guest; CREATE TYPE other AS ENUM ('a', 'b'); CREATE ROLE clerk")
        with pytest.raises(psycopg.errors.UndefinedObject, match='column "s"'):
            db.execute(statement + "orders")
        db.execute("CREATE TYPE state AS ENUM ('open', 'cancelled'); CREATE TYPE line AS (n int, note text, s state)")
        with pytest.raises(psycopg.errors.InvalidTextRepresentation, match='"paid"'):
            db.execute(statement + "orders")
        db.execute("ALTER TYPE state ADD VALUE 'paid'")
        db.execute(statement + "orders")
        assert db.execute(query.format("orders")).fetchall() == expected
        assert db.execute("SELECT roles::text FROM pg_policies").fetchall() == [("{clerk}",)]


def test_a_column_of_a_row_type_is_restored_while_its_table_has_the_same_columns(tmp_path: pathlib.Path) -> None:
    statement = f"RESTORE TABLE history FROM '{tmp_path}/place' AS "
    with connected(tmp_path / "data") as db:
        db.execute("CREATE TABLE orders (id int, item text); CREATE TABLE history (old orders)")
        db.execute("INSERT INTO history VALUES ('(1,pen)')")
        db.execute(f"BACKUP TO '{tmp_path}/place'")
        db.execute("DROP TABLE history")
        db.execute(statement + "restored")
        db.execute("ALTER TABLE orders ADD COLUMN price int")
        with pytest.raises(psycopg.errors.UndefinedObject, match='column "old"'):
            db.execute(statement + "outdated")
    with connected(tmp_path / "data") as db:
        assert db.execute("SELECT old::text FROM restored").fetchall() == [("(1,pen,)",)]
        with pytest.raises(psycopg.errors.FeatureNotSupported, match=r"restored\.old"):
            db.execute("ALTER TABLE orders DROP COLUMN item")


@pytest.mark.slow
def test_rows_that_have_expired_since_are_restored_with_a_suspended_time_to_live(tmp_path: pathlib.Path) -> None:
    place = tmp_path / "place"
    with connected(tmp_path / "data") as db:
        notices = notices_of(db)
        db.execute("CREATE TABLE local (at timestamp) WITH (ttl_expiration_expression = at)")
        assert "without time zone" in notices.pop()
        db.execute("ALTER DATABASE quiver SET quiver.history_retention = '1h'")
        db.execute("CREATE TABLE t (id int, until timestamptz) WITH (ttl_expiration_expression = until)")
        # On a busy machine, the rows may expire before the backup has been taken.
        for life in ["3 s", "15 s", "90 s"]:
            db.execute("DELETE FROM t")
            db.execute(f"INSERT INTO t VALUES (1, now() + '{life}'), (2, now() + '{life}'), (3, NULL), (4, now())")
            then = db.execute("SELECT clock_timestamp()").fetchone()[0]
            db.execute(f"BACKUP TO '{place}'")
            if count(db, "t") == 3:
                break
        waiting.until("the rows expire", lambda: count(db, "t") == 1)
        copies = [f"CREATE TABLE c CLONE t AS OF SYSTEM TIME '{then}'", f"RESTORE TABLE t FROM '{place}' AS c"]
        for statement in copies:
            for option, rows in [("", 1), (" WITH (ttl_suspended)", 3)]:
                db.execute(statement + option)
                assert (notices.pop(), count(db, "c")) == ("2 rows have expired since that time", rows)
                db.execute("ALTER TABLE c RESET (ttl_suspended)")
                assert count(db, "c") == 1
                db.execute("DROP TABLE c")
    listed = subprocess.run([BINARY, "backups", place], check=True, capture_output=True, text=True).stdout
    assert "archived_until" in listed and str(then.year) in listed
    assert "suspended: 2" in restore(place, tmp_path / "restored", "--suspend-expiry").stdout
    with connected(tmp_path / "restored") as db:
        assert count(db, "t WHERE id < 4") == count(db, f"t AS OF SYSTEM TIME '{then}'") == 3
