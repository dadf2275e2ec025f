"""Imports that write segments directly: constraints, failures, kills, fail-overs and backups."""

import io

import numpy
import psycopg
import pyarrow as pa
import pytest
from harness import nodes

# With this size, each batch of the tests becomes a segment.
OPTIONS = ["--memtable-size=64kB"]
TABLE = "CREATE TABLE docs (id bigint PRIMARY KEY, embedding vector(64))"
COPY = "COPY docs FROM STDIN (FORMAT arrows)"


def stream(ids) -> bytes:
    values = numpy.random.default_rng(ids[0]).random((len(ids), 64), "f4")
    values[:, 0] = ids
    rows = pa.table({"id": ids, "embedding": pa.FixedSizeListArray.from_arrays(values.ravel(), 64)})
    with pa.ipc.new_stream(out := io.BytesIO(), rows.schema) as writer:
        writer.write_table(rows, 500)
    return out.getvalue()


def load(db: psycopg.Connection, ids) -> None:
    with db.cursor().copy(COPY) as copy:
        copy.write(stream(ids))


def intact(db: psycopg.Connection, table: str = "docs") -> list[int]:
    return [row[0] for row in db.execute(f"SELECT id FROM {table} WHERE (embedding::real[])[1] = id ORDER BY id")]


def objects(owner: nodes.Cluster | nodes.Node) -> list:
    return [path for path in nodes.file_sizes(owner.folder) if "shards" in path.parts]


@pytest.mark.slow
def test_rows_bypass_the_log_and_constraints_hold(tmp_path):
    with nodes.cluster(nodes.binary(), tmp_path, 1, options=OPTIONS) as cluster, cluster.connect(1) as db:
        db.execute(TABLE)
        with pytest.raises(psycopg.errors.UniqueViolation):
            load(db, [*range(1500), 7])
        cluster.wait_for("the removal of the segments", lambda: not objects(cluster))
        with db.transaction():
            db.execute(f"DROP TABLE docs; {TABLE} WITH (shards = 2)")
            load(db, range(2001))
            db.execute("DELETE FROM docs WHERE id < 10")
            with db.transaction(force_rollback=True):
                load(db, range(3000, 4000))
            assert intact(db) == [*range(10, 2001)]
        logs = [path.read_bytes().rstrip(b"\0") for path in tmp_path.rglob("*.raftlog")]
        assert 0 < sum(map(len, logs)) < 2001 * 256 / 4
        db.execute(f"BACKUP TO '{tmp_path}/backups'")
        cluster.kill(1)
        cluster.start(1)
        cluster.wait_whole(1)
        with cluster.connect(1) as again:
            # A row id that was given out twice would let this delete an imported row.
            again.execute("INSERT INTO docs SELECT -g FROM generate_series(1, 50) g")
            again.execute("DELETE FROM docs WHERE id < 0")
            again.execute(f"RESTORE TABLE docs FROM '{tmp_path}/backups' AS restored")
            assert intact(again) == intact(again, "restored") == [*range(10, 2001)]


@pytest.mark.slow
def test_rows_are_found_while_their_segment_is_written(tmp_path):
    with nodes.cluster(nodes.binary(), tmp_path, 1, options=OPTIONS) as cluster, cluster.connect(1) as db:
        db.execute(TABLE)
        with pytest.raises(psycopg.errors.UniqueViolation, match="row 1501"):
            load(db, [*range(1500), 1200])
        db.execute("""
            CREATE FUNCTION prune() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                ASSERT (SELECT count(*) FROM docs) = 1001;
                DELETE FROM docs WHERE id % 7 = 0;
                RETURN NEW;
            END $$;
            CREATE TRIGGER prune BEFORE INSERT ON docs FOR EACH ROW WHEN (NEW.id = 1000) EXECUTE FUNCTION prune()""")
        db.execute("INSERT INTO docs VALUES (-1)")
        load(db, [*range(1500), 700])
        assert intact(db) == [key for key in range(1500) if key % 7 or key > 1000 or key == 700]


@pytest.mark.slow
def test_an_archive_has_the_rows_that_were_imported_while_it_was_off(tmp_path):
    place = f"{tmp_path}/backups"
    with nodes.cluster(nodes.binary(), tmp_path, 1, options=OPTIONS) as cluster:
        with cluster.connect(1) as db:
            db.execute(TABLE)
            db.execute(f"BACKUP TO '{place}'")
            load(db, range(1500))
            imported = objects(cluster)
            db.execute("VACUUM FULL docs")
        cluster.wait_for("the removal of imported segments", lambda: {*imported} - {*objects(cluster)})
        cluster.kill(1)
        cluster.start(1, "--archive", place)
        cluster.wait_whole(1)
        with cluster.connect(1) as db:

            def has_begun() -> bool:
                backups = db.execute("SHOW BACKUPS").fetchall()
                return len(backups) > 1 or any(until and until > taken for _, taken, until, *_ in backups)

            cluster.wait_for("the archive", has_begun)
            db.execute(f"RESTORE TABLE docs FROM '{place}' TO 'latest' AS restored")
            assert intact(db, "restored") == [*range(1500)]


def test_imported_rows_are_cloned_and_have_a_past(tmp_path):
    with nodes.cluster(nodes.binary(), tmp_path, 1, options=OPTIONS) as cluster, cluster.connect(1) as db:
        db.execute("ALTER DATABASE quiver SET quiver.history_retention = '1h'")
        db.execute(TABLE)
        with db.transaction():
            load(db, range(1000))
            db.execute("CREATE TABLE early CLONE docs")
            load(db, range(1000, 1500))
        (then,) = db.execute("SELECT now()::text").fetchone()
        load(db, range(1500, 2500))
        db.execute("VACUUM FULL docs")
        db.execute("DROP TABLE docs")
        past = f"docs AS OF SYSTEM TIME '{then}'"
        db.execute(f"CREATE TABLE late CLONE {past}")
        assert intact(db, "early") == [*range(1000)]
        assert intact(db, "late") == intact(db, past) == [*range(1500)]


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
def test_a_kill_leaves_all_rows_or_nothing(tmp_path, count):
    with nodes.cluster(nodes.binary(), tmp_path, count, options=OPTIONS) as cluster:
        leader = cluster.leader()
        with pytest.raises(psycopg.OperationalError), cluster.connect(leader) as db:
            db.execute(f"BEGIN; {TABLE}")
            with db.cursor().copy(COPY) as copy:
                copy.write(stream(range(4000)))
                cluster.wait_for("the first segments", lambda: len(objects(cluster)) > 4 * count)
                cluster.kill(leader)
        cluster.start(leader)
        cluster.wait_whole(count)
        cluster.wait_for("the leader's collection", lambda: not objects(cluster.node(cluster.leader())))
        # A follower looks for copies that were never published at its start, and then only every ten minutes.
        for number in [node.number for node in cluster.running() if objects(node)]:
            cluster.kill(number)
            cluster.start(number)
            cluster.wait_whole(count)
        cluster.wait_for("the removal of the segments", lambda: not objects(cluster))
        leader = cluster.leader()
        other = leader % count + 1
        with cluster.connect(other) as db:
            db.execute(TABLE)
            load(db, range(1500))
        cluster.kill(leader)
        if count == 1:
            cluster.start(leader)
        cluster.wait_for("all rows", lambda: intact(cluster.connect(other)) == [*range(1500)])
