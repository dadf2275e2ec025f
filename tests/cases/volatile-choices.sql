-- CASE, NULLIF and scalar subqueries call a volatile function as often as it is written, and never during planning.
CREATE SEQUENCE s;
CREATE FUNCTION drawn() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN nextval('s'); END $$;
CREATE TABLE pairs (a bigint, b bigint);
INSERT INTO pairs VALUES (1, 1);
SELECT CASE WHEN nextval('s') = 0 THEN NULL ELSE 1 END;
SELECT CASE WHEN drawn() = 0 THEN a WHEN drawn() > 0 THEN b WHEN drawn() > 0 THEN 1 / (a - 1) END FROM pairs;
SELECT a FROM pairs WHERE CASE WHEN drawn() > 0 THEN a = b END;
SELECT nullif(0, nextval('s'));
SELECT currval('s');
SELECT nullif(nextval('s') * interval '1 day', '144 hours');
SELECT nullif(nextval('s') * interval '1 day', NULL);
SELECT nullif(to_jsonb(drawn()), '8.0');
SELECT nullif(to_jsonb(drawn()), '8.0');
SELECT nullif((SELECT nextval('s')), 0);
SELECT nullif((SELECT drawn()::text), '');
SELECT currval('s');
SELECT count(DISTINCT x) FROM (VALUES ((SELECT nextval('s'))), ((SELECT nextval('s')))) v (x);
SELECT a = b FROM (SELECT (SELECT drawn()) AS a, (SELECT drawn()) AS b) p;
UPDATE pairs SET a = (SELECT drawn()), b = (SELECT drawn()) RETURNING a = b;
SELECT currval('s');
-- NULLIF computes its value once even if it compares the value in another form.
SELECT setval('s', 100);
SELECT nullif(drawn(), 0::float8), nullif(drawn()::real, 0), nullif(drawn()::char(5), '103'), nullif(drawn()::varchar(5), '');
SELECT nullif(date '2020-01-01' + drawn()::int, timestamp '2020-01-01'), nullif(ARRAY[drawn() * 1.0], '{106}'), nullif(ARRAY[drawn()], '{0}');
SELECT nullif(drawn() * '-0'::float8, 0), nullif(drawn()::int, 109::bigint);
SELECT nullif((SELECT drawn() + a FROM pairs) - b, 0::real) FROM pairs;
SELECT currval('s');
-- Equal subqueries run separately in conditions and grouped queries, and still match the keys.
SELECT count(*) FROM pairs WHERE (SELECT drawn()) = (SELECT drawn());
SELECT (SELECT drawn()) = (SELECT drawn()) FROM pairs GROUP BY a HAVING (SELECT drawn()) <> (SELECT drawn());
SELECT DISTINCT (SELECT drawn()) = (SELECT drawn()) FROM pairs;
SELECT DISTINCT (SELECT drawn()) > 0, a + (SELECT drawn()) > 0 FROM pairs ORDER BY a + (SELECT drawn()) > 0;
SELECT a + (SELECT drawn()) > 0, a + (SELECT drawn()) > 1 FROM pairs GROUP BY a + (SELECT drawn()) HAVING a + (SELECT drawn()) > 0;
SELECT a + (SELECT nextval('s')) > 0, a + (SELECT nextval('s')) > 1 FROM pairs GROUP BY a + (SELECT nextval('s'));
SELECT (SELECT drawn()) > 0, (SELECT drawn()) FROM pairs GROUP BY (SELECT drawn()) ORDER BY (SELECT drawn()) LIMIT 0;
SELECT DISTINCT (SELECT drawn()) > 0, (SELECT drawn()) FROM pairs ORDER BY (SELECT drawn()) LIMIT 0;
SELECT cardinality(array_agg(DISTINCT a + (SELECT drawn()) ORDER BY a + (SELECT drawn()))) FROM pairs;
