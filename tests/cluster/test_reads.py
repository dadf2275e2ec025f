"""Every node reads: what sessions on nodes that follow see, and what they do at the leader without their clients' notice."""

import concurrent.futures
import signal
import threading
import time
from collections.abc import Iterator

import psycopg
import pytest
from harness import nodes, runs, waiting
from harness.workload import read_after_seldom_writes


@pytest.fixture(scope="module")
def cluster(tmp_path_factory) -> Iterator[nodes.Cluster]:
    with nodes.cluster(nodes.binary(), str(tmp_path_factory.mktemp("reads"))) as cluster:
        cluster.wait_whole(3)
        yield cluster


def followers(cluster: nodes.Cluster) -> list[int]:
    leader = cluster.leader()
    return [number for number in cluster.nodes if number != leader]


def on_follower(cluster: nodes.Cluster, number: int | None = None) -> psycopg.Connection:
    return cluster.connect_follower(number or followers(cluster)[0])


def on_every_node(cluster: nodes.Cluster) -> list[psycopg.Connection]:
    leader = cluster.leader()
    return [cluster.connect(it) if it == leader else on_follower(cluster, it) for it in cluster.nodes]


def value(connection: psycopg.Connection, statement: str, *params: object) -> object:
    row = connection.execute(statement, params or None).fetchone()
    assert row is not None
    return row[0]


@pytest.mark.slow
def test_only_the_leader_reports_that_it_replays_nothing(cluster):
    for place in on_every_node(cluster):
        for function in ["pg_last_wal_receive_lsn", "pg_last_wal_replay_lsn", "pg_last_xact_replay_timestamp"]:
            if value(place, "SELECT pg_is_in_recovery()"):
                with pytest.raises(psycopg.errors.FeatureNotSupported):
                    place.execute(f"SELECT {function}()")
            else:
                assert value(place, f"SELECT {function}()") is None


def test_what_was_acknowledged_is_read_on_every_node_at_once(cluster):
    places = on_every_node(cluster)
    assert sorted(value(place, "SELECT pg_is_in_recovery()") for place in places) == [
        False,
        True,
        True,
    ]
    places[0].execute("CREATE TABLE seen (id int PRIMARY KEY, n int)")
    places[1].execute("INSERT INTO seen VALUES (1, 0)")
    for n in range(1, runs.sized(60, 300)):
        places[n % 3].execute("UPDATE seen SET n = %s WHERE id = 1", (n,))
        assert [value(place, "SELECT n FROM seen WHERE id = 1") for place in places] == [n] * 3
    for n in range(runs.sized(6, 20)):
        places[n % 3].execute(f"CREATE TABLE made_{n} AS SELECT {n} AS n")
        assert [value(place, f"SELECT n FROM made_{n}") for place in places] == [n] * 3


@pytest.mark.slow
def test_a_write_after_a_quiet_while_is_read_at_once(cluster):
    read_after_seldom_writes(
        cluster.connect(cluster.leader()), [on_follower(cluster, it) for it in followers(cluster)], 40
    )


def test_a_frozen_holder_of_a_read_lease_stops_no_write_and_reads_nothing_old(cluster):
    frozen = followers(cluster)[0]
    with cluster.connect(cluster.leader()) as writer, on_follower(cluster, frozen) as reader:
        writer.execute("CREATE TABLE leased AS SELECT 0 AS n")
        for n in range(1, 4):
            for _ in range(50):
                assert value(reader, "SELECT n FROM leased") == n - 1
            cluster.signal(frozen, signal.SIGSTOP)
            try:
                writer.execute("UPDATE leased SET n = %s", (n,))
            finally:
                cluster.signal(frozen, signal.SIGCONT)
            assert value(reader, "SELECT n FROM leased") == n


