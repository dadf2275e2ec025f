-- Window functions that collect their frames: every kind of frame, with filters, several types, and more rows than a batch has.
CREATE TABLE t (id int PRIMARY KEY, g int, k int, day date, word text, v vector(2), tags varchar(5)[]);
INSERT INTO t SELECT i, i % 3, i / 4, date '2020-01-01' + i * i, nullif('w' || i, 'w5'), ARRAY[i, 1], ARRAY['a', i::text] FROM generate_series(1, 10) i;
SELECT id, string_agg(word, ' ') OVER (PARTITION BY g ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM t ORDER BY id;
SELECT id, array_agg(word) OVER w, json_agg(word) OVER w, jsonb_object_agg(id, word) OVER w, sum(id) OVER w, ntile(2) OVER w
FROM t WINDOW w AS (PARTITION BY g ORDER BY id) ORDER BY id;
SELECT id, array_agg(k) OVER (ORDER BY k), array_agg(g) OVER (PARTITION BY g), array_agg(1) OVER () FROM t ORDER BY id;
SELECT id, array_agg(id) OVER (w ROWS BETWEEN 2 FOLLOWING AND 3 FOLLOWING), array_agg(id) OVER (w ROWS BETWEEN 3 PRECEDING AND 2 PRECEDING),
  array_agg(id) OVER (w ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING), array_agg(id) OVER (w ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING),
  array_agg(id) OVER (w ROWS BETWEEN 1 PRECEDING AND 2 PRECEDING)
FROM t WINDOW w AS (PARTITION BY g ORDER BY id DESC) ORDER BY id;
SELECT id, array_agg(k) OVER (ORDER BY k GROUPS BETWEEN 1 PRECEDING AND 1 PRECEDING), array_agg(id) OVER (ORDER BY day RANGE '20 days' PRECEDING)
FROM t ORDER BY id;
SELECT id, array_agg(id) OVER (PARTITION BY g ORDER BY id ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE CURRENT ROW),
  array_agg(k) OVER (ORDER BY k GROUPS 1 PRECEDING EXCLUDE TIES) FROM t ORDER BY id;
SELECT id, array_agg(6 / g) FILTER (WHERE g <> 0) OVER (ORDER BY id), string_agg(word, id::text) FILTER (WHERE id > 3) OVER (ORDER BY id ROWS 2 PRECEDING),
  json_agg(g) FILTER (WHERE nullif(id, 4) < 8) OVER (PARTITION BY g), sum(6 / g) FILTER (WHERE g <> 0) OVER (ORDER BY id RANGE 2 PRECEDING)
FROM t ORDER BY id;
SELECT id, array_agg(v) OVER w, array_agg(tags) OVER w, array_agg(day) OVER w, array_agg(id * 1.50) OVER w, array_agg((g, word)) OVER w,
  string_agg(word::bytea, '\x00') OVER w, array_agg(word::char(3)) OVER w, json_agg(tags) OVER w, pg_typeof(array_agg(tags[1]) OVER w)
FROM t WHERE id < 7 WINDOW w AS (ORDER BY id ROWS 1 PRECEDING) ORDER BY id;
SELECT id, range_agg(int4range(id, id + 1)) OVER (PARTITION BY g ORDER BY id ROWS 1 PRECEDING) FROM t ORDER BY id;
SELECT array_agg(id) OVER (ORDER BY id) FROM t WHERE id < 0;
SELECT json_object_agg(word, id) OVER (ORDER BY id ROWS 1 PRECEDING) FROM t;
SELECT id, (SELECT max(a) FROM (SELECT string_agg(word, '') OVER (ORDER BY i.id) a FROM t i WHERE i.id BETWEEN o.id AND o.id + 2) s) FROM t o ORDER BY id;

CREATE TABLE many AS SELECT i AS id, i / 7 AS small, i / 9000 AS large, md5(i::text) AS word FROM generate_series(1, 20000) i;
SELECT md5(string_agg(md5(a || b || c), '' ORDER BY id)) FROM (SELECT id,
  string_agg(word, ' ') OVER (PARTITION BY small ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) a,
  string_agg(md5(word), ' ') OVER (ORDER BY id ROWS 3 PRECEDING) b,
  string_agg(word, ' ') OVER (PARTITION BY small ORDER BY id) c FROM many) s;
SELECT sum(id * a[1]::bigint), sum(cardinality(a)), sum(length(b)), sum(length(c)) FROM (SELECT id,
  array_agg(id) OVER (w ROWS BETWEEN 40 FOLLOWING AND 60 FOLLOWING) a,
  string_agg(word, '') FILTER (WHERE id % 50 = 0) OVER (w ROWS 70 PRECEDING) b,
  string_agg(word, '') OVER (w RANGE 5 PRECEDING) c FROM many WINDOW w AS (PARTITION BY large ORDER BY id)) s;
SELECT sum(length(a)) FROM (SELECT string_agg(CASE WHEN id % 1000 = 0 THEN word END, '') OVER (PARTITION BY large ORDER BY id) a FROM many) s;
SELECT sum(a[cardinality(a)]) FROM (SELECT (array_agg(id) FILTER (WHERE id % 1000 = 1) OVER (ORDER BY id)) a FROM many) s;

-- The first and last values of whole partitions, and conditions over moving frames.
SELECT id, first_value(word) OVER w, last_value(word) OVER w, last_value(tags) OVER w, first_value(v) OVER w, first_value(id * 1.5) OVER w,
  nth_value(word, 2) OVER w, first_value(ROW(id, word)) OVER w, last_value(word::char(4)) OVER w
FROM t WINDOW w AS (PARTITION BY g ORDER BY id ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING) ORDER BY id;
SELECT id, first_value(word) OVER (ORDER BY id), last_value(word) OVER (ORDER BY id DESC), ntile(2) OVER (ORDER BY id),
  last_value(word) OVER (ORDER BY id RANGE BETWEEN 1 PRECEDING AND 1 FOLLOWING EXCLUDE GROUP),
  first_value(word) OVER (ORDER BY id DESC ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING)
FROM t ORDER BY id;
SELECT id, bool_or(word > 'w6') OVER w, bool_and(word > 'w2') OVER w, every(word IS NOT NULL) FILTER (WHERE id <> 7) OVER w,
  bool_or(word = 'w4') OVER (ORDER BY id RANGE BETWEEN 1 FOLLOWING AND 1 FOLLOWING)
FROM t WINDOW w AS (ORDER BY id ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING) ORDER BY id;
SELECT count(*) FILTER (WHERE any_found), count(*) FILTER (WHERE all_found) FROM (
  SELECT bool_or(id % 9000 = 0) OVER w AS any_found, bool_and(id % 9000 > 0) OVER w AS all_found FROM many WINDOW w AS (ORDER BY id ROWS 5000 PRECEDING)) s;

-- Rows that no result has cost nothing.
SELECT sum(length(a)), sum(length(b)), sum(json_array_length(c)) FROM (SELECT string_agg(word, ',') FILTER (WHERE id < 5) OVER (ORDER BY id) a,
  string_agg(nullif(word, word), ',') FILTER (WHERE id > 5) OVER () b, json_agg(id) FILTER (WHERE id % 7000 = 3) OVER (ORDER BY small) c FROM many) s;
PREPARE filtered AS SELECT id, array_agg(word) FILTER (WHERE g > 0) OVER w, array_agg(tags) FILTER (WHERE g > 0) OVER w,
  string_agg(word, '-') FILTER (WHERE g > 0) OVER w, jsonb_object_agg(id, v) FILTER (WHERE g > 0) OVER (ORDER BY id), array_agg(tags[1]) FILTER (WHERE g > 0) OVER w
FROM t WHERE id IN (3, 4, 5, 6) WINDOW w AS (ORDER BY id ROWS 1 PRECEDING) ORDER BY id;
EXECUTE filtered;
EXECUTE filtered;
