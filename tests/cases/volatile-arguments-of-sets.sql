-- A set-returning function with several columns evaluates a volatile argument once in a select list.
CREATE SEQUENCE calls;
CREATE FUNCTION next_object() RETURNS jsonb LANGUAGE plpgsql AS $$BEGIN RETURN jsonb_build_object('k' || nextval('calls'), currval('calls')); END$$;
SELECT jsonb_each(next_object());
SELECT jsonb_each_text(next_object()), generate_series(1, 2) AS n ORDER BY n;
SELECT currval('calls');