def test_the_statistics_of_a_table_count_scans_on_followers(cluster):
    with on_follower(cluster) as connection:
        connection.execute("CREATE TABLE scanned AS SELECT 1 AS n")
        scans = "SELECT seq_scan FROM pg_stat_user_tables WHERE relname = 'scanned'"
        for _ in range(3):
            connection.execute("SELECT n FROM scanned")
        cluster.wait_for("the follower has reported", lambda: value(connection, scans) == 3)
        connection.execute("SELECT pg_stat_reset()")
        assert value(connection, scans) == 0


@pytest.mark.slow
def test_pg_stat_statements_adds_up_all_nodes(cluster):
    places = on_every_node(cluster)
    places[0].execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
    places[1].execute("SELECT pg_stat_statements_reset()")
    # The texts of one node take several answers, and the nodes' pages end at different keys.
    for times, place in enumerate(places, 1):
        for n in range(30 * times):
            place.execute(f"SELECT 1 AS shape_{n}" + "".join(f", 1 AS {'x' * 55}{at}" for at in range(260)))
    counted = "SELECT calls, count(*) FROM pg_stat_statements WHERE query ~ '^SELECT .. AS shape' GROUP BY 1 ORDER BY 1"
    # The view leaves out a node that is slow to answer.
    cluster.wait_for("the sums", lambda: places[2].execute(counted).fetchall() == [(1, 30), (2, 30), (3, 30)])
    places[2].execute("SELECT pg_stat_statements_reset()")
    cluster.wait_for("the reset", lambda: all(place.execute(counted).fetchall() == [] for place in places))


def test_a_transaction_begins_here_and_writes_there(cluster):
    with on_follower(cluster) as connection:
        connection.autocommit = False
        connection.execute("CREATE TABLE moved (id serial PRIMARY KEY, note text)")
        connection.commit()
        # Reads and settings first, then writes, own rows, savepoints and a way back.
        assert value(connection, "SELECT count(*) FROM moved") == 0
        begun = value(connection, "SELECT now()")
        connection.execute("SET LOCAL statement_timeout = '55s'")
        connection.execute("SAVEPOINT first")
        assert value(connection, "INSERT INTO moved (note) VALUES ('a') RETURNING id") == 1
        assert value(connection, "SELECT now()") == begun
        assert value(connection, "SHOW statement_timeout") == "55s"
        assert value(connection, "SELECT currval('moved_id_seq')") == 1
        connection.execute("ROLLBACK TO SAVEPOINT first")
        assert value(connection, "SELECT count(*) FROM moved") == 0
        connection.execute("INSERT INTO moved (note) VALUES ('b')")
        connection.commit()
        assert value(connection, "SHOW statement_timeout") == "0"
        assert value(connection, "SELECT note FROM moved") == "b"
        assert value(connection, "SELECT lastval()") == 2
        # A block that has failed, here and there.
        for statement in ["SELECT 1/0", "INSERT INTO moved VALUES (2, 'twice')"]:
            with pytest.raises(psycopg.Error):
                connection.execute(statement)
            with pytest.raises(psycopg.errors.InFailedSqlTransaction):
                connection.execute("SELECT 1")
            connection.rollback()
        connection.execute("SET search_path = pg_catalog")
        connection.execute("SELECT 1")
        connection.rollback()
        assert "public" in str(value(connection, "SHOW search_path"))


