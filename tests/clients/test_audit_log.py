"""The audit log records logins, refusals and changes of the catalog, each on one line."""

import os

import psycopg
import pytest
from harness import servers

pytestmark = pytest.mark.skipif("QUIVER_TEST_DSN" in os.environ, reason="PostgreSQL has no such log")


def events(folder):
    return [line.split("quiver::audit: ")[1] for line in (folder / "log").read_text().splitlines() if "::audit" in line]


def test_events_are_recorded_and_text_stays_text(tmp_path):
    options = ["--session-options", "-c quiver.audit_log=on"]
    with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path), options=options) as server:
        with psycopg.connect(server.url(), autocommit=True) as admin:
            admin.execute("CREATE ROLE ana LOGIN PASSWORD 'pencil'; CREATE ROLE barred")
            admin.execute('DO $$ BEGIN CREATE TABLE "a\nINFO forged" (id int); END $$')
            admin.execute('GRANT SELECT ON "a\nINFO forged" TO ana')
            admin.execute("SELECT 1")
        with pytest.raises(psycopg.OperationalError):
            psycopg.connect(server.url(), user="barred", sslmode="disable")
        with psycopg.connect(server.url(), user="ana", autocommit=True) as ana:
            ana.execute("DO $$ BEGIN PERFORM FROM pg_authid; EXCEPTION WHEN OTHERS THEN NULL; END $$")
            for statement in ["SET quiver.audit_log = off", 'DELETE FROM "a\nINFO forged"']:
                with pytest.raises(psycopg.errors.InsufficientPrivilege):
                    ana.execute(statement)
    found = events(tmp_path)
    kinds = [line.split(" user=")[0] for line in found]
    expected = ["login", "privileges", "privileges", "ddl", "privileges", "failed login", "login"] + ["refusal"] * 3
    assert kinds[-len(expected) :] == expected
    assert 'user="ana" role="ana"' in found[-1] and r'statement="DELETE FROM \"a\nINFO forged\""' in found[-1]
    log = (tmp_path / "log").read_text()
    assert "pencil" not in log and "\nINFO forged" not in log


def test_a_role_cannot_remove_the_setting_that_audits_it(tmp_path):
    with servers.quiver(os.environ["QUIVER_BIN"], str(tmp_path)) as server:
        with psycopg.connect(server.url(), autocommit=True) as admin:
            admin.execute("CREATE ROLE ana LOGIN; ALTER ROLE ana SET quiver.audit_log = on")
        assert events(tmp_path) == []
        with psycopg.connect(server.url(), user="ana", autocommit=True) as ana:
            ana.execute("ALTER ROLE ana RESET ALL")
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                ana.execute("ALTER ROLE ana RESET quiver.audit_log")
        with psycopg.connect(server.url(), user="ana", autocommit=True) as ana:
            assert ana.execute("SHOW quiver.audit_log").fetchone() == ("on",)
