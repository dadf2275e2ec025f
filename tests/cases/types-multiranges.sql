-- Multiranges: their forms, operators, aggregates and keys, in memory and in segments.
SELECT '{}'::int4multirange, ' { [1,3], empty , [3,5), (9,) } '::int4multirange, '{[1.0,2.50], (2.5,3)}'::nummultirange;
SELECT '{[1,2)'::int4multirange;
SELECT '{[1,2),}'::int4multirange;
SELECT '{[1,2)} x'::int4multirange;
SELECT '{[2,1)}'::int4multirange;
SELECT int4multirange(), int4multirange(int4range(1, 2)), int4multirange(int4range(5, 6), '[1,3)'), multirange(daterange('2024-01-01', NULL));
SELECT int4multirange(int4range(1, 2), NULL);
SELECT int8range(1, 4)::int8multirange, pg_typeof(int8range(1, 4)::int8multirange), ARRAY['{[1,2),[4,5)}'::int4multirange];
CREATE TABLE sets (id int, m int4multirange UNIQUE);
INSERT INTO sets VALUES (1, '{}'), (2, '{[1,3)}'), (3, '{[1,3),[5,8)}'), (4, '{(,2),[7,)}'), (5, '{[3,5)}'), (6, NULL);
INSERT INTO sets VALUES (7, '{[1,2),[2,3)}');
CREATE INDEX ON sets USING gist (m);
SELECT a.id, b.id, a.m + b.m, a.m - b.m, a.m * b.m, a.m && b.m, a.m @> b.m, a.m <@ b.m, a.m << b.m, a.m >> b.m, a.m &< b.m, a.m &> b.m,
    a.m -|- b.m, a.m < b.m FROM sets a, sets b WHERE a.id < 6 AND b.id < 6 ORDER BY 1, 2;
VACUUM sets;
SELECT id, lower(m), upper(m), isempty(m), lower_inc(m), upper_inf(m), range_merge(m), m @> 5, 1 <@ m, m && int4range(4, 6),
    int4range(0, 9) @> m FROM sets ORDER BY m;
SELECT id FROM sets WHERE m = '{[3,5)}' OR m @> 7 ORDER BY 1;
SELECT id, unnest(m) FROM sets ORDER BY 1, 2;
SELECT r FROM unnest('{[1,2),[4,5)}'::int4multirange) r;
SELECT range_agg(m), range_intersect_agg(m) FILTER (WHERE id IN (2, 3, 4)), range_agg(m) FILTER (WHERE id > 5) FROM sets;
SELECT g % 2, range_agg(int4range(g, g + 1)), range_intersect_agg(int4range(g, g + 9)) FROM generate_series(1, 6) g GROUP BY 1 ORDER BY 1;
SELECT range_agg(int4range(g, g + 1)) OVER (ORDER BY g) FROM (VALUES (1), (2), (5)) v (g);
SELECT range_agg(id) FROM sets;
SELECT count(DISTINCT m) FROM (VALUES ('{[1.0,2)}'::nummultirange), ('{[1,2.00)}')) v (m);
SET timezone = 'Asia/Tokyo';
SELECT '{[2024-01-01,2024-01-02)}'::tstzmultirange, to_jsonb('{[1,2)}'::int4multirange);
CREATE FUNCTION width_of(anyrange) RETURNS anyelement LANGUAGE sql AS 'SELECT upper($1) - lower($1)';
CREATE FUNCTION hull(m anymultirange) RETURNS anyrange LANGUAGE plpgsql AS 'BEGIN RETURN range_merge(m); END';
CREATE FUNCTION undetermined(anyelement) RETURNS anyrange LANGUAGE sql AS 'SELECT NULL';
SELECT width_of(int4range(2, 9)), width_of(numrange(1.5, 2)), hull('{[1,2),[4,5)}'::int4multirange);