@pytest.mark.slow
def test_prepared_statements_copies_and_cursors_are_where_they_are_asked_for(cluster):
    with on_follower(cluster) as connection:
        connection.execute("CREATE TABLE items (id int PRIMARY KEY, note text)")
        for n in range(20):
            connection.execute("INSERT INTO items VALUES (%s, %s)", (n, f"é{n}"), prepare=True)
            assert value(connection, "SELECT note FROM items WHERE id = %s", n) == f"é{n}"
        with connection.transaction():
            for n in range(20):
                assert connection.execute("SELECT note FROM items WHERE id = %s", (n,), prepare=True).fetchone()
            connection.execute("UPDATE items SET note = %s WHERE id = %s", ("new", 3), prepare=True)
            found = connection.execute("SELECT note FROM items WHERE id = %s", (3,), prepare=True).fetchone()
            assert found == ("new",)
        with connection.cursor().copy("COPY items FROM STDIN") as copy:
            for n in range(100, 50_100):
                copy.write_row((n, "copied"))
        with connection.cursor().copy("COPY items TO STDOUT") as copy:
            assert sum(1 for _ in copy.rows()) == 50_020
        with connection.transaction(), connection.cursor("c") as cursor:
            assert len(cursor.execute("SELECT * FROM items").fetchmany(1000)) == 1000
            connection.execute("DELETE FROM items WHERE id > 100")
            assert len(cursor.fetchall()) == 49_020
        with connection.pipeline():
            answers = [
                connection.execute("SELECT count(*) FROM items"),
                connection.execute("DELETE FROM items WHERE id = 100"),
                connection.execute("SELECT count(*) FROM items"),
            ]
        assert [answers[0].fetchone(), answers[2].fetchone()] == [(21,), (20,)]
        connection.execute("PREPARE named AS SELECT count(*) FROM items")
        assert value(connection, "EXECUTE named") == 20
        connection.execute("DEALLOCATE ALL")
        connection.execute("SET client_encoding = 'latin1'")
        connection.execute("INSERT INTO items VALUES (1000, 'ü')")
        assert value(connection, "SELECT note FROM items WHERE id = 1000") == "ü"
        assert value(connection, "SELECT length(note) FROM items WHERE id = 1000") == 1


def test_statements_that_a_pipeline_prepares_and_closes_are_known_on_both_nodes(cluster):
    with on_follower(cluster) as connection:
        connection.execute("CREATE TABLE piped (id int PRIMARY KEY)")
        for turn in range(10):
            # The pipeline has two Syncs, and the session comes back after the second.
            connection.cursor().executemany("INSERT INTO piped VALUES (%s)", [(turn * 10 + n,) for n in range(10)])
            with connection.pipeline() as pipeline:
                connection.execute("DELETE FROM piped WHERE id < 0")
                connection.execute(f"SELECT count(*) + {turn} FROM piped", prepare=True)
                pipeline.sync()
                connection.execute("DELETE FROM piped WHERE id < 0")
            counted = connection.execute(f"SELECT count(*) + {turn} FROM piped", prepare=True).fetchone()
            assert counted == (turn * 11 + 10,)


def test_settings_are_the_same_on_both_nodes_whichever_has_changed_them(cluster):
    with on_follower(cluster) as connection:

        def check(wanted: str) -> None:
            shown = "SELECT current_setting('app.mark', true)"
            for _ in range(2):
                assert (value(connection, shown), value(connection, f"{shown} FROM pg_advisory_unlock_all()")) == (
                    wanted,
                ) * 2

        connection.execute("SET app.mark = 'here'")
        check("here")
        connection.execute("SELECT set_config('app.mark', 'there', false), pg_advisory_unlock_all()")
        check("there")
        with connection.pipeline():
            connection.execute("SELECT set_config('app.mark', 'piped', false), pg_advisory_unlock_all()")
        check("piped")
        for end, wanted in [("ROLLBACK", "piped"), ("COMMIT", "block")]:
            connection.execute("BEGIN; SET app.mark = 'block'; SET LOCAL app.mark = 'local'")
            check("local")
            connection.execute(end)
            check(wanted)
        connection.execute("SET app.mark = 'here'")
        check("here")


