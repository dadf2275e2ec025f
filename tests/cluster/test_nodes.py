"""What an operator does with a cluster, and what clients see of it: nodes that come, go, die and are replaced, one database throughout."""

import contextlib
import socket
import subprocess
import time

import prerequisites
import psycopg
import pytest
from harness import network, nodes, servers, waiting, workload


@pytest.fixture
def three(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path)) as cluster:
        yield cluster


def followers(cluster):
    leader = cluster.leader()
    return [node.number for node in cluster.running() if node.number != leader]


def test_any_node_is_the_whole_database(three):
    with three.connect(1) as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, v vector(2))")
        connection.execute("INSERT INTO t SELECT g, '[1,2]' FROM generate_series(1, 100) g")
    for number in [1, 2, 3]:
        with three.connect(number) as connection:
            assert connection.execute("SELECT count(*) FROM t").fetchone() == (99 + number,)
            with connection.cursor().copy("COPY t FROM STDIN") as copy:
                copy.write(f"{number * 1000}\t[3,4]\n")
            with connection.transaction():
                cursor = connection.cursor("named")
                cursor.execute("SELECT id FROM t ORDER BY id")
                assert len(cursor.fetchmany(10)) == 10


def test_a_node_that_cannot_listen_does_not_join(three):
    node = three.node(4)
    with socket.create_server((node.host, node.http)):
        three.start(4)
        assert three.wait_ended(4) != 0
    assert "cannot listen on" in (node.folder / "log").read_text()
    assert three.execute("SELECT count(*) FROM quiver.nodes") == [(3,)]


def test_locks_and_cancel_requests_reach_across_nodes(three):
    one, other = followers(three)
    with three.connect(one) as holder, three.connect(other) as waiter:
        holder.execute("SELECT pg_advisory_lock(7)")
        assert waiter.execute("SELECT pg_try_advisory_lock(7)").fetchone() == (False,)
        lock = "SELECT pg_advisory_lock(7)"
        with waiting.cancelling(holder, lock, waiter.cancel), pytest.raises(psycopg.errors.QueryCanceled):
            waiter.execute(lock)


def test_nothing_acknowledged_is_lost_when_the_leader_dies(three):
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY)")
    written, waits = [], []
    for turn in range(3):
        leader = three.leader()
        connection = three.connect()
        for value in range(turn * 100, turn * 100 + 20):
            connection.execute("INSERT INTO t VALUES (%s)", [value])
            written.append(value)
        three.kill(leader)
        killed = time.monotonic()
        # The session may be on another node: then it goes on with the next leader.
        with contextlib.suppress(psycopg.OperationalError):
            connection.execute("INSERT INTO t VALUES (%s)", [-1 - turn])
        three.wait_for(
            "a write after the leader died",
            lambda: three.connect().execute("CREATE TABLE IF NOT EXISTS alive (a int)"),
        )
        waits.append(time.monotonic() - killed)
        with three.connect() as after:
            assert [row[0] for row in after.execute("SELECT id FROM t WHERE id >= 0 ORDER BY id")] == written
        three.start(leader)
        three.wait_whole(3)
    print(
        "seconds to the first write after the leader died:",
        [round(wait, 2) for wait in waits],
    )


@pytest.mark.slow
def test_a_stop_hands_the_lead_over(three):
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int)")

    def seconds_to_next_write() -> float:
        leader = three.leader()
        three.terminate(leader)
        begun = time.monotonic()
        with three.connect() as connection:
            connection.execute("INSERT INTO t VALUES (1)")
        seconds = time.monotonic() - begun
        three.start(leader)
        three.wait_whole(3)
        return seconds

    waiting.within_attempts("a write soon after a stop", lambda: seconds_to_next_write() < 5)


@pytest.mark.slow
def test_a_lost_disk_fills_itself_again(three):
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, note text)")
        connection.execute("INSERT INTO t SELECT g, repeat('x', 100) FROM generate_series(1, 50000) g")
        connection.execute("VACUUM t")
        connection.execute("DELETE FROM t WHERE id % 2 = 0")
        connection.execute("VACUUM t")
    lost = followers(three)[0]
    # At the address of the old one the new node takes its place by itself.
    three.replace(lost)
    three.wait_whole(3)
    # The new node alone has the objects of one that is gone for good, and leads.
    for other in followers(three):
        if other != lost:
            gone = other
    leader = three.leader()
    with three.connect() as connection:
        connection.execute("SELECT quiver.transfer_leadership(%s)", [three.number_of(lost)])
    three.wait_for("the new node leads", lambda: three.leader() == lost)
    three.kill(gone)
    with three.connect() as connection:
        assert connection.execute("SELECT count(*), sum(length(note)) FROM t").fetchone() == (25000, 2500000)
    assert leader != lost


