"""A cancel ends the work that a commit does before it logs anything."""

import psycopg
import pytest
from harness import waiting

COMMIT = "COMMIT AND NO CHAIN"
ENDLESS_TRIGGER = """
    CREATE TEMP TABLE guarded (n int);
    CREATE FUNCTION pg_temp.endless() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN LOOP PERFORM pg_sleep(0.1); END LOOP; END';
    CREATE CONSTRAINT TRIGGER late AFTER INSERT ON guarded INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pg_temp.endless();
    INSERT INTO guarded VALUES (1)"""
ENDLESS_CURSOR = """DECLARE c CURSOR WITH HOLD FOR
    SELECT 1 FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b WHERE (a + b) % 1000003 = -1"""


@pytest.mark.parametrize("work", [ENDLESS_TRIGGER, ENDLESS_CURSOR], ids=["deferred trigger", "held cursor"])
def test_a_cancel_ends_a_commit_and_rolls_it_back(server, admin, work):
    with psycopg.connect(server.url(), autocommit=True) as db:
        db.execute(f"BEGIN; {work}")
        with waiting.cancelling(admin, COMMIT, db.cancel), pytest.raises(psycopg.errors.QueryCanceled):
            db.execute(COMMIT)
        left = "SELECT (SELECT count(*) FROM pg_cursors WHERE name = 'c'), to_regclass('guarded')"
        assert db.execute(left).fetchone() == (0, None)
