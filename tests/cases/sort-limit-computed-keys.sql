CREATE TABLE k AS SELECT g id, jsonb_build_object('s', g * 7919 % 1000, 't', CASE WHEN g % 5 > 0 THEN g % 3 END) m FROM generate_series(1, 20000) g;
SELECT id FROM k ORDER BY m -> 't' DESC NULLS LAST, (m ->> 's')::numeric, id LIMIT 5 OFFSET 3;
SELECT id FROM k ORDER BY (m ->> 't')::int DESC, -id LIMIT 3;
SELECT sum(id) FROM (SELECT id FROM k ORDER BY id % 100, id DESC LIMIT 3) a JOIN k USING (id);
-- Each row draws one number, however many batches the sort reads.
CREATE SEQUENCE calls;
SELECT count(*) FROM (SELECT id FROM k ORDER BY id % 7 + nextval('calls') % 2 LIMIT 10) first_rows;
SELECT currval('calls');
