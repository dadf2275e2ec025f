-- The inverse of pg_identify_object_as_address.
DECLARE
    is_column boolean := type LIKE '% column';
    parts int := pg_catalog.cardinality(object_names) - is_column::int;
    path text := (SELECT string_agg(quote_ident(part), '.' ORDER BY place)
                  FROM pg_catalog.unnest(object_names[1:parts]) WITH ORDINALITY AS n (part, place));
    -- For a kind of object that has no schema, the catalog and the column with its name.
    source text[] := CASE type
        WHEN 'access method' THEN '{pg_am,amname}' WHEN 'database' THEN '{pg_database,datname}'
        WHEN 'event trigger' THEN '{pg_event_trigger,evtname}' WHEN 'extension' THEN '{pg_extension,extname}'
        WHEN 'foreign-data wrapper' THEN '{pg_foreign_data_wrapper,fdwname}' WHEN 'language' THEN '{pg_language,lanname}'
        WHEN 'publication' THEN '{pg_publication,pubname}' WHEN 'role' THEN '{pg_roles,rolname}'
        WHEN 'schema' THEN '{pg_namespace,nspname}' WHEN 'server' THEN '{pg_foreign_server,srvname}'
        WHEN 'tablespace' THEN '{pg_tablespace,spcname}' END::text[];
BEGIN
    IF path IS NULL OR pg_catalog.array_position(object_names || object_args, NULL) IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the name of an object must not be empty or contain nulls';
    END IF;
    objsubid := 0;
    IF type IN ('table', 'table column', 'view', 'materialized view', 'sequence', 'index') THEN
        classid := 'pg_catalog.pg_class'::regclass;
        objid := path::regclass;
        IF is_column THEN
            objsubid := (SELECT attnum FROM pg_catalog.pg_attribute WHERE attrelid = objid AND attname = object_names[parts + 1]);
            IF objsubid IS NULL THEN
                RAISE undefined_column USING MESSAGE = pg_catalog.format('column "%s" of relation "%s" does not exist', object_names[parts + 1], path);
            END IF;
            RETURN;
        END IF;
    ELSIF type IN ('function', 'procedure', 'aggregate') THEN
        classid := 'pg_catalog.pg_proc'::regclass;
        objid := pg_catalog.format('%s(%s)', path, pg_catalog.array_to_string(object_args, ','))::regprocedure;
    ELSIF type = 'type' THEN
        classid := 'pg_catalog.pg_type'::regclass;
        objid := object_names[1]::regtype;
    ELSIF source IS NOT NULL THEN
        IF parts <> 1 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'name list length must be exactly 1';
        END IF;
        classid := ('pg_catalog.' || replace(source[1], 'pg_roles', 'pg_authid'))::regclass;
        EXECUTE pg_catalog.format('SELECT oid FROM pg_catalog.%I WHERE %I = $1', source[1], source[2]) INTO objid USING object_names[1];
        IF objid IS NULL THEN
            RAISE USING MESSAGE = pg_catalog.format('%s "%s" does not exist', type, object_names[1]),
                ERRCODE = CASE type WHEN 'database' THEN '3D000' WHEN 'schema' THEN '3F000' ELSE '42704' END;
        END IF;
        RETURN;
    ELSE
        RAISE feature_not_supported USING MESSAGE = pg_catalog.format('the address of an object of type "%s" is not supported', type);
    END IF;
    -- As in PostgreSQL, an aggregate counts as a function too.
    IF (pg_catalog.pg_identify_object_as_address(classid, objid, 0)).type NOT IN (type, replace(type, 'function', 'aggregate')) THEN
        RAISE wrong_object_type USING MESSAGE = pg_catalog.format('"%s" is not a %s', object_names[parts], type);
    END IF;
END
