-- The kind, the qualified name and the argument types of a relation, a column, a routine, a type or a schema.
BEGIN
    object_args := '{}';
    IF classid = 'pg_catalog.pg_class'::regclass THEN
        SELECT CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'S' THEN 'sequence' WHEN 'i' THEN 'index'
                            WHEN 'I' THEN 'index' WHEN 'c' THEN 'composite type' ELSE 'table' END,
               ARRAY[nspname::text, relname::text]
        INTO type, object_names
        FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE c.oid = objid;
        IF objsubid <> 0 THEN
            type := coalesce(type, 'relation') || ' column';
            object_names := (SELECT object_names || attname::text FROM pg_catalog.pg_attribute WHERE attrelid = objid AND attnum = objsubid);
        END IF;
        type := coalesce(type, 'relation');
    ELSIF classid = 'pg_catalog.pg_proc'::regclass THEN
        SELECT CASE prokind WHEN 'a' THEN 'aggregate' WHEN 'p' THEN 'procedure' ELSE 'function' END, ARRAY[nspname::text, proname::text]
        INTO type, object_names
        FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = pronamespace WHERE p.oid = objid;
        object_args := ARRAY(
            SELECT (pg_catalog.pg_identify_object_as_address('pg_catalog.pg_type'::regclass, argument, 0)).object_names[1]
            FROM pg_catalog.pg_proc p, pg_catalog.unnest(proargtypes::oid[]) WITH ORDINALITY AS a (argument, place) WHERE p.oid = objid ORDER BY place);
        type := coalesce(type, 'routine');
    ELSIF classid = 'pg_catalog.pg_type'::regclass THEN
        type := 'type';
        -- The types of the SQL standard have keywords as their names, and no schema.
        SELECT ARRAY[CASE WHEN nspname = 'pg_catalog' AND CASE WHEN typcategory = 'A' THEN typelem ELSE t.oid END
                               IN (16, 20, 21, 23, 700, 701, 1042, 1043, 1083, 1114, 1184, 1186, 1266, 1560, 1562, 1700)
                          THEN '' ELSE quote_ident(nspname) || '.' END
                     || regexp_replace(format_type(t.oid, NULL), '^("([^"]|"")*"|[^."]*)\.', '')]
        INTO object_names
        FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = typnamespace WHERE t.oid = objid;
    ELSIF classid = 'pg_catalog.pg_namespace'::regclass THEN
        type := 'schema';
        object_names := (SELECT ARRAY[nspname::text] FROM pg_catalog.pg_namespace WHERE oid = objid);
    ELSE
        RAISE feature_not_supported USING MESSAGE = pg_catalog.format('the address of an object in %s is not supported', classid::regclass);
    END IF;
    IF object_names IS NULL THEN
        object_args := NULL;
    END IF;
END