def test_a_pipeline_without_begin_is_one_transaction_on_both_nodes(cluster):
    with on_follower(cluster) as connection:
        connection.execute(
            "CREATE SCHEMA other; CREATE TABLE other.twin (n int); CREATE TABLE twin (n int PRIMARY KEY)"
        )

        def pipeline(*statements: str) -> None:
            with connection.pipeline():
                for statement in statements:
                    connection.execute(statement)

        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            pipeline("SET TRANSACTION READ ONLY", "INSERT INTO twin VALUES (1)")
        pipeline("SET LOCAL search_path = other", "INSERT INTO twin VALUES (2)")
        with pytest.raises(psycopg.errors.UniqueViolation):
            pipeline("SET timezone = 'Asia/Tokyo'", "INSERT INTO twin VALUES (3), (3)")
        assert value(connection, "SHOW timezone") == connection.info.parameter_status("TimeZone") == "UTC"
        counted = "SELECT (SELECT count(*) FROM twin), (SELECT sum(n) FROM other.twin)"
        assert connection.execute(counted).fetchone() == (0, 2)
        pipeline("SET timezone = 'Asia/Tokyo'", "INSERT INTO twin VALUES (3)")
        assert value(connection, "SHOW timezone") == connection.info.parameter_status("TimeZone") == "Asia/Tokyo"


@pytest.mark.parametrize(
    "opening",
    [
        ["BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT n FROM snapped"],
        ["SET default_transaction_isolation = 'repeatable read'", "BEGIN; SELECT n FROM snapped"],
    ],
)
def test_a_snapshot_that_a_string_takes_counts_for_later_writes(cluster, opening):
    cluster.execute("DROP TABLE IF EXISTS snapped; CREATE TABLE snapped AS SELECT 0 AS n")
    with on_follower(cluster) as connection:
        for string in opening:
            connection.execute(string)
        cluster.execute("UPDATE snapped SET n = 1")
        with pytest.raises(psycopg.errors.SerializationFailure):
            connection.execute("UPDATE snapped SET n = 2")
        connection.execute("ROLLBACK")


def test_statements_that_a_follower_has_prepared_are_listed(cluster):
    with on_follower(cluster) as connection:
        connection.pgconn.prepare(b"mine", b"SELECT $1::int > 0")
        listed = "SELECT name, parameter_types::text, result_types::text FROM pg_prepared_statements"
        assert connection.execute(listed).fetchall() == [("mine", "{integer}", "{boolean}")]


def test_locks_and_cancels_reach_the_leader(cluster):
    one, other = followers(cluster)
    with on_follower(cluster, one) as holder, on_follower(cluster, other) as waiter:
        assert value(holder, "SELECT pg_try_advisory_lock(7)")
        assert not value(waiter, "SELECT pg_try_advisory_lock(7)")
        assert value(holder, "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'") == 1
        lock = "SELECT pg_advisory_lock(7)"
        with waiting.cancelling(holder, lock, waiter.cancel), pytest.raises(psycopg.errors.QueryCanceled):
            waiter.execute(lock)
        value(holder, "SELECT pg_advisory_unlock(7)")
        assert value(waiter, "SELECT pg_try_advisory_lock(7)")
        # Sessions are known there by the number that their clients have.
        pids = {holder.info.backend_pid, waiter.info.backend_pid}
        assert pids <= {pid for (pid,) in waiter.execute("SELECT pid FROM pg_stat_activity").fetchall()}
        endless = "SELECT count(*) FROM generate_series(1, 100000) a, generate_series(1, 100000) b"
        with waiting.cancelling(waiter, endless, holder.cancel), pytest.raises(psycopg.errors.QueryCanceled):
            holder.execute(endless)


@pytest.mark.parametrize(
    ("function", "error"),
    [("pg_cancel_backend", psycopg.errors.QueryCanceled), ("pg_terminate_backend", psycopg.errors.AdminShutdown)],
)
def test_a_read_on_a_follower_is_listed_and_can_be_stopped(cluster, function, error):
    one, other = followers(cluster)
    report = "SELECT count(*) FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b"
    with on_follower(cluster, one) as reader, on_follower(cluster, other) as operator:

        def stop() -> None:
            stops = f"SELECT {function}(pid) FROM pg_stat_activity WHERE state = 'active' AND query = %s"
            cluster.wait_for("the report is listed", lambda: operator.execute(stops, [report]).fetchall())

        reader.execute(f"SET statement_timeout = '{waiting.PATIENCE}s'")
        stopping = threading.Thread(target=stop)
        stopping.start()
        with pytest.raises(error, match="user request|administrator command"):
            reader.execute(report)
        stopping.join()