@pytest.mark.slow
def test_a_backup_is_listed_although_the_leader_has_not_heard_from_a_node(three, tmp_path):
    def lead_with(node):
        three.execute(f"SELECT quiver.transfer_leadership({three.number_of(node)})")
        three.wait_for("another leader", lambda: three.leader() == node)

    silent, other = followers(three)
    three.kill(silent)
    lead_with(other)
    three.execute(f"BACKUP TO '{tmp_path}/backups'")
    assert len(three.execute("SHOW BACKUPS")) == 1
    # The leader records the destination once it knows the release of every node. Later leaders then list it too.
    three.start(silent)
    three.wait_whole(3)

    def is_listed_by_the_next_leader():
        lead_with(silent)
        if three.execute("SHOW BACKUPS"):
            return True
        lead_with(other)
        time.sleep(1)
        return False

    three.wait_for("the recorded destination", is_listed_by_the_next_leader)


@pytest.mark.slow
def test_a_cluster_grows_and_shrinks_under_load(tmp_path):
    with (
        nodes.cluster(nodes.binary(), str(tmp_path), count=1) as cluster,
        workload.writing(cluster, "t"),
    ):
        for number in [2, 3, 4, 5]:
            cluster.start(number)
            cluster.wait_whole(number)
        # The one that began the cluster leaves, too, but not while it leads.
        with cluster.connect() as connection, pytest.raises(psycopg.errors.ObjectInUse):
            connection.execute("SELECT quiver.remove_node(1)")
        with cluster.connect() as connection:
            connection.execute("SELECT quiver.transfer_leadership(2)")
        cluster.wait_for("another one leads", lambda: cluster.leader() == 2)
        for left, gone in [(4, 1), (3, 4)]:
            with cluster.connect() as connection:
                connection.execute("SELECT quiver.remove_node(%s)", [gone])
            cluster.wait_whole(left)
            cluster.terminate(gone)


@pytest.mark.slow
def test_one_node_that_is_left_goes_on_alone(three):
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY)")
        connection.execute("INSERT INTO t SELECT g FROM generate_series(1, 1000) g")
        connection.execute("VACUUM t")
        connection.execute("INSERT INTO t VALUES (0)")
    left = followers(three)[0]
    three.wait_for("no lag", lambda: not any(lag for *_, lag, _ in three.states().values()))
    for number in [1, 2, 3]:
        three.kill(number)
    folder = three.nodes[left].folder / "data"
    recovered = subprocess.run(
        [three.binary, "recover", "--data-dir", folder],
        capture_output=True,
        text=True,
        check=False,
    )
    assert recovered.returncode == 0 and "missing" not in recovered.stdout, recovered
    three.start(left, joins=False)
    three.wait_whole(1)
    with three.connect() as connection:
        assert connection.execute("SELECT count(*) FROM t").fetchone() == (1001,)
    # Nodes of the lost cluster do not come back into this one; new ones do.
    other = next(number for number in [1, 2, 3] if number != left)
    three.start(other)
    three.wait_ended(other)
    assert "belongs to another cluster" in (three.nodes[other].folder / "log").read_text()
    three.lose_disk(other)
    three.start(other)
    three.wait_whole(2)


@pytest.mark.slow
def test_missing_objects_are_an_error_unless_accepted(tmp_path):
    with nodes.cluster(nodes.binary(), str(tmp_path), count=1) as cluster:
        with cluster.connect() as connection:
            connection.execute("CREATE TABLE t (id int)")
            connection.execute("INSERT INTO t SELECT g FROM generate_series(1, 1000) g")
            connection.execute("VACUUM t")
        cluster.terminate(1)
        folder = cluster.nodes[1].folder / "data"
        lost = next((folder / "objects").rglob("*.parquet"))
        lost.unlink()
        command = [cluster.binary, "recover", "--data-dir", folder]
        refused = subprocess.run(command, capture_output=True, text=True, check=False)
        assert refused.returncode != 0 and f"missing: {lost.relative_to(folder / 'objects')}" in refused.stdout
        assert "--accept-missing" in refused.stderr
        subprocess.run([*command, "--accept-missing"], check=True)


@pytest.mark.slow
def test_clocks_that_differ_are_told(three):
    wrong = followers(three)[0]
    three.set_clock(wrong, 30)
    three.kill(wrong)
    three.start(wrong)
    three.wait_whole(3)
    leader = three.leader()
    log = three.nodes[leader].folder / "log"
    three.wait_for(
        "a warning",
        lambda: f"the clock of node 127.0.0.1:{three.nodes[wrong].rpc}" in log.read_text(),
    )

    def ahead(node: int) -> int:
        return dict(three.execute("SELECT id, clock_ahead_ms FROM quiver.nodes"))[three.number_of(node)]

    # A late message distorts one measurement.
    three.wait_for("the offset", lambda: 29_000 < ahead(wrong) < 31_000)
    assert ahead(leader) == 0


