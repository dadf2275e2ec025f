-- A cursor variable may have its type from another variable, or with a schema.
CREATE FUNCTION fetched() RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    first_cursor pg_catalog.refcursor;
    second_cursor first_cursor%TYPE;
    a int;
    b int;
BEGIN
    OPEN first_cursor FOR SELECT 1;
    OPEN second_cursor FOR SELECT 2;
    FETCH first_cursor INTO a;
    FETCH second_cursor INTO b;
    RETURN a + b;
END $$;
SELECT fetched();
