"""Hurts a cluster of three under load, again and again, and checks what its clients were told.

    QUIVER_BIN=target/release/quiver python tests/cluster/faults.py --minutes 60 --seed 1 --backups 60

Prints each fault and how long nobody was served. With `--backups` a backup is taken every so many seconds, restored elsewhere and compared with what
clients were told. With `--upgrade-from` the cluster starts on an earlier release and is upgraded node by node, under the same load, before the
faults begin. With `--durability` the cluster has a bucket and nodes of all roles, which fail too (`scaled_faults`). CI runs a short round
of it (`test_faults`).
"""

import argparse
import contextlib
import itertools
import os
import pathlib
import random
import shutil
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

import psycopg
import scaled_faults
from harness import copying, network, nodes, runs, servers, throttled_s3
from harness.backups import Backups
from harness.batches import Batches
from harness.lineage import Lineage
from harness.serial_order import SerialOrder
from harness.workload import Workload, read_after_seldom_writes

DISK_BYTES = 400 << 20
# Log files go when there are 64 MiB of them.
QUIET_BYTES = 72 << 20
PADDING_BYTES = 1 << 20
# How long each mix of releases serves during a rolling upgrade.
MIXED_SECONDS = 5
SECTOR_BYTES = 512
FRAGILE = """CREATE TABLE fragile (id int PRIMARY KEY, note text, v vector(3)) WITH (shards = 1);
    INSERT INTO fragile SELECT g, md5(g::text), ARRAY[g, g % 7, 1] FROM generate_series(1, 2000) g"""
FRAGILE_DIGEST = "SELECT md5(string_agg(id || note || v::text, '' ORDER BY id)) FROM fragile"


