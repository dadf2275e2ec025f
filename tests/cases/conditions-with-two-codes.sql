-- A handler catches both SQLSTATEs of a condition name that has two.
CREATE FUNCTION caught(code text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RAISE USING ERRCODE = code;
EXCEPTION
    WHEN null_value_not_allowed THEN RETURN 'null';
    WHEN modifying_sql_data_not_permitted THEN RETURN 'modifying';
    WHEN prohibited_sql_statement_attempted THEN RETURN 'prohibited';
    WHEN reading_sql_data_not_permitted THEN RETURN 'reading';
    WHEN OTHERS THEN RETURN 'other';
END $$;
SELECT code, caught(code) FROM unnest('{22004,2F002,2F003,2F004,38001,38002,38003,38004,39004}'::text[]) AS code ORDER BY code;
