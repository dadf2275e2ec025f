"""LISTEN and NOTIFY between sessions."""

import psycopg
import pytest
from harness import waiting


@pytest.fixture
def listener(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute('LISTEN jobs; LISTEN "End"')
        yield connection


@pytest.fixture
def sender(server):
    with psycopg.connect(server.url(), autocommit=True) as connection:
        yield connection


def received(listener, sender):
    """The payloads that reach the idle listener before a last notification."""
    sender.execute('NOTIFY "End"')
    payloads = []
    for notification in listener.notifies(timeout=waiting.PATIENCE):
        if notification.channel == "End":
            assert notification.pid == sender.info.backend_pid
            return payloads
        payloads.append(notification.payload)
    raise AssertionError("the last notification did not arrive")


def test_only_committed_notifications_arrive_and_equal_ones_once(listener, sender):
    sender.execute("BEGIN; NOTIFY jobs, 'undone'; ROLLBACK")
    with pytest.raises(psycopg.errors.DivisionByZero):
        sender.execute("NOTIFY jobs, 'failed'; SELECT 1 / 0")
    sender.execute("BEGIN; NOTIFY jobs, 'a'; SAVEPOINT s; NOTIFY jobs, 'b'; NOTIFY jobs, 'a'; ROLLBACK TO s")
    sender.execute("SELECT pg_notify('jobs', word) FROM unnest('{c,a,NULL}'::text[]) word; NOTIFY others; COMMIT")
    assert received(listener, sender) == ["a", "c", ""]


def test_an_exception_block_undoes_its_notifications(listener, sender):
    sender.execute("DO $$ BEGIN NOTIFY jobs, 'a'; RAISE 'no'; EXCEPTION WHEN others THEN NOTIFY jobs, 'b'; END $$")
    assert received(listener, sender) == ["b"]


def test_each_execution_notifies(listener, sender):
    for payload in "aabbc":
        sender.execute("SELECT pg_notify('jobs', %s)", [payload], prepare=True)
    assert received(listener, sender) == list("aabbc")


def test_a_listener_gets_nothing_inside_a_transaction(listener, sender):
    with listener.transaction():
        sender.execute("NOTIFY jobs, 'a'")
        listener.execute("SELECT 1")
        assert not list(listener.notifies(timeout=0))
    assert received(listener, sender) == ["a"]


def test_channels_change_at_the_commit(listener, sender):
    listener.execute("BEGIN; UNLISTEN *; ROLLBACK; UNLISTEN jobs")
    assert listener.execute("SELECT pg_listening_channels()").fetchall() == [("End",)]
    sender.execute("NOTIFY jobs, 'a'")
    assert received(listener, sender) == []
    listener.execute("DISCARD ALL")
    assert listener.execute("SELECT pg_listening_channels()").fetchall() == []


def test_a_payload_arrives_in_the_encoding_of_the_listener(listener, sender):
    listener.execute("SET client_encoding = LATIN1")
    sender.execute("NOTIFY jobs, 'é'")
    assert received(listener, sender) == ["é"]


@pytest.mark.parametrize("arguments", ["NULL, 'a'", "repeat('a', 64), 'a'", "'a', repeat('a', 8000)"])
def test_refusals(sender, arguments):
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        sender.execute(f"SELECT pg_notify({arguments})")