def test_set_role_finds_a_role_that_was_just_created(cluster):
    with on_follower(cluster) as connection, cluster.connect(cluster.leader()) as other:
        for n, form in enumerate(["SET ROLE", "SET role =", "SET SESSION AUTHORIZATION"] * 3):
            other.execute(f"CREATE ROLE fresh_{n}")
            connection.execute(f"{form} fresh_{n}")
            assert value(connection, "SELECT current_user") == f"fresh_{n}"
            connection.execute("RESET SESSION AUTHORIZATION; RESET ROLE")


@pytest.mark.slow
def test_parameters_find_a_table_and_a_type_that_were_just_created(cluster):
    with on_follower(cluster) as connection, cluster.connect(cluster.leader()) as other:
        wire = connection.pgconn
        wire.prepare(b"named", b"SELECT $1::regclass")
        for n in range(30):
            other.execute(f"CREATE TABLE named_{n} (id int)")
            answer = wire.exec_prepared(b"named", [f"named_{n}".encode()])
            assert (answer.error_message, answer.ntuples) == (b"", 1)
            made = other.execute(f"CREATE TYPE mood_{n} AS ENUM ('ok'); SELECT 'mood_{n}'::regtype::oid")
            made.nextset()
            answer = wire.exec_params(b"SELECT $1", [b"ok"], list(made.fetchall()[0]))
            assert (answer.error_message, answer.ntuples) == (b"", 1)


def test_an_idle_session_of_a_follower_can_be_terminated(cluster):
    with on_follower(cluster) as idle, cluster.connect(cluster.leader()) as operator:
        assert value(operator, "SELECT pg_terminate_backend(%s)", idle.info.backend_pid)
        with pytest.raises(psycopg.OperationalError):
            waiting.until("the end of the session", lambda: value(idle, "SELECT false"))


def test_current_setting_gives_a_token_that_covers_the_sessions_writes(cluster):
    one, other = followers(cluster)
    with on_follower(cluster, one) as writer, on_follower(cluster, other) as reader:
        writer.execute("CREATE TABLE by_setting AS SELECT 0 AS n; SET quiver.consistency = 'eventual'")
        reader.execute("SET quiver.consistency = 'eventual'")
        for n in range(1, 10):
            writer.execute("UPDATE by_setting SET n = %s", [n])
            token = value(writer, "SELECT current_setting('quiver.session_token')")
            reader.execute("SELECT set_config('quiver.session_token', %s, false)", [token])
            assert value(reader, "SELECT n FROM by_setting") == n


def test_views_over_what_the_leader_remembers_are_read_there(cluster):
    number = followers(cluster)[0]
    with on_follower(cluster, number) as connection, cluster.connect(cluster.leader()) as other:
        connection.execute("CREATE VIEW people AS SELECT pid, state FROM pg_stat_activity")
        connection.execute("CREATE VIEW guarded AS SELECT pg_try_advisory_lock(99) AS is_mine")
        assert other.info.backend_pid in {pid for (pid,) in connection.execute("SELECT pid FROM people").fetchall()}
        assert value(connection, "SELECT is_mine FROM guarded")
        assert not value(other, "SELECT pg_try_advisory_lock(99)")
        assert value(connection, "SELECT pg_advisory_unlock(99)")


def test_who_has_answered_is_said(cluster):
    def answered_by(connection: psycopg.Connection) -> str:
        return connection.execute("EXPLAIN ANALYZE SELECT count(*) FROM pg_class").fetchall()[-1][0]

    def reads() -> int:
        with cluster.connect() as connection:
            return value(connection, "SELECT sum(follower_reads)::int FROM quiver.nodes")

    before = reads()
    with cluster.connect(cluster.leader()) as leader:
        assert answered_by(leader).endswith("(leader)")
    with on_follower(cluster) as follower:
        assert answered_by(follower).endswith("(follower)")
    # Each node reports twice a second.
    cluster.wait_for("a report of the reads", lambda: reads() > before)


