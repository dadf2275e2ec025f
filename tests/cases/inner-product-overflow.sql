-- An inner product whose terms overflow in both directions is NaN, which is greater than every number.
CREATE TABLE t (id int, v sparsevec(2));
INSERT INTO t VALUES (1, '{1:3e38,2:-3e38}/2'), (2, '{1:1}/2'), (3, '{2:-1}/2');
SELECT id, inner_product(v, '{1:2,2:2}/2'::sparsevec) AS product FROM t ORDER BY product;
SELECT id FROM t WHERE inner_product(v, '{1:2,2:2}/2'::sparsevec) > 0 ORDER BY id;
