"""pgTAP: loads its thousand functions, then checks a schema, queries and errors with them, and runs test functions.

Most assertions must pass, and the others must fail with the right diagnostics. `tests/tools/install` copies pgtap.sql from
Debian's package into this program's environment.
"""

import sys
from pathlib import Path

import psycopg

SCHEMA = """
CREATE SCHEMA shop;
CREATE TYPE shop.state AS ENUM ('open', 'paid');
CREATE DOMAIN shop.amount AS numeric(8, 2) CHECK (VALUE >= 0);
CREATE TABLE shop.customers (id serial PRIMARY KEY, name varchar(40) NOT NULL UNIQUE);
CREATE TABLE shop.orders (
    id int PRIMARY KEY CHECK (id > 0), customer int REFERENCES shop.customers, state shop.state DEFAULT 'open', total shop.amount);
CREATE INDEX by_customer ON shop.orders (customer, id);
CREATE TABLE shop.events (day date) PARTITION BY RANGE (day);
CREATE TABLE shop.recent PARTITION OF shop.events DEFAULT;
CREATE VIEW shop.unpaid AS SELECT id FROM shop.orders WHERE state = 'open';
CREATE FUNCTION shop.twice(int) RETURNS int IMMUTABLE STRICT LANGUAGE sql AS 'SELECT 2 * $1';
CREATE FUNCTION shop.keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER keep BEFORE UPDATE ON shop.orders FOR EACH ROW EXECUTE FUNCTION shop.keep();
CREATE ROLE pgtap_clerk;
GRANT SELECT, INSERT ON shop.orders TO pgtap_clerk;
CREATE POLICY unpaid ON shop.orders FOR SELECT TO pgtap_clerk USING (state = 'open');
INSERT INTO shop.customers (name) VALUES ('Ada'), ('Bob');
INSERT INTO shop.orders VALUES (1, 1, 'open', 5), (2, 2, 'paid', 7.5);
PREPARE ids AS SELECT id FROM shop.orders ORDER BY id;
"""

PASSING = """
is(shop.twice(2), 4)
isnt('a'::text, NULL)
matches('Ada'::text, '^A')
cmp_ok(1, '<', 2)
isa_ok(1.5, 'numeric')
schemas_are(ARRAY['public', 'shop'])
tables_are('shop', ARRAY['customers', 'orders', 'events', 'recent'])
views_are('shop', ARRAY['unpaid'])
sequences_are('shop', ARRAY['customers_id_seq'])
functions_are('shop', ARRAY['twice', 'keep'])
types_are('shop', ARRAY['state', 'amount'])
columns_are('shop', 'orders', ARRAY['id', 'customer', 'state', 'total'])
indexes_are('shop', 'orders', ARRAY['orders_pkey', 'by_customer'])
triggers_are('shop', 'orders', ARRAY['keep'])
partitions_are('shop', 'events', ARRAY['shop.recent'], 'partitions')
has_table('shop', 'orders', 'table')
hasnt_table('absent')
has_column('shop', 'orders', 'total', 'column')
col_type_is('shop', 'customers', 'name', 'character varying(40)', 'type')
col_not_null('shop', 'customers', 'name', 'not null')
col_default_is('shop', 'orders', 'state', 'open', 'default')
col_is_pk('shop', 'orders', 'id', 'primary key')
col_is_unique('shop', 'customers', 'name', 'unique')
col_has_check('shop', 'orders', 'id', 'check')
fk_ok('shop', 'orders', 'customer', 'shop', 'customers', 'id')
has_index('shop', 'orders', 'by_customer', ARRAY['customer', 'id'])
is_indexed('shop', 'orders', ARRAY['customer', 'id'])
index_is_primary('shop', 'orders', 'orders_pkey')
index_is_type('shop', 'orders', 'by_customer', 'btree')
is_partition_of('shop', 'recent', 'shop', 'events')
is_ancestor_of('shop', 'events', 'shop', 'recent', 1, 'ancestor')
enum_has_labels('shop', 'state', ARRAY['open', 'paid'])
domain_type_is('shop', 'amount', 'pg_catalog', 'numeric', 'domain')
has_function('shop', 'twice', ARRAY['integer'])
function_returns('shop', 'twice', ARRAY['integer'], 'integer')
function_lang_is('shop', 'twice', ARRAY['integer'], 'sql')
volatility_is('shop', 'twice', ARRAY['integer'], 'immutable')
is_strict('shop', 'twice', ARRAY['integer'])
trigger_is('shop', 'orders', 'keep', 'shop', 'keep')
has_language('plpgsql')
has_cast('integer', 'bigint')
has_operator('integer', '+', 'integer')
has_role('pgtap_clerk')
isnt_superuser('pgtap_clerk')
table_owner_is('shop', 'orders', current_user, 'owner')
table_privs_are('shop', 'orders', 'pgtap_clerk', ARRAY['SELECT', 'INSERT'])
function_privs_are('shop', 'twice', ARRAY['integer'], 'pgtap_clerk', ARRAY['EXECUTE'])
policies_are('shop', 'orders', ARRAY['unpaid'])
policy_roles_are('shop', 'orders', 'unpaid', ARRAY['pgtap_clerk'])
policy_cmd_is('shop', 'orders', 'unpaid'::name, 'select')
lives_ok('UPDATE shop.orders SET total = total')
throws_ok('INSERT INTO shop.orders VALUES (3, 9)', '23503')
throws_like('SELECT 1 / 0', '%division by zero%')
results_eq('SELECT id FROM shop.unpaid', 'VALUES (1)')
results_eq('ids', ARRAY[1, 2])
results_ne('ids', 'VALUES (2), (1)')
set_eq('ids', ARRAY[2, 1])
set_has('ids', 'VALUES (2)')
bag_eq('SELECT name::text FROM shop.customers', $$VALUES ('Bob'), ('Ada')$$)
is_empty('SELECT * FROM shop.events')
isnt_empty('ids')
row_eq('SELECT * FROM shop.customers WHERE id = 1', ROW(1, 'Ada')::shop.customers)
performs_ok('ids', 600000)
""".strip().splitlines()

