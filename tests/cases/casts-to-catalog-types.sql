-- Introspection queries cast catalog columns to their own types, and take a typed NULL for a column that the version lacks.
CREATE TABLE t (a int DEFAULT 1);
GRANT SELECT ON t TO PUBLIC;
SELECT NULL::aclitem[] IS NULL, NULL::pg_catalog."pg_node_tree" IS NULL, NULL::aclitem IS NULL;
SELECT c.* FROM (SELECT NULL::pg_catalog."aclitem"[] AS relacl, NULL::pg_catalog."aclitem"[] AS relfuture) fallback
CROSS JOIN LATERAL (
    SELECT cardinality(relacl::pg_catalog."aclitem"[]), relfuture::aclitem[] IS NULL FROM pg_class WHERE oid = 't'::regclass
) c;
SELECT pg_get_expr(d.adbin::pg_node_tree, adrelid) FROM pg_attrdef d WHERE adrelid = 't'::regclass;
SELECT attmissingval::anyarray IS NULL FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum = 1;
CREATE VIEW grants AS SELECT count(*) FROM pg_class, aclexplode(relacl::aclitem[]) WHERE relname = 't' AND grantee = 0;
TABLE grants;
SELECT NULL::public.aclitem;
SELECT missing::aclitem[] FROM t;
