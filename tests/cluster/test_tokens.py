"""What a session on a follower remembers of what it has seen, and when its statements count as begun."""

import time
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes, waiting
from test_reads import followers, on_follower, value


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[nodes.Cluster]:
    with nodes.cluster(nodes.binary(), str(tmp_path_factory.mktemp("tokens"))) as cluster:
        cluster.execute("CREATE TABLE counter AS SELECT 0 AS n")
        yield cluster


def token(connection: psycopg.Connection) -> tuple[int, ...]:
    return tuple(int(part) for part in str(value(connection, "SHOW quiver.session_token")).split("-"))


def raise_counter(connection: psycopg.Connection) -> object:
    return value(connection, "UPDATE counter SET n = n + 1 RETURNING n")


@pytest.mark.slow
def test_a_token_has_what_an_open_or_failed_transaction_has_read(cluster: nodes.Cluster) -> None:
    with cluster.connect(cluster.leader()) as writer, on_follower(cluster) as reader:
        written = raise_counter(writer)
        reader.execute("BEGIN")
        assert value(reader, "SELECT n FROM counter") == written
        assert token(reader) >= token(writer)
        with pytest.raises(psycopg.errors.DivisionByZero):
            reader.execute("SELECT n / 0 FROM counter")
        reader.execute("ROLLBACK")
        assert token(reader) >= token(writer)


def test_a_token_has_the_one_that_the_session_was_given(cluster: nodes.Cluster) -> None:
    with cluster.connect(cluster.leader()) as writer, on_follower(cluster) as reader:
        raise_counter(writer)
        given = value(writer, "SHOW quiver.session_token")
        reader.execute(f"SET quiver.session_token = '{given}'")
        assert value(reader, "SHOW quiver.session_token") == given


def test_a_pipelined_read_does_not_use_the_cut_of_a_statement_that_failed(cluster: nodes.Cluster) -> None:
    with cluster.connect(cluster.leader()) as writer, on_follower(cluster) as reader:
        reader.execute("SET statement_timeout = '300ms'")
        pipe = reader.pgconn
        pipe.enter_pipeline_mode()

        def is_read_answered() -> bool:
            pipe.send_query_params(b"SELECT pg_sleep(60)", None)
            pipe.pipeline_sync()
            time.sleep(0.1)
            written = raise_counter(writer)
            pipe.send_query_params(b"SELECT n FROM counter", None)
            pipe.pipeline_sync()
            # Each statement has a result, the end of its results, and the answer to its Sync.
            slow, _, _, read, _, _ = (pipe.get_result() for _ in range(6))
            assert slow and slow.error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"57014"
            # On a busy machine the timeout can end the read, too.
            assert read and (read.ntuples == 0 or read.get_value(0, 0) == str(written).encode())
            return read.ntuples > 0

        # The follower renews its cut twice a second, which can hide the fault in one turn.
        for _ in range(4):
            waiting.until("a read within the timeout", is_read_answered)
        pipe.exit_pipeline_mode()


def test_a_token_keeps_up_when_the_node_of_its_session_takes_the_lead(cluster: nodes.Cluster) -> None:
    heir = followers(cluster)[0]
    with on_follower(cluster) as session:
        cluster.execute(f"SELECT quiver.transfer_leadership({cluster.number_of(heir)})")
        cluster.wait_for("the new leader", lambda: cluster.leader() == heir)
        with cluster.connect(heir) as other:
            written = raise_counter(other)
            assert value(session, "SELECT n FROM counter") == written
            assert token(session) == token(other)
            raise_counter(session)
            assert token(session) == token(other)
