"""The migrations of LiteLLM's proxy, then a key with a budget and its spending.

The proxy itself needs Prisma's native engines, which Prisma downloads at run time. This program therefore sends each
migration file as one query, and writes the rows in SQL.
"""

from importlib.resources import files

import psycopg

migrations = sorted((files("litellm_proxy_extras") / "migrations").glob("*/migration.sql"))
assert len(migrations) > 200

with psycopg.connect(autocommit=True) as connection:
    for migration in migrations:
        print(migration.parent.name, flush=True)
        connection.execute(migration.read_text())

    connection.execute("""
        INSERT INTO "LiteLLM_BudgetTable" (budget_id, max_budget, created_by, updated_by) VALUES ('small', 5, 'ada', 'ada');
        INSERT INTO "LiteLLM_VerificationToken" (token, models, budget_id) VALUES ('key', '{chat}', 'small');
        INSERT INTO "LiteLLM_SpendLogs" (request_id, call_type, api_key, spend, "startTime", "endTime")
            VALUES ('a', 'completion', 'key', 0.5, now(), now()), ('b', 'embedding', 'key', 0.25, now(), now())""")
    remaining = connection.execute("""
        SELECT models, max(budget.max_budget) - sum(log.spend)
        FROM "LiteLLM_VerificationToken" JOIN "LiteLLM_BudgetTable" budget USING (budget_id)
        JOIN "LiteLLM_SpendLogs" log ON api_key = token GROUP BY token""")
    assert remaining.fetchall() == [(["chat"], 4.25)]

    connection.execute('DELETE FROM "LiteLLM_BudgetTable"')
    assert connection.execute('DELETE FROM "LiteLLM_VerificationToken" RETURNING budget_id').fetchall() == [(None,)]
    connection.execute("DROP SCHEMA public CASCADE")
    assert connection.execute("SELECT relname FROM pg_class WHERE relname LIKE 'LiteLLM%'").fetchall() == []