@pytest.mark.slow
def test_no_reader_sees_half_of_anything(cluster):
    """Money moves between accounts, tables are written anew, and merges go on: sums stay."""
    with cluster.connect() as connection:
        connection.execute("CREATE TABLE accounts (id int PRIMARY KEY, amount int, extra int)")
        connection.execute("INSERT INTO accounts SELECT g, 100, g FROM generate_series(1, 500) g")
    stop, failures = threading.Event(), []

    def change(number: int) -> None:
        with cluster.connect(number) as connection:
            for turn in range(1, runs.sized(50, 500) + 1):
                if stop.is_set():
                    break
                a, b = turn * 7 % 500 + 1, turn * 13 % 500 + 1
                with connection.transaction():
                    connection.execute("UPDATE accounts SET amount = amount - 1 WHERE id = %s", (a,))
                    connection.execute("UPDATE accounts SET amount = amount + 1 WHERE id = %s", (b,))
                if turn % 10 == 0:
                    connection.execute("VACUUM accounts")
                if turn % 25 == 0:
                    kind = "bigint" if turn % 50 else "int"
                    connection.execute(f"ALTER TABLE accounts ALTER COLUMN extra TYPE {kind}")

    def read(number: int, level: str) -> None:
        with on_follower(cluster, number) as connection:
            # A session sees no less from then on.
            connection.execute("SELECT count(*) FROM accounts")
            connection.execute(f"SET quiver.consistency = '{level}'")
            while not stop.is_set():
                found = connection.execute("SELECT count(*), sum(amount) FROM accounts").fetchone()
                if found != (500, 50_000):
                    failures.append((number, level, found))
                    stop.set()

    def guarded(work, *arguments) -> None:
        try:
            work(*arguments)
        except (psycopg.Error, AssertionError) as error:
            failures.append((work.__name__, arguments, repr(error)))
        finally:
            stop.set()

    readers = [(read, number, level) for number in followers(cluster) for level in ("strong", "eventual")]
    threads = [threading.Thread(target=guarded, args=work) for work in [(change, cluster.leader()), *readers]]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures


@pytest.mark.slow
def test_a_session_sees_what_another_one_has_written(cluster):
    one, other = followers(cluster)
    with on_follower(cluster, one) as writer, on_follower(cluster, other) as reader:
        writer.execute("CREATE TABLE tokens (n int)")
        for level in ["session", "eventual"]:
            reader.execute(f"SET quiver.consistency = '{level}'")
            for n in range(30):
                writer.execute("INSERT INTO tokens VALUES (%s)", (n,))
                token = value(writer, "SHOW quiver.session_token")
                reader.execute(f"SET quiver.session_token = '{token}'")
                assert value(reader, "SELECT max(n) FROM tokens") == n
            writer.execute("DELETE FROM tokens")
        with pytest.raises(psycopg.errors.InvalidParameterValue):
            reader.execute("SET quiver.session_token = 'none'")


def test_drivers_find_a_standby(cluster):
    def reaches_follower(wanted: str) -> object:
        with psycopg.connect(f"{cluster.conninfo()} target_session_attrs={wanted}", autocommit=True) as connection:
            return value(connection, "SELECT pg_is_in_recovery()")

    # Busy followers pass some sessions on to the leader.
    for wanted in ["standby", "prefer-standby"]:
        cluster.wait_for(wanted, lambda wanted=wanted: reaches_follower(wanted))
    assert reaches_follower("primary") is False
    # Every node takes writes.
    for number in cluster.nodes:
        place = f"{cluster.conninfo(number)} target_session_attrs=read-write"
        with psycopg.connect(place, autocommit=True) as connection:
            connection.execute("CREATE TABLE IF NOT EXISTS written (n int)")


