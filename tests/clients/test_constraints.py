"""Several sessions write at random to tables that refer to each other, and to one that is unique by expressions and over some rows. The server is
killed between rounds. No row is ever without what it refers to, and there are never two of what is unique.
"""

import os
import pathlib
import random
import signal
import subprocess
import threading
from collections.abc import Callable

import psycopg
import pytest
from harness import runs, servers, waiting

ROUNDS = 3
WRITERS = 4
SECONDS = runs.sized(4, 12)
# The transactions that each round commits at least, however slow the machine is.
COMMITS_MIN = 10
KEYS = 12

SCHEMA = """
CREATE TABLE team (id int PRIMARY KEY, note text);
CREATE TABLE person (
    id serial PRIMARY KEY,
    team int REFERENCES team ON DELETE CASCADE ON UPDATE CASCADE,
    boss int REFERENCES person ON DELETE SET NULL,
    later int REFERENCES team DEFERRABLE INITIALLY DEFERRED
);
CREATE INDEX ON person (team);
CREATE TABLE badge (person int NOT NULL REFERENCES person ON DELETE CASCADE, number int);
CREATE TABLE account (id serial, email text, active bool, code int);
CREATE UNIQUE INDEX ON account (lower(email));
CREATE UNIQUE INDEX ON account (code) WHERE active;
"""

# Each counts rows that must not be there.
BROKEN = [
    "SELECT count(*) FROM person p WHERE team IS NOT NULL AND NOT EXISTS (SELECT FROM team t WHERE t.id = p.team)",
    "SELECT count(*) FROM person p WHERE later IS NOT NULL AND NOT EXISTS (SELECT FROM team t WHERE t.id = p.later)",
    "SELECT count(*) FROM person p WHERE boss IS NOT NULL AND NOT EXISTS (SELECT FROM person b WHERE b.id = p.boss)",
    "SELECT count(*) FROM badge b WHERE NOT EXISTS (SELECT FROM person p WHERE p.id = b.person)",
    "SELECT count(*) - count(DISTINCT lower(email)) FROM account",
    "SELECT count(*) - count(DISTINCT code) FROM account WHERE active",
]

# What one of several writers may be told.
EXPECTED = {"23503", "23505", "40001", "40P01"}


def writes(key: Callable[[], int]) -> list[str]:
    """One of these is run, or a few of them in one transaction."""
    email = f"{random.choice('aAbB')}{key()}@x"
    return [
        f"INSERT INTO team VALUES ({key()}, 'new') ON CONFLICT DO NOTHING",
        f"UPDATE team SET note = 'other' WHERE id = {key()}",
        f"UPDATE team SET id = {key()} WHERE id = {key()}",
        f"DELETE FROM team WHERE id = {key()}",
        f"INSERT INTO person (team, later) VALUES ({key()}, {key()})",
        f"INSERT INTO person (team, boss) SELECT {key()}, id FROM person ORDER BY md5(id || ' {key()} {key()}') LIMIT 2",
        f"UPDATE person SET team = {key()} WHERE id IN (SELECT id FROM person ORDER BY md5(id || ' {key()} {key()}') LIMIT 2)",
        f"DELETE FROM person WHERE id IN (SELECT id FROM person ORDER BY md5(id || ' {key()} {key()}') LIMIT 1)",
        f"INSERT INTO badge SELECT id, {key()} FROM person ORDER BY md5(id || ' {key()} {key()}') LIMIT 3",
        f"INSERT INTO account (email, active, code) VALUES ('{email}', {random.choice(['true', 'false'])}, {key()})",
        f"UPDATE account SET active = NOT active WHERE code = {key()}",
        f"UPDATE account SET email = '{email}' WHERE code = {key()}",
        f"DELETE FROM account WHERE code = {key()}",
    ]


def write(url: str, stop: threading.Event, seed: int, failures: list[str], written: list[int]) -> None:
    choice = random.Random(f"{runs.SEED} {seed}")
    try:
        with psycopg.connect(url, autocommit=True) as connection:
            while not stop.is_set():
                try:
                    with connection.transaction():
                        for _ in range(choice.randint(1, 3)):
                            connection.execute(choice.choice(writes(lambda: choice.randint(1, KEYS))))
                    written.append(seed)
                except psycopg.errors.Error as error:
                    if connection.closed or error.sqlstate is None:
                        return
                    if error.sqlstate not in EXPECTED:
                        failures.append(f"{error.sqlstate}: {error}")
    except psycopg.OperationalError:
        # The server was killed.
        return


@pytest.fixture
def binary() -> str:
    if binary := os.environ.get("QUIVER_BIN"):
        return binary
    pytest.skip("QUIVER_BIN names no server that may be killed")


@pytest.mark.slow
def test_nothing_is_ever_left_without_its_parent_or_there_twice(binary: str, tmp_path: pathlib.Path) -> None:
    written: list[int] = []
    for round_number in range(ROUNDS):
        failures: list[str] = []
        stop = threading.Event()
        log = tmp_path / f"log{round_number}"
        command = [binary, "start", "--data-dir", str(tmp_path / "data")]
        for option in ["--listen", "--http", "--rpc"]:
            command += [option, "127.0.0.1:0"]
        with log.open("w") as stderr:
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr, text=True)
        try:
            host, port = servers.wait_until_ready(process, str(log))
            url = servers.Server(host, port).url()
            with psycopg.connect(url, autocommit=True) as connection:
                if round_number == 0:
                    connection.execute(SCHEMA)
                check(connection)
                seeds = range(round_number * WRITERS, (round_number + 1) * WRITERS)
                threads = [threading.Thread(target=write, args=(url, stop, seed, failures, written)) for seed in seeds]
                goal = len(written) + COMMITS_MIN
                for thread in threads:
                    thread.start()
                stop.wait(SECONDS)
                waiting.until("the writers commit", lambda goal=goal: len(written) >= goal)
                check(connection)
            process.send_signal(signal.SIGKILL)
            stop.set()
            for thread in threads:
                thread.join(timeout=waiting.PATIENCE)
        finally:
            process.kill()
            process.wait()
        assert not failures, failures[:5]


def count(connection: psycopg.Connection, query: str) -> int:
    row = connection.execute(query).fetchone()
    assert row
    return row[0]


def check(connection: psycopg.Connection) -> None:
    for query in BROKEN:
        assert count(connection, query) == 0, query
