-- The inverse of pg_identify_object_as_address.
DECLARE
    is_column boolean := type LIKE '% column';
    parts int := cardinality(object_names) - is_column::int;
    path text := (SELECT string_agg(quote_ident(part), '.' ORDER BY place)
                  FROM unnest(object_names[1:parts]) WITH ORDINALITY AS n (part, place));
BEGIN
    IF path IS NULL OR array_position(object_names || object_args, NULL) IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the name of an object must not be empty or contain nulls';
    END IF;
    objsubid := 0;
    IF type IN ('table', 'table column', 'view', 'materialized view', 'sequence', 'index') THEN
        classid := 'pg_catalog.pg_class'::regclass;
        objid := path::regclass;
        IF is_column THEN
            objsubid := (SELECT attnum FROM pg_catalog.pg_attribute WHERE attrelid = objid AND attname = object_names[parts + 1]);
            IF objsubid IS NULL THEN
                RAISE undefined_column USING MESSAGE = format('column "%s" of relation "%s" does not exist', object_names[parts + 1], path);
            END IF;
            RETURN;
        END IF;
    ELSIF type IN ('function', 'procedure', 'aggregate') THEN
        classid := 'pg_catalog.pg_proc'::regclass;
        objid := format('%s(%s)', path, array_to_string(object_args, ','))::regprocedure;
    ELSIF type = 'type' THEN
        classid := 'pg_catalog.pg_type'::regclass;
        objid := object_names[1]::regtype;
    ELSIF type = 'schema' THEN
        classid := 'pg_catalog.pg_namespace'::regclass;
        objid := path::regnamespace;
    ELSE
        RAISE feature_not_supported USING MESSAGE = format('the address of an object of type "%s" is not supported', type);
    END IF;
    -- As in PostgreSQL, an aggregate counts as a function too.
    IF (pg_catalog.pg_identify_object_as_address(classid, objid, 0)).type NOT IN (type, replace(type, 'function', 'aggregate')) THEN
        RAISE wrong_object_type USING MESSAGE = format('"%s" is not a %s', object_names[parts], type);
    END IF;
END
