"""Draws schedules in which two to four sessions read, lock and change the same few rows."""

import random

from harness.schedules import Step

SESSIONS_MAX = 4
TABLES = """
DROP TABLE IF EXISTS entry, account CASCADE;
CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL, state int NOT NULL);
CREATE TABLE entry (id int PRIMARY KEY, account int REFERENCES account ON DELETE CASCADE, amount int);
CREATE VIEW open_account AS SELECT id, balance, state FROM account WHERE state < 2;
"""
ROWS = """
TRUNCATE entry, account;
INSERT INTO account VALUES (1, 10, 0), (2, 20, 0), (3, 30, 1);
INSERT INTO entry VALUES (1, 1, 5), (2, 3, 7);
"""
FINAL = "SELECT 'account', * FROM account UNION ALL SELECT 'entry', * FROM entry"
# Marks statements that lock several rows in an order which depends on the plan and on where the rows are stored.
UNORDERED = "/* unordered */"

STATEMENTS = [
    "SELECT * FROM account",
    "UPDATE account SET balance = balance + {n} WHERE id = {k} RETURNING *",
    "UPDATE account SET balance = balance * 2 WHERE id = {k} AND state = {s} RETURNING *",
    "UPDATE account SET state = {s} WHERE id = {k} AND balance < 25 RETURNING *",
    "UPDATE account SET id = {j} WHERE id = {k} RETURNING *",
    "UPDATE open_account SET balance = balance - {n} WHERE id = {k} RETURNING *",
    "UPDATE account SET balance = balance + 100 WHERE state = {s} RETURNING * " + UNORDERED,
    "UPDATE account a SET balance = a.balance + e.amount FROM entry e WHERE e.account = a.id AND e.id = {k} RETURNING a.*",
    "UPDATE account SET balance = balance + (SELECT count(*) FROM entry WHERE account = account.id) WHERE id = {k}",
    "UPDATE account SET state = 2 WHERE id = (SELECT id FROM account WHERE state = 0 ORDER BY id LIMIT 1 {lock}) RETURNING *",
    """WITH next AS (SELECT id FROM open_account ORDER BY id DESC LIMIT 1 {lock})
    UPDATE account SET state = state + 1 FROM next WHERE next.id = account.id RETURNING account.*""",
    "DELETE FROM account WHERE id = {k} AND state <> {s} RETURNING *",
    "INSERT INTO account VALUES ({k}, {n}, 0)",
    "INSERT INTO account VALUES ({k}, {n}, 0) ON CONFLICT DO NOTHING",
    "INSERT INTO account VALUES ({k}, {n}, 0) ON CONFLICT (id) DO UPDATE SET balance = account.balance + {n} RETURNING *",
    """MERGE INTO account a USING (VALUES ({k})) v (id) ON a.id = v.id WHEN MATCHED AND a.state = 2 THEN DELETE
    WHEN MATCHED THEN UPDATE SET state = a.state + 1 WHEN NOT MATCHED THEN INSERT VALUES (v.id, {n}, 0)""",
    "SELECT * FROM account WHERE id = {k} {lock}",
    "SELECT * FROM open_account WHERE id = {k} {lock}",
    "SELECT * FROM account WHERE state = {s} ORDER BY id {lock}",
    "SELECT * FROM (SELECT * FROM account WHERE state < 2 ORDER BY id {lock}) locked LIMIT 1",
    "SELECT a.*, e.amount FROM entry e JOIN account a ON a.id = e.account WHERE e.id = {k} {lock}",
    "SELECT a.*, e.id FROM account a LEFT JOIN entry e ON a.id = e.account WHERE a.id = {k} FOR UPDATE OF a",
    "SELECT * FROM (VALUES ({k})) v (id), LATERAL (SELECT balance FROM account a WHERE a.id >= v.id ORDER BY a.id LIMIT 1 {lock}) l",
    "INSERT INTO entry VALUES ({j}, {k}, {n})",
    "INSERT INTO entry SELECT {j}, id, balance FROM account WHERE id = {k} {lock}",
    "UPDATE entry SET account = {k} WHERE id = {j}",
    "UPDATE entry SET amount = amount + {n} WHERE id = {k} RETURNING *",
    "DELETE FROM entry WHERE id = {k} RETURNING *",
]
ROW_MODES = ["UPDATE", "UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE"]
# ACCESS EXCLUSIVE is missing, because it blocks readers only in PostgreSQL.
TABLE_MODES = ["ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE", "SHARE", "SHARE ROW EXCLUSIVE", "EXCLUSIVE"]


def statement(draw: random.Random) -> str:
    lock = f"FOR {draw.choice(ROW_MODES)}{draw.choice(['', '', '', ' SKIP LOCKED', ' NOWAIT'])}"
    key, other = draw.choice([1, 1, 1, 2, 2, 3, 4]), draw.randint(1, 5)
    return draw.choice(STATEMENTS).format(k=key, j=other, n=draw.randint(1, 9), s=draw.randint(0, 2), lock=lock)


def transaction(draw: random.Random) -> list[str]:
    statements = [statement(draw) for _ in range(draw.randint(1, 4))]
    if draw.random() < 0.15:
        return statements[:1]
    if draw.random() < 0.2:
        start = draw.randrange(len(statements))
        statements.insert(draw.randint(start + 1, len(statements)), "ROLLBACK TO here")
        statements.insert(start, "SAVEPOINT here")
    if draw.random() < 0.05:
        statements.insert(0, f"LOCK TABLE account IN {draw.choice(TABLE_MODES)} MODE")
    begin = draw.choice(["BEGIN", "BEGIN", "BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ"])
    return [begin, *statements, draw.choice(["COMMIT", "COMMIT", "COMMIT", "ROLLBACK"])]


def schedule(seed: str) -> list[Step]:
    """The transactions of the sessions, interleaved at random."""
    draw = random.Random(seed)
    programs = [transaction(draw) for _ in range(draw.randint(2, SESSIONS_MAX))]
    turns = [session for session, program in enumerate(programs) for _ in program]
    draw.shuffle(turns)
    return [Step(session, programs[session].pop(0)) for session in turns]
