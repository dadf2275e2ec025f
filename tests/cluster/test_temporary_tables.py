"""Temporary tables belong to one session, never reach the log, and work through a follower."""

import psycopg
import pytest
from harness import nodes, servers

MARK = "only_in_memory"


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


def test_temporary_tables_are_bounded_and_freed():
    fill = "INSERT INTO big SELECT repeat('x', 100000) FROM generate_series(1, 200)"
    with servers.quiver(nodes.binary(), options=["--memory-limit", "512MB"]) as server:
        for _ in range(2):
            with psycopg.connect(server.url(), autocommit=True) as session:
                session.execute("CREATE TEMP TABLE big (body text)")
                for _ in range(8):
                    session.execute(f"DELETE FROM big; {fill}")
                with pytest.raises(psycopg.errors.OutOfMemory, match="temporary tables"):
                    for _ in range(8):
                        session.execute(fill)
                session.execute("DISCARD TEMP")


def test_a_temporary_table_follows_the_types_that_another_session_extends():
    with servers.quiver(nodes.binary()) as server, psycopg.connect(server.url(), autocommit=True) as own:
        own.execute("CREATE TYPE e AS ENUM ('a', 'c'); CREATE TYPE pair AS (x int); CREATE TEMP TABLE t (e e, p pair)")
        own.execute("INSERT INTO t VALUES ('c', '(1)')")
        with psycopg.connect(server.url(), autocommit=True) as other:
            other.execute("ALTER TYPE e ADD VALUE 'b' BEFORE 'c'; ALTER TYPE pair ADD ATTRIBUTE y text")
        own.execute("INSERT INTO t VALUES ('b', '(2,y)')")
        assert own.execute("TABLE t ORDER BY e").fetchall() == [("b", "(2,y)"), ("c", "(1,)")]