def test_a_leader_that_stops_tells_clients_of_others_once(cluster):
    leader = cluster.leader()
    holder, waiter = cluster.connect(leader), on_follower(cluster)
    holder.execute("CREATE TABLE held AS SELECT 1 AS n")
    holder.execute("BEGIN; UPDATE held SET n = 2")
    waiter.pgconn.send_query(b"UPDATE held SET n = 3")
    waiting.until("the update waits", lambda: waiting.is_blocked(holder, waiter.info.backend_pid))
    assert waiter.pgconn.is_busy()
    cluster.terminate(leader)
    errors = []
    while result := waiter.pgconn.get_result():
        errors.append(result.error_field(psycopg.pq.DiagnosticField.SQLSTATE))
    # The driver adds one without a code by itself if the connection has ended.
    assert [code for code in errors if code] in ([b"57P01"], [b"57P03"])
    cluster.start(leader)
    cluster.wait_whole(3)


@pytest.mark.slow
@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_sessions_of_followers_wait_for_the_next_leader(tmp_path, fault):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        cluster.execute("CREATE TABLE kept AS SELECT 7 AS n")
        leader = cluster.leader()
        sessions = [on_follower(cluster, number) for number in followers(cluster) for _ in range(4)]
        statements = ["SELECT n FROM kept"] * len(sessions)
        if fault == signal.SIGKILL:
            # A write that has gone to a frozen leader ends its session.
            statements[0] = statements[-1] = "UPDATE kept SET n = 7 RETURNING n"
        for session in sessions:
            assert value(session, "SELECT n FROM kept") == 7
        cluster.signal(leader, fault)
        if fault == signal.SIGKILL:
            cluster.wait_ended(leader)
        time.sleep(0.1)
        with concurrent.futures.ThreadPoolExecutor(len(sessions)) as pool:
            assert list(pool.map(value, sessions, statements)) == [7] * len(sessions)


@pytest.mark.slow
def test_a_follower_reports_to_the_successor_of_a_frozen_leader(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        cluster.wait_whole(3)
        others = followers(cluster)

        def has_reported() -> bool:
            with cluster.connect(*others) as connection:
                alive = connection.execute("SELECT role FROM quiver.nodes WHERE is_alive ORDER BY role").fetchall()
                return alive == [("leader",), ("voter",)]

        with cluster.frozen(cluster.leader()):
            # A request to the frozen node would time out only after 12 seconds.
            cluster.wait_for("the report", has_reported, patience=10)


@pytest.mark.slow
def test_reads_go_on_without_a_leader(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        cluster.execute("CREATE TABLE kept AS SELECT g AS n FROM generate_series(1, 1000) g")
        cluster.wait_whole(3)
        one, other = followers(cluster)
        with on_follower(cluster, one) as strong, on_follower(cluster, one) as eventual:
            eventual.execute("SET quiver.consistency = 'eventual'")
            cluster.wait_for("the rows", lambda: value(eventual, "SELECT count(*) FROM kept") == 1000)
            cluster.kill(other)
            cluster.kill(cluster.leader())
            for _ in range(20):
                assert value(eventual, "SELECT count(*) FROM kept") == 1000
                time.sleep(0.1)
            options = "options='-c quiver.consistency=eventual'"
            with psycopg.connect(f"{cluster.conninfo(one)} {options}", autocommit=True) as new:
                assert value(new, "SELECT count(*) FROM kept") == 1000
            with pytest.raises(psycopg.OperationalError):
                strong.execute("SELECT count(*) FROM kept")
            cluster.start(other)
            cluster.wait_for(
                "a leader",
                lambda: cluster.connect(one).execute("INSERT INTO kept VALUES (0)"),
            )
            assert value(eventual, "INSERT INTO kept VALUES (-1) RETURNING n") == -1
            assert value(eventual, "SELECT count(*) FROM kept") == 1002
