-- The body of quiver.measure_recall, whose parameters are declared in built_in_routines.rs. It runs ordinary searches as the caller,
-- so privileges and policies apply, and it measures the plans that the caller's own statements would get.
-- Functions without an exact signature are qualified. Otherwise another role's overload on the search path would run as the caller.
DECLARE
    target record;
    hit record;
    distance_operator text;
    vector_type text;
    efforts integer[];
    search text;
    plan_line text;
    plan text := '';
    -- For each query: the row that it was taken from, the rows of its exact answer, and the distance of the last of these.
    sources text[] := '{}';
    answers text[] := '{}';
    bounds float8[] := '{}';
    answer text[];
    bound float8;
    seen integer;
    correct integer;
    started timestamptz;
    finished timestamptz;
BEGIN
    IF "index" IS NULL OR k IS NULL OR samples IS NULL OR pg_catalog.array_position(ef_search || probes, NULL) IS NOT NULL
        OR pg_catalog.array_position(queries, NULL) IS NOT NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'index, k, samples and the elements of arrays must not be null';
    ELSIF k NOT BETWEEN 1 AND 10000 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'k must be between 1 and 10000';
    ELSIF coalesce(pg_catalog.cardinality(queries), samples) NOT BETWEEN 1 AND least(10000, 1000000 / k) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = pg_catalog.format('the number of queries must be between 1 and %s', least(10000, 1000000 / k));
    END IF;

    SELECT i.indrelid::regclass::text AS relation, c.relname::text AS name, a.amname::text AS method, o.opcname::text AS class,
           pg_get_indexdef(i.indexrelid, 1, true) AS vector,
           coalesce(pg_catalog.pg_get_expr(i.indpred, i.indrelid), 'true') AS predicate
    INTO target
    FROM pg_catalog.pg_index i
    JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid
    JOIN pg_catalog.pg_am a ON a.oid = c.relam
    JOIN pg_catalog.pg_opclass o ON o.oid = i.indclass[0]
    WHERE i.indexrelid = "index"::oid AND a.amname IN ('hnsw', 'ivfflat');
    IF NOT FOUND THEN
        RAISE wrong_object_type USING MESSAGE = pg_catalog.format('"%s" is not a vector index', "index");
    ELSIF target.method = 'hnsw' AND probes IS NULL THEN
        setting := 'hnsw.ef_search';
        efforts := coalesce(ef_search, '{10,20,40,80,160,320}');
    ELSIF target.method = 'ivfflat' AND ef_search IS NULL THEN
        setting := 'ivfflat.probes';
        efforts := coalesce(probes, '{1,2,4,8,16,32}');
    ELSE
        RAISE invalid_parameter_value USING MESSAGE = 'ef_search applies only to hnsw indexes, and probes only to ivfflat indexes';
    END IF;
    -- A value that is out of range fails here, before the exact searches.
    FOREACH value IN ARRAY efforts LOOP
        PERFORM set_config(setting, value::text, true);
    END LOOP;

    distance_operator := CASE split_part(target.class, '_', 2)
        WHEN 'l2' THEN '<->' WHEN 'cosine' THEN '<=>' WHEN 'ip' THEN '<#>' WHEN 'l1' THEN '<+>'
        WHEN 'hamming' THEN '<~>' WHEN 'jaccard' THEN '<%>' WHEN 'maxsim' THEN '@#' END;
    EXECUTE pg_catalog.format('SELECT pg_catalog.pg_typeof((SELECT %s FROM %s LIMIT 0))::text', target.vector, target.relation) INTO vector_type;
    -- A sampled row would find itself and flatter the result, so its search asks for one more row and skips it.
    search := pg_catalog.format(
        E'SELECT tableoid, ctid, (%s) %s $1::%s AS distance FROM %s WHERE (%s) AND (%s\n) ORDER BY 3 LIMIT %s',
        target.vector, distance_operator, CASE vector_type WHEN 'bit' THEN 'varbit' ELSE vector_type END,
        target.relation, target.predicate, coalesce(filter, 'true'), k + (queries IS NULL)::integer);
    IF queries IS NULL THEN
        EXECUTE pg_catalog.format(
            'SELECT pg_catalog.array_agg(vector::text), pg_catalog.array_agg(pg_catalog.concat(part, place)) FROM (
                SELECT %1$s, tableoid, ctid FROM %2$s WHERE (%3$s) AND (%1$s) IS NOT NULL ORDER BY random() LIMIT %4$s
            ) AS sample (vector, part, place)',
            target.vector, target.relation, target.predicate, samples) INTO queries, sources;
        IF queries IS NULL THEN
            RETURN;
        END IF;
    END IF;

    -- Without VERBOSE, a line with long names is cut short.
    FOR plan_line IN EXECUTE 'EXPLAIN VERBOSE ' || search USING queries[1] LOOP
        plan := plan || plan_line;
    END LOOP;

    -- The first search opens the index and the second builds the generic plan, so they are not timed.
    EXECUTE search USING queries[1];
    EXECUTE search USING queries[1];

    PERFORM set_config('enable_indexscan', 'off', true);
    exact_ms := 0;
    searches := 0;
    FOR i IN 1..pg_catalog.cardinality(queries) LOOP
        answer := '{}';
        bound := NULL;
        finished := NULL;
        started := clock_timestamp();
        FOR hit IN EXECUTE search USING queries[i] LOOP
            -- The search has ended when its first row arrives.
            finished := coalesce(finished, clock_timestamp());
            CONTINUE WHEN pg_catalog.concat(hit.tableoid, hit.ctid) = sources[i];
            EXIT WHEN hit.distance IS NULL OR pg_catalog.cardinality(answer) = k;
            answer := answer || pg_catalog.concat(hit.tableoid, hit.ctid);
            bound := hit.distance;
        END LOOP;
        answers := answers || answer::text;
        bounds := bounds || bound;
        CONTINUE WHEN bound IS NULL;
        searches := searches + 1;
        exact_ms := exact_ms + 1000 * date_part('epoch', finished - started);
    END LOOP;
    IF searches = 0 THEN
        RETURN;
    ELSIF strpos(plan, pg_catalog.format('index=%s,', target.name)) = 0 THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = pg_catalog.format('this search does not use index "%s"', target.name),
            DETAIL = pg_catalog.format('The search is: %s', search), HINT = 'EXPLAIN shows which index it uses.';
    END IF;
    exact_ms := exact_ms / searches;

    PERFORM set_config('enable_indexscan', 'on', true);
    FOREACH value IN ARRAY efforts LOOP
        PERFORM set_config(setting, value::text, true);
        recall := 0;
        min_recall := 1;
        mean_ms := 0;
        FOR i IN 1..pg_catalog.cardinality(queries) LOOP
            bound := bounds[i];
            CONTINUE WHEN bound IS NULL;
            answer := answers[i]::text[];
            seen := 0;
            correct := 0;
            finished := NULL;
            started := clock_timestamp();
            FOR hit IN EXECUTE search USING queries[i] LOOP
                finished := coalesce(finished, clock_timestamp());
                CONTINUE WHEN pg_catalog.concat(hit.tableoid, hit.ctid) = sources[i];
                EXIT WHEN seen = pg_catalog.cardinality(answer);
                seen := seen + 1;
                -- A row that ties with the last exact row is as good as that row.
                IF hit.distance <= bound OR pg_catalog.concat(hit.tableoid, hit.ctid) = ANY (answer) THEN
                    correct := correct + 1;
                END IF;
            END LOOP;
            recall := recall + correct::float8 / pg_catalog.cardinality(answer);
            min_recall := least(min_recall, correct::float8 / pg_catalog.cardinality(answer));
            mean_ms := mean_ms + 1000 * date_part('epoch', finished - started) / searches;
        END LOOP;
        recall := recall / searches;
        RETURN NEXT;
    END LOOP;
END