@pytest.mark.slow
def test_nodes_find_each_other_at_new_addresses(three):
    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int)")
    for number in [1, 2, 3]:
        three.terminate(number)
        three.nodes[number].rpc = servers.free_port()
    for number in [1, 2, 3]:
        three.start(number)
    three.wait_whole(3)
    addresses = {f"127.0.0.1:{node.rpc}" for node in three.nodes.values()}
    three.wait_for(
        "their addresses",
        lambda: {address for address, *_ in three.states().values()} == addresses,
    )


@pytest.mark.slow
def test_a_node_that_moves_at_once_keeps_its_place(three):
    moving = followers(three)[0]
    three.terminate(moving)
    three.nodes[moving].rpc = servers.free_port()
    three.start(moving)
    # The leader thinks for a while that there are two of it.
    three.wait_for("its clients", lambda: three.connect(moving).execute("SELECT 1"))
    time.sleep(4)
    three.connect(moving).execute("SELECT 1")


def test_a_removed_node_says_so(three):
    leader, gone = three.leader(), followers(three)[0]
    with three.connect(leader) as connection:
        for call in [
            "remove_node()",
            "remove_node(1, 2)",
            "drain_node(1, true, 3)",
            "transfer_leadership()",
        ]:
            with pytest.raises(psycopg.errors.UndefinedFunction):
                connection.execute(f"SELECT quiver.{call}")
        connection.execute("SELECT quiver.remove_node(%s)", [three.number_of(gone)])
    three.terminate(gone)
    three.start(gone)
    assert three.wait_ended(gone) != 0
    assert "was removed from the cluster" in (three.nodes[gone].folder / "log").read_text()


@pytest.mark.slow
def test_a_slow_reader_is_waited_for_through_a_follower(three):
    with three.connect(followers(three)[0]) as connection:
        sql = "SELECT repeat('x', 1000) FROM generate_series(1, 60000)"
        rows = connection.cursor().stream(sql)
        next(rows)
        time.sleep(9)
        assert sum(1 for _ in rows) == 59999


@pytest.mark.slow
def test_what_was_dropped_leaves_every_disk(three):
    def bytes_of(number: int) -> int:
        objects = three.nodes[number].folder / "data" / "objects" / "shards"
        return sum(nodes.file_sizes(objects).values())

    with three.connect() as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, note text)")
        connection.execute("INSERT INTO t SELECT g, md5(g::text) FROM generate_series(1, 20000) g")
        connection.execute("VACUUM t")
        three.wait_for("copies", lambda: all(bytes_of(number) > 100_000 for number in [1, 2, 3]))
        connection.execute("DROP TABLE t")
    three.wait_for("empty disks", lambda: all(bytes_of(number) < 10_000 for number in [1, 2, 3]))


@pytest.mark.slow
def test_who_does_not_belong_is_refused_by_name(three, tmp_path):
    stranger = nodes.Cluster(nodes.binary(), str(tmp_path / "other"))
    try:
        stranger.start(1)
        stranger.wait_for("another cluster", lambda: stranger.connect(1))
        stranger.terminate(1)
        stranger.start(1, "--join", f"127.0.0.1:{three.nodes[1].rpc}")
        stranger.wait_ended(1)
        assert "belongs to another cluster" in (tmp_path / "other/1/log").read_text()
    finally:
        stranger.stop()


@pytest.mark.slow
@prerequisites.own_network
def test_a_leader_that_is_cut_off_accepts_nothing(tmp_path):
    with (
        network.network(3) as net,
        nodes.cluster(nodes.binary(), str(tmp_path), net=net) as cluster,
    ):
        leader = cluster.leader()
        with cluster.connect(leader) as old, cluster.connect(leader) as reader:
            old.execute("CREATE TABLE t (id int PRIMARY KEY)")
            net.isolate(leader)
            with pytest.raises(psycopg.Error):
                old.execute("INSERT INTO t VALUES (1)")
            with pytest.raises(psycopg.Error):
                reader.execute("SELECT count(*) FROM t")
        others = [number for number in [1, 2, 3] if number != leader]
        cluster.wait_for(
            "the others go on",
            lambda: cluster.connect(*others).execute("INSERT INTO t VALUES (2)"),
        )
        net.heal()
        cluster.wait_whole(3)
        with cluster.connect(leader) as connection:
            rows = {row[0] for row in connection.execute("SELECT id FROM t")}
        assert rows in ({2}, {1, 2}), "an unanswered write may be there, the answered one must be"
