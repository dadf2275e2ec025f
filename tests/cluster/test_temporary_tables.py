"""Temporary tables belong to one session, never reach the log, and work through a follower."""

import psycopg
import pytest
from harness import nodes, servers, waiting

MARK = "only_in_memory"


@pytest.mark.slow
def test_temporary_tables_through_a_follower(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        leader = cluster.leader()
        follower = leader % 3 + 1
        with cluster.connect(follower) as one, cluster.connect(leader) as other:
            with one.transaction(), other.transaction():
                for number, session in enumerate([one, other]):
                    session.execute(f"CREATE TEMP TABLE {MARK} (id serial PRIMARY KEY, body text)")
                    session.execute(f"INSERT INTO {MARK} (body) VALUES ('{MARK}{number}')")
                # So many rows go to the log ahead of the commit.
                one.execute("CREATE TABLE lasting AS SELECT repeat(md5(g::text), 200) FROM generate_series(1, 1000) g")
                one.execute(f"SAVEPOINT s; DELETE FROM {MARK}; ROLLBACK TO s")
                assert one.execute(f"INSERT INTO {MARK} VALUES (1) ON CONFLICT DO NOTHING").rowcount == 0
            for number, session in enumerate([one, other]):
                assert session.execute(f"TABLE {MARK}").fetchall() == [(1, f"{MARK}{number}")]
            assert cluster.execute(f"SELECT to_regclass('{MARK}'), count(*) FROM lasting") == [(None, 1000)]
            other.execute("CHECKPOINT")
            with cluster.frozen(leader):
                stored = [path.read_bytes() for path in nodes.file_sizes(cluster.nodes[leader].folder)]
            assert any(b"lasting" in content for content in stored)
            assert not any(MARK.encode() in content for content in stored)
            cluster.kill(leader)
            with pytest.raises(psycopg.OperationalError):
                one.execute(f"TABLE {MARK}")


@pytest.mark.long
def test_temporary_tables_outgrow_the_memory_and_are_freed():
    fill = "INSERT INTO big SELECT g, repeat(md5(g::text), 1000) FROM generate_series({0} * 100, {0} * 100 + 99) g"
    intact = "SELECT count(*) FROM big WHERE body = repeat(md5(id::text), 1000)"
    file_bytes = "SELECT value FROM quiver.metrics WHERE name = 'quiver_temp_bytes'"
    with (
        servers.quiver(nodes.binary(), options=["--memory-limit", "64MB"]) as server,
        psycopg.connect(server.url(), autocommit=True) as session,
    ):
        session.execute("CREATE TEMP TABLE big (id int PRIMARY KEY, body text)")
        for turn in range(30):
            session.execute(fill.format(turn))
        assert session.execute(intact).fetchone() == (3000,)
        assert session.execute(file_bytes).fetchone()[0] > 90e6
        with pytest.raises(psycopg.errors.UniqueViolation):
            session.execute(fill.format(3))
        session.execute("DELETE FROM big WHERE id % 3 > 0")
        assert session.execute(intact).fetchone() == (1000,)
        waiting.until("the dead rows are freed", lambda: session.execute(file_bytes).fetchone()[0] < 40e6)
        session.execute("DISCARD TEMP")
        waiting.until("the files are gone", lambda: session.execute(file_bytes).fetchone() == (0,))
        # The id of each row stays in memory.
        session.execute("CREATE TEMP TABLE narrow (n bigint)")
        with pytest.raises(psycopg.errors.OutOfMemory, match="temporary tables"):
            for _ in range(12):
                session.execute("INSERT INTO narrow SELECT generate_series(1, 250000)")


def test_a_temporary_table_follows_the_types_that_another_session_extends():
    with servers.quiver(nodes.binary()) as server, psycopg.connect(server.url(), autocommit=True) as own:
        own.execute("CREATE TYPE e AS ENUM ('a', 'c'); CREATE TYPE pair AS (x int); CREATE TEMP TABLE t (e e, p pair)")
        own.execute("INSERT INTO t VALUES ('c', '(1)')")
        with psycopg.connect(server.url(), autocommit=True) as other:
            other.execute("ALTER TYPE e ADD VALUE 'b' BEFORE 'c'; ALTER TYPE pair ADD ATTRIBUTE y text")
        own.execute("INSERT INTO t VALUES ('b', '(2,y)')")
        assert own.execute("TABLE t ORDER BY e").fetchall() == [("b", "(2,y)"), ("c", "(1,)")]
