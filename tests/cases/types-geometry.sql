-- The geometric types: their forms, casts, measures and operators.
SET extra_float_digits = -3;
SELECT point '(1.5, -2)', '3,4'::point, '[(0,0),(1,1)]'::lseg, '0,0,1,1'::line, '{1,-1,0}'::line, '(2,0),(0,2)'::box, '[0,0,1,1]'::path,
    '(0,0),(1,1),(2,0)'::path, '((0,0),(1,1),(2,0))'::polygon, '((1,2),3)'::circle, '1,2,3'::circle;
SELECT '(1,2'::point;
SELECT '(1,2),(3,4),(5,6)'::box;
SELECT '{0,0,1}'::line;
SELECT '<(1,2),-1>'::circle;
SELECT '(1,1e500)'::point;
SELECT '{(1,1),(0,0);(3,3),(2,2)}'::box[], ARRAY[point(1, 2), point(3, 4)], to_json(point(1, 2));
CREATE TABLE figures (id int, p point, s lseg, l line, b box, t path, g polygon, c circle);
CREATE INDEX ON figures USING gist (p);
CREATE INDEX ON figures USING spgist (b);
CREATE INDEX ON figures (p);
INSERT INTO figures VALUES
    (1, '(1,1)', '(0,0),(2,2)', '{1,-1,0}', '(0,0),(2,2)', '[(0,0),(2,0),(2,2)]', '(0,0),(4,0),(4,4),(2,1),(0,4)', '<(0,0),2>'),
    (2, '(3,0.5)', '(0,2),(3,0)', '{0,1,-1}', '(1,1),(3,4)', '((1,-1),(3,1),(5,-1))', '(1,0.25),(3,0.25),(2,0.75)', '<(1,0),1>'),
    (3, '(-2,7)', '(5,5),(5,9)', '{1,0,-6}', '(5,5),(6,6)', '[(9,9),(8,7)]', '(0.5,2),(3.5,2),(2,0.5)', '<(9,9),0.5>');
SELECT id, p[0], p[1], b[0], area(b), area(c), area(t), center(b), @@ s, @@ g, @-@ s, length(t), # g, width(b), height(b), diameter(c),
    isclosed(t), popen(t), ?- l, ?| s FROM figures ORDER BY id;
SELECT id, p::box, box(c), box(g), circle(b), circle(g), polygon(b), path(g), lseg(b), polygon(4, c) IS NULL FROM figures ORDER BY id;
SELECT polygon(t) FROM figures;
VACUUM figures;
SELECT a.p + b.p, a.p * b.p, a.p / b.p, a.b - b.p, a.c * b.p, a.t + b.t, a.s # b.s, a.l # b.l, a.b # b.b, bound_box(a.b, b.b),
    a.p ## b.s, a.p ## b.l, a.p ## b.b FROM figures a, figures b ORDER BY a.id, b.id;
SELECT a.p <-> b.p, a.p <-> b.s, a.p <-> b.l, a.p <-> b.b, a.p <-> b.t, a.p <-> b.g, a.p <-> b.c, a.s <-> b.s, a.s <-> b.b, a.b <-> b.b,
    a.t <-> b.t, a.g <-> b.g, a.c <-> b.c, a.c <-> b.g, a.l <-> b.l FROM figures a, figures b ORDER BY a.id, b.id;
SELECT a.p <@ b.b, a.p <@ b.g, a.p <@ b.c, a.p <@ b.s, a.p <@ b.l, a.p <@ b.t, a.g @> b.g, a.c @> b.c, a.b @> b.b, a.g && b.g, a.b && b.b,
    a.c && b.c, a.s ?# b.s, a.s ?# b.b, a.t ?# b.t, a.l ?-| b.l, a.s ?|| b.s, a.p ~= b.p, a.b < b.b, a.c = b.c, a.b << b.b, a.g &< b.g,
    a.c |>> b.c, a.p <<| b.p FROM figures a, figures b ORDER BY a.id, b.id;
SELECT id FROM figures ORDER BY p <-> point(3, 1) LIMIT 2;
SELECT id FROM figures WHERE b = '(10,10),(11,11)';
SELECT id FROM figures WHERE p <@ box '(0,0),(3,3)' ORDER BY 1;
SELECT p FROM figures ORDER BY p;
SELECT DISTINCT b FROM figures;
SELECT p = p FROM figures;
SELECT p / point(0, 0) FROM figures;
SELECT 1 / 3::float8, (1 / 3.0)::real, 1e20 / 3::float8, (2 / 3::float8)::text;
SELECT '(0,0)(0,100)'::box, '[(0,0) (1,1)]'::lseg, box('4,4,2,2'), point('1,2'), circle('<(1,2),3>');
SELECT '(0,0)(1,1)'::path;
