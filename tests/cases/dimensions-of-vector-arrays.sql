-- A vector is one item of an array, and adds no dimension to it.
CREATE TABLE t (id int, v vector[], h halfvec[]);
INSERT INTO t VALUES (1, ARRAY['[1,2,3]', '[4,5,6]']::vector[], ARRAY['[1,2]']::halfvec[]), (2, NULL, NULL);
SELECT cardinality(v), array_ndims(v), array_dims(v), array_length(v, 2), cardinality(h) FROM t ORDER BY id;
SELECT cardinality(ARRAY['[1,2,3]', '[4]']::vector[]), cardinality(ARRAY[ARRAY[1, 2, 3], ARRAY[4, 5, 6]]);