# Each failing assertion, with a part of its diagnostics.
FAILING = {
    "is(shop.twice(2), 5)": "have: 4",
    "columns_are('shop', 'customers', ARRAY['id'])": "Extra columns:\n#         name",
    "results_eq('ids', 'VALUES (1), (3)')": "Results differ beginning at row 2",
    "set_eq('ids', 'VALUES (1), (3)')": "Missing records:\n#         (3)",
    "is_empty('SELECT * FROM shop.customers WHERE id = 2')": "(2,Bob)",
    "lives_ok('INSERT INTO shop.orders VALUES (0)')": "CONSTRAINT: orders_id_check",
}

TEST_FUNCTIONS = """
CREATE SCHEMA checks;
CREATE FUNCTION checks.setup() RETURNS SETOF text LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO shop.customers (name) VALUES ('Cy'); END $$;
CREATE FUNCTION checks.test_count() RETURNS SETOF text LANGUAGE plpgsql AS $$
    BEGIN RETURN NEXT is(count(*), 3::bigint, 'three customers') FROM shop.customers; END $$;
CREATE FUNCTION checks.test_name() RETURNS SETOF text LANGUAGE sql AS $$
    SELECT is(max(name), 'Cy', 'the new customer') FROM shop.customers $$;
"""

with psycopg.connect() as connection:

    def output(call: str) -> str:
        print(call, flush=True)
        return "\n".join(line for (line,) in connection.execute(f"SELECT * FROM {call}"))

    connection.execute(Path(sys.prefix, "pgtap.sql").read_text())
    connection.commit()
    connection.execute(SCHEMA)

    with connection.transaction(force_rollback=True):
        planned = len(PASSING) + len(FAILING)
        assert output(f"plan({planned})") == f"1..{planned}"
        for number, call in enumerate(PASSING, 1):
            report = output(call)
            assert report.split()[:2] == ["ok", str(number)], report
        for call, diagnostics in FAILING.items():
            report = output(call)
            assert report.startswith("not ok") and diagnostics in report, report
        assert output("finish()") == f"# Looks like you failed {len(FAILING)} tests of {planned}"

    connection.execute(TEST_FUNCTIONS)
    report = output("runtests('checks'::name)")
    summary = [line for line in report.splitlines() if not line.startswith((" ", "#"))]
    assert summary == ["ok 1 - checks.test_count", "ok 2 - checks.test_name", "1..2"], report
    assert connection.execute("SELECT count(*) FROM shop.customers").fetchone() == (2,), "each test is rolled back"
    connection.rollback()
