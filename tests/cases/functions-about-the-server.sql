-- Functions whose answers depend on the transaction, the server or the catalog.
CREATE TABLE t (id int, xact bigint DEFAULT txid_current());
BEGIN;
SELECT txid_current() AS first \gset
INSERT INTO t (id) VALUES (1);
SAVEPOINT s;
INSERT INTO t VALUES (2, txid_current());
SELECT count(*) FROM t WHERE xact = :first AND xact = txid_current();
COMMIT;
PREPARE put AS INSERT INTO t (id) VALUES (3);
PREPARE put_own AS INSERT INTO t VALUES (4, txid_current());
PREPARE newer AS SELECT count(*) FROM t WHERE xact < txid_current();
EXECUTE put; EXECUTE newer; EXECUTE put; EXECUTE newer; EXECUTE put_own; EXECUTE put_own; EXECUTE newer;
SELECT count(DISTINCT xact), min(xact) = :first FROM t;
SELECT pg_postmaster_start_time() < backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid();
COMMENT ON DATABASE case_functions_about_the_server IS 'about';
SELECT shobj_description(oid, 'pg_database') FROM pg_database WHERE datname = current_database();
CREATE VIEW v AS SELECT id FROM t;
SELECT pg_get_ruledef(oid) FROM pg_rewrite WHERE ev_class = 'v'::regclass;
SELECT pg_relation_filenode('v'), pg_relation_filenode('pg_views'), pg_relation_filenode('t') > 0;
SELECT pg_collation_for('a'::name), pg_collation_for(NULL::text), pg_collation_for(ARRAY['a']);
SELECT pg_collation_for(1);
SELECT amname, p FROM pg_am, unnest(ARRAY['can_order', 'CAN_MULTI_COL', 'can_exclude']) p WHERE pg_indexam_has_property(oid, p) ORDER BY 1, 2;
SELECT pg_get_function_arg_default(oid, 4), pg_get_function_arg_default(oid, 1) FROM pg_proc WHERE proname = 'jsonb_set';
SELECT pg_get_function_sqlbody(879);