class Faults:
    """What can go wrong, each followed by its end."""

    def __init__(self, cluster: nodes.Cluster, net: network.Network, load: Workload, dice: random.Random) -> None:
        self.cluster, self.net, self.load, self.dice = cluster, net, load, dice
        self.waits: dict[str, list[float]] = {}

    def all(self) -> list[Callable[[], None]]:
        return [
            self.leader_killed,
            self.follower_killed,
            self.all_killed,
            self.leader_paused,
            self.leader_paused_long,
            self.follower_paused,
            self.follower_suspended,
            self.leader_cut_off,
            self.follower_cut_off,
            self.leader_heard_by_none,
            self.majority_lost,
            self.network_lossy,
            self.network_slow,
            self.leader_stopped,
            self.disk_lost,
            self.disk_full,
            self.clocks_jump,
            self.older_copy_restored,
            self.all_moved,
            self.quiet_groups_restarted,
            self.writes_seldom,
        ]

    def of_local_objects(self) -> list[Callable[[], None]]:
        """The faults of a cluster without a bucket."""
        return [self.leader_files_damaged, self.follower_files_damaged]

    def run(self, fault: Callable[[], None]) -> None:
        begun, served = time.monotonic(), len(self.load.successes)
        fault()
        self.net.heal()
        self.cluster.wait_whole(3)
        self.load.first_success_after(time.monotonic() - 0.1)
        moments = sorted([begun, *self.load.successes[served:], time.monotonic()])
        pause = max(later - sooner for sooner, later in itertools.pairwise(moments))
        print(
            f"{fault.__name__:22} {time.monotonic() - begun:6.1f} s, of which nobody was served for {pause:5.2f}",
            flush=True,
        )

    def leader(self) -> int:
        return self.cluster.leader()

    def follower(self) -> int:
        leader = self.leader()
        return self.dice.choice([number for number in [1, 2, 3] if number != leader])

    def failed_over(self, name: str, moment: float) -> None:
        wait = self.load.first_success_after(moment)
        self.waits.setdefault(name, []).append(wait)

    def rolling_upgrade(self, binary: str) -> None:
        """Each release leads followers of the other one for a while."""
        leader, first = self.leader(), self.follower()
        time.sleep(MIXED_SECONDS)
        self.cluster.binary = binary
        self.restart(first)
        self.cluster.execute(f"SELECT quiver.transfer_leadership({self.cluster.number_of(first)})")
        self.cluster.wait_for("an upgraded leader", lambda: self.leader() == first)
        time.sleep(MIXED_SECONDS)
        for number in [leader, *({1, 2, 3} - {leader, first})]:
            self.restart(number)

    def restart(self, number: int) -> None:
        self.cluster.terminate(number)
        self.cluster.start(number)
        self.cluster.wait_for(f"node {number} serves", lambda: self.cluster.connect(number).execute("SELECT 1"))
        self.cluster.wait_whole(3)
        time.sleep(MIXED_SECONDS)

    def leader_killed(self) -> None:
        leader = self.leader()
        self.cluster.kill(leader)
        self.failed_over("leader killed", time.monotonic())
        self.cluster.start(leader)

    def follower_killed(self) -> None:
        follower = self.follower()
        self.cluster.kill(follower)
        self.failed_over("follower killed", time.monotonic())
        self.cluster.start(follower)

    def all_killed(self) -> None:
        for number in [1, 2, 3]:
            self.cluster.signal(number, signal.SIGKILL)
        for number in [1, 2, 3]:
            self.cluster.wait_ended(number)
            self.cluster.start(number)

    def leader_stopped(self) -> None:
        leader = self.leader()
        self.cluster.signal(leader, signal.SIGTERM)
        self.failed_over("leader stopped", time.monotonic())
        self.cluster.wait_ended(leader)
        self.cluster.start(leader)

    def paused(self, number: int, seconds: float) -> None:
        self.cluster.signal(number, signal.SIGSTOP)
        time.sleep(seconds)
        self.cluster.signal(number, signal.SIGCONT)

    def leader_paused(self) -> None:
        self.paused(self.leader(), self.dice.uniform(0.3, 3))

    def leader_paused_long(self) -> None:
        self.paused(self.leader(), 15)

    def follower_paused(self) -> None:
        self.paused(self.follower(), self.dice.uniform(1, 8))

    def follower_suspended(self) -> None:
        """The follower's monotonic clock stands still meanwhile, so it must not time read leases or staleness by it."""
        with self.cluster.suspended(self.follower()):
            time.sleep(self.dice.uniform(1, 8))

    def leader_cut_off(self) -> None:
        self.net.isolate(self.leader())
        self.failed_over("leader cut off", time.monotonic())
        time.sleep(self.dice.uniform(1, 5))

    def follower_cut_off(self) -> None:
        self.net.isolate(self.follower())
        time.sleep(self.dice.uniform(1, 5))

    def leader_heard_by_none(self) -> None:
        leader = self.leader()
        self.net.cut([leader], [other for other in [1, 2, 3] if other != leader], both_ways=False)
        self.failed_over("leader heard by none", time.monotonic())
        time.sleep(self.dice.uniform(1, 5))

    def majority_lost(self) -> None:
        for number in [1, 2, 3]:
            self.net.isolate(number)
        time.sleep(self.dice.uniform(2, 6))

    def network_lossy(self) -> None:
        self.net.disturb(loss=0.05, delay=0.002)
        time.sleep(5)

    def network_slow(self) -> None:
        self.net.disturb(loss=0, delay=0.05)
        time.sleep(5)

    def disk_lost(self) -> None:
        self.cluster.replace(self.follower())

    def older_copy_restored(self) -> None:
        """A node's disk is replaced by a copy of an hour ago, and only the one that was away meanwhile is there besides."""
        leader = self.leader()
        copied, away = self.dice.sample([number for number in [1, 2, 3] if number != leader], 2)
        if self.dice.random() < 0.5:
            with self.cluster.frozen(copied):
                self.cluster.copy_folder(copied)
        else:
            self.cluster.terminate(copied)
            self.cluster.copy_folder(copied)
            self.cluster.start(copied)
        self.cluster.wait_whole(3)
        self.cluster.kill(away)
        time.sleep(self.dice.uniform(1, 3))
        for number in [leader, copied]:
            self.cluster.kill(number)
        self.cluster.restore_folder(copied, self.dice.choice(copying.WAYS))
        for number in [copied, away]:
            self.cluster.start(number)
        time.sleep(self.dice.uniform(0, 5))
        self.cluster.start(leader)

    def all_moved(self) -> None:
        """All nodes lose power under load, and their folders are copied to new disks."""
        for number in [1, 2, 3]:
            self.cluster.signal(number, signal.SIGKILL)
        for number in [1, 2, 3]:
            self.cluster.wait_ended(number)
        for number in self.dice.sample([1, 2, 3], 3):
            self.cluster.copy_folder(number)
            self.cluster.restore_folder(number)
            self.cluster.start(number)

    def quiet_groups_restarted(self) -> None:
        """Logs go on without the groups that say little; then every node has to find these again."""
        for _ in range(2):
            with self.cluster.connect() as connection:
                connection.execute("CREATE TABLE IF NOT EXISTS padding (note text)")
                for _ in range(QUIET_BYTES // PADDING_BYTES):
                    with connection.cursor().copy("COPY padding FROM STDIN") as copy:
                        copy.write(self.dice.randbytes(PADDING_BYTES // 2).hex() + "\n")
                connection.execute("TRUNCATE padding")
                connection.execute("CHECKPOINT")
        self.all_killed()

    def writes_seldom(self) -> None:
        """The other clients pause, so that followers hold read leases when a write comes."""
        self.load.ledger.is_awake.clear()
        try:
            with contextlib.suppress(psycopg.OperationalError), contextlib.ExitStack() as stack:
                leader = self.leader()
                places = {number: stack.enter_context(self.load.connect(number)) for number in [1, 2, 3]}
                read_after_seldom_writes(places.pop(leader), list(places.values()), 60)
        finally:
            self.load.ledger.is_awake.set()

    def clocks_jump(self) -> None:
        with self.load.tenancy.wrong_clocks():
            for number in [1, 2, 3]:
                self.cluster.set_clock(number, self.dice.choice([-86_400, -30, 0, 30, 86_400]))
            time.sleep(2)
            for number in [1, 2, 3]:
                self.cluster.set_clock(number, 0)

    def leader_files_damaged(self) -> None:
        self.damage_files(self.leader())

    def follower_files_damaged(self) -> None:
        self.damage_files(self.follower())

    def damage_files(self, number: int) -> None:
        """Before a backup, a merge and the arrival of a new replica, a sector goes bad in each file of a table that a node has read."""
        cluster = self.cluster
        cluster.execute(f"DROP TABLE IF EXISTS fragile; {FRAGILE}")
        cluster.execute("VACUUM fragile")
        cluster.wait_whole(3)
        (shard,) = cluster.execute("SELECT DISTINCT shard FROM quiver.segments WHERE table_name = 'fragile'")[0]
        intact = cluster.execute(FRAGILE_DIGEST)

        def is_intact(node: int) -> bool:
            with cluster.connect(node) as connection:
                assert connection.execute(FRAGILE_DIGEST).fetchall() == intact, f"node {node} has other rows"
            return True

        def repair() -> None:
            cluster.wait_for("a check", lambda: cluster.connect(number).execute("SELECT quiver.verify_objects()"))

        def damage() -> None:
            cluster.wait_for("the rows", lambda: is_intact(number))
            files = nodes.file_sizes(cluster.node(number).folder / "data" / "objects" / "shards" / str(shard))
            assert files
            for file, size in files.items():
                with contextlib.suppress(FileNotFoundError), file.open("r+b") as opened:
                    opened.seek(self.dice.randrange(max(1, size - SECTOR_BYTES)))
                    opened.write(self.dice.randbytes(min(size, SECTOR_BYTES)))

        damage()
        with tempfile.TemporaryDirectory(prefix="quiver-damage-") as place:
            # The backup replaces the damaged files from other nodes, but fails while none of those responds.
            cluster.wait_for("a backup", lambda: cluster.execute(f"BACKUP TO '{place}/backups'"))
            restore = [cluster.binary, "restore", f"{place}/backups", "--data-dir", f"{place}/data"]
            subprocess.run(restore, check=True, capture_output=True)
            with (
                servers.quiver(cluster.binary, place, has_nodes=False) as restored,
                psycopg.connect(restored.url(), user="quiver", dbname="quiver") as connection,
            ):
                assert connection.execute(FRAGILE_DIGEST).fetchall() == intact
        repair()
        damage()
        cluster.wait_for("a merge", lambda: cluster.execute("VACUUM FULL fragile") == [])
        cluster.wait_whole(3)
        damage()
        cluster.replace(next(other for other in [1, 2, 3] if other not in (number, self.leader())))
        cluster.wait_whole(3)
        repair()
        for node in [1, 2, 3]:
            cluster.wait_for("the rows", lambda node=node: is_intact(node))

    def disk_full(self) -> None:
        """A node whose disk is full stops; it comes back once there is room."""
        node = self.cluster.nodes[self.follower()]
        filler = node.folder / "filler"
        with contextlib.suppress(OSError), open(filler, "wb") as file:
            while True:
                file.write(bytes(1 << 20))
        time.sleep(5)
        filler.unlink()
        if node.process and node.process.poll() is not None:
            node.process = None
            self.cluster.start(node.number)
        elif node.process:
            self.cluster.kill(node.number)
            self.cluster.start(node.number)


@contextlib.contextmanager
def small_disks(folder: str) -> Iterator[None]:
    """A file system of its own for each node, so that it can be full."""
    mounted = []
    try:
        for number in [1, 2, 3]:
            place = os.path.join(folder, str(number))
            os.makedirs(place)
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", place], check=True)
            mounted.append(place)
        yield
    finally:
        for place in mounted:
            subprocess.run(["umount", "--lazy", place], check=False)


@contextlib.contextmanager
def logs_kept(cluster: nodes.Cluster) -> Iterator[None]:
    """After a failure, the nodes' logs outlive their disks."""
    try:
        yield
    except BaseException:
        place = tempfile.mkdtemp(prefix="quiver-fault-logs-")
        for number, node in (cluster.nodes | cluster.stateless).items():
            shutil.copy(node.folder / "log", f"{place}/{number}.log")
        print(f"the logs of the nodes are in {place}")
        raise


def drop_tables(cluster: nodes.Cluster) -> None:
    others = "SELECT datname FROM pg_database WHERE NOT datistemplate AND datname NOT IN ('quiver', 'postgres')"
    for (database,) in cluster.execute(others):
        cluster.execute(f"DROP DATABASE IF EXISTS {database} WITH (FORCE)")
    cluster.execute("DROP SCHEMA IF EXISTS public CASCADE")


def empty_bucket(cluster: nodes.Cluster, bucket: throttled_s3.Bucket) -> None:
    """Drops all tables, and waits until the bucket has no object of a shard."""
    assert bucket.stored("/shards/")
    drop_tables(cluster)
    try:
        cluster.wait_for("the leader deletes all objects", lambda: not bucket.stored("/shards/"), patience=240)
    finally:
        print(*bucket.stored("/shards/")[:20], sep="\n")


def empty_disks(cluster: nodes.Cluster) -> None:
    """Drops all tables, and waits until no node has an object of a shard."""

    def is_empty(number: int) -> bool:
        return not nodes.file_sizes(cluster.node(number).folder / "data" / "objects" / "shards")

    assert not is_empty(cluster.leader())
    drop_tables(cluster)
    cluster.wait_for("the leader deletes all objects", lambda: is_empty(cluster.leader()), patience=240)
    # A follower looks for copies that were never published when it starts, and then only every ten minutes.
    for number in itertools.filterfalse(is_empty, [1, 2, 3]):
        cluster.terminate(number)
        cluster.start(number)
        cluster.wait_whole(3)
    cluster.wait_for("the followers delete all objects", lambda: all(map(is_empty, [1, 2, 3])), patience=240)


def round_of_faults(
    binary: str,
    seed: int,
    seconds: float,
    backup_pause: float | None = None,
    pause: float = 0,
    earlier: str | None = None,
    durability: str | None = None,
) -> Faults:
    """Runs faults in random order until the time is over. A long round has each of them at least once."""
    dice = random.Random(seed)
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="quiver-faults-"))
        stack.enter_context(small_disks(folder))
        net = stack.enter_context(network.network(max(scaled_faults.ROLES) if durability else 3))
        bucket, options = None, []
        if durability:
            bucket = stack.enter_context(throttled_s3.bucket(pathlib.Path(folder, "s3"), net.address(network.OUTSIDE)))
            options = scaled_faults.options(durability)
        environment = bucket.environment | {"AWS_ALLOW_HTTP": "true"} if bucket else None
        cluster = stack.enter_context(nodes.cluster(earlier or binary, folder, 3, net, options, environment))
        stack.enter_context(logs_kept(cluster))
        load = Workload(cluster, seed, pause=pause)
        stack.callback(load.stop)
        load.start()
        faults = Faults(cluster, net, load, dice)
        if earlier:

            def upgraded() -> None:
                faults.rolling_upgrade(binary)

            faults.run(upgraded)
        load.ledger.has_levels.set()
        load.tenancy.start()
        # These clients reconnect at times that vary, so they must not draw from the generator that chooses the faults.
        serial_dice, lineage_dice = random.Random(f"{seed} serial"), random.Random(f"{seed} lineage")

        def connect(number: int, database: str) -> psycopg.Connection:
            timeouts = {"connect_timeout": nodes.FAILOVER_SECONDS, "tcp_user_timeout": 30_000}
            return psycopg.connect(cluster.conninfo(number), dbname=database, autocommit=True, **timeouts)

        serial = SerialOrder(
            lambda: load.connect(serial_dice.choice([1, 2, 3])),
            "SERIALIZABLE",
            pause=lambda: load.ledger.is_awake.wait() and time.sleep(max(pause, 0.05)),
            seed=seed,
        )
        stack.callback(serial.stop)
        serial.start()
        lineage = Lineage(
            lambda name: connect(lineage_dice.choice([1, 2, 3]), name),
            seed,
            pause=lambda: load.ledger.is_awake.wait() and time.sleep(max(pause, 0.2)),
        )
        stack.callback(lineage.stop)
        lineage.start()
        batches, kinds = None, faults.all() + faults.of_local_objects()
        if bucket:
            scaled, readers = scaled_faults.ScaledFaults(cluster, net, bucket, dice), itertools.cycle([1, 2, 3, 4])
            for number in scaled_faults.ROLES:
                scaled.start(number)
            batches = Batches(
                lambda name: connect(scaled_faults.STREAMING, name),
                lambda name: connect(next(readers), name),
                seed,
                pause=lambda: load.ledger.is_awake.wait() and time.sleep(max(pause, 0.5)),
            )
            stack.callback(batches.stop)
            batches.start()
            kinds = faults.all() + scaled.all()
        backups = None
        if backup_pause:
            # Beside the nodes' small disks, not on them.
            place = stack.enter_context(tempfile.TemporaryDirectory(prefix="quiver-backups-"))
            backups = Backups(cluster, load, lineage, pathlib.Path(place), backup_pause)
            backups.start()
        try:
            if not bucket:
                faults.run(faults.leader_files_damaged)
            deadline = time.monotonic() + seconds
            while time.monotonic() < deadline:
                for fault in dice.sample(kinds, len(kinds)):
                    if time.monotonic() >= deadline:
                        break
                    faults.run(fault)
        finally:
            load.stop()
            print(load.summary())
            if backups:
                backups.finish()
                print(backups.summary())
        lineage.finish()
        print(f"clones and imports: {dict(lineage.counts)}")
        if batches:
            batches.finish()
            print(f"batches through the streaming node: {dict(batches.counts)}")
        load.finish()
        assert (found := serial.finish()) is None, found
        print("every answer keeps the guarantee of its level")
        if bucket:
            empty_bucket(cluster, bucket)
        else:
            empty_disks(cluster)
        print("no object is left over")
        return faults


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=runs.SEED)
    parser.add_argument("--backups", type=float, metavar="SECONDS", help="take a backup every so many seconds")
    parser.add_argument("--pause", type=float, default=0, metavar="SECONDS", help="between the requests of a client")
    parser.add_argument("--upgrade-from", metavar="PROGRAM", help="start on this program and upgrade to QUIVER_BIN")
    parser.add_argument("--durability", choices=["disk", "bucket"], help="add a bucket and nodes of all roles")
    given = parser.parse_args()
    faults = round_of_faults(
        nodes.binary(), given.seed, given.minutes * 60, given.backups, given.pause, given.upgrade_from, given.durability
    )
    print("seconds until somebody was served again:")
    for name, waits in sorted(faults.waits.items()):
        waits.sort()
        print(
            f"  {name:22} {len(waits):4} times, median {statistics.median(waits):.2f}, 99 % {waits[int(len(waits) * 0.99)]:.2f}"
        )


if __name__ == "__main__":
    main()
