-- Joins and filters that an index over ranges or networks serves, with rows in a segment and in memory.
CREATE TABLE spans (id int, room int, r int4range, n numrange, net cidr, host inet, j jsonb);
INSERT INTO spans SELECT g, g % 3, CASE WHEN g % 997 = 0 THEN int4range(g * 10, NULL) WHEN g % 991 = 0 THEN int4range(NULL, g)
    WHEN g % 101 = 0 THEN 'empty' WHEN g % 103 > 0 THEN int4range(g * 10, g * 10 + 5 + g % 4 * 5) END, numrange(g / 2.0, g / 2.0 + 0.5, '(]'),
    set_masklen('1.0.0.0'::inet + g * 256, 24 - g % 3)::cidr, set_masklen('1.0.0.0'::inet + g * 255, 32 - g % 9), jsonb_build_object('k', g)
    FROM generate_series(1, 5000) g;
CREATE INDEX ON spans USING gist (r);
CREATE INDEX ON spans USING gist (n);
CREATE INDEX ON spans USING gist (net inet_ops);
CREATE INDEX ON spans USING gist (host inet_ops);
CREATE INDEX ON spans USING gin (j);
VACUUM spans;
DELETE FROM spans WHERE id % 7 = 0;
INSERT INTO spans (id, room, r, net) SELECT g, 0, int4range(g * 7, g * 7 + 20), '1.2.0.0/16' FROM generate_series(5001, 5300) g;
CREATE TABLE probes AS SELECT g AS id, nullif(g, 9) * 1235 AS x FROM generate_series(0, 40) g;
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.r @> p.x;
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON p.x <@ s.r AND s.room = p.id % 3;
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.r && int4range(p.x, p.x + p.id);
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.r @> int4range(p.x, p.x + p.id % 4);
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.r -|- int4range(p.x, p.x + 10);
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.r <@ int4range(p.x, p.x + 30);
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.n @> p.x / 20.0;
SELECT count(*), count(s.id) FROM probes p LEFT JOIN spans s ON s.n && numrange(p.x / 10.0, p.x / 10.0, '[]');
SELECT count(*) FROM probes p WHERE NOT EXISTS (SELECT FROM spans s WHERE s.r @> p.x AND NOT upper_inf(s.r));
SELECT count(*) FROM spans a JOIN spans b ON a.r && b.r AND a.id < b.id WHERE a.id BETWEEN 2000 AND 2050;
SELECT p.id, (SELECT s.id FROM spans s WHERE s.r @> p.x ORDER BY s.id DESC LIMIT 1) FROM probes p WHERE p.id BETWEEN 8 AND 10 ORDER BY 1;
SELECT id FROM spans WHERE r @> 40004 ORDER BY id;
SELECT id FROM spans WHERE r -|- int4range(40005, 40010) ORDER BY id;
SELECT id FROM spans WHERE r && int4range(45000, 45001) OR r @> 30 ORDER BY id;
SELECT count(*) FROM spans WHERE r && int4range(45000, NULL);
SELECT id FROM spans WHERE n @> 2000.50 ORDER BY id;
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.net >>= '1.0.0.0'::inet + p.x * 20;
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON set_masklen('1.0.0.0'::inet + p.x * 20, 22) >> s.net;
SELECT count(*), sum(s.id) FROM probes p JOIN spans s ON s.host && set_masklen('1.0.0.0'::inet + p.x * 20, 26);
SELECT count(*), sum(id) FROM spans WHERE j @> ANY (ARRAY(SELECT jsonb_build_object('k', x) FROM probes));
SELECT count(*) FROM spans WHERE j @> ANY (ARRAY(SELECT '{"k": 1}'::jsonb UNION ALL SELECT '{}'));
SELECT count(*) FROM spans WHERE j @> ANY (ARRAY(SELECT '{}'::jsonb WHERE false));
