-- A subquery whose LIMIT or OFFSET comes from the outer row, with more different counts than it keeps plans for.
CREATE TABLE jobs (id int PRIMARY KEY, queue int, v vector(2));
INSERT INTO jobs SELECT i, i % 50, ARRAY[i, i] FROM generate_series(1, 5000) i;
CREATE INDEX ON jobs (queue, id);
CREATE TABLE queues AS SELECT i AS id, nullif(i % 4, 3) AS quota, i % 2 AS running FROM generate_series(0, 49) i;
SELECT count(*), sum(q.id * j.id) FROM queues q, LATERAL (SELECT id FROM jobs WHERE queue = q.id ORDER BY id LIMIT q.quota) j;
SELECT count(*), sum(q.id * j.id) FROM queues q LEFT JOIN LATERAL (
  SELECT id FROM jobs WHERE queue = q.id ORDER BY id DESC OFFSET q.running LIMIT greatest(q.quota - q.running, 0) FOR UPDATE SKIP LOCKED) j ON true;
SELECT sum(o.id * (SELECT id FROM jobs WHERE queue = o.queue ORDER BY id OFFSET o.id % 70 LIMIT 1)) FROM jobs o WHERE id < 300;
SELECT sum((SELECT sum(id) FROM (SELECT id FROM jobs ORDER BY v <-> ARRAY[q.id + 0.1, q.id]::vector LIMIT q.running + 1) s)) FROM queues q;
SELECT sum((SELECT sum(x.id) FROM queues p, LATERAL (SELECT id FROM jobs WHERE queue = p.id ORDER BY id LIMIT q.running + p.running) x
  WHERE p.id < q.id)) FROM queues q WHERE id < 9;
SELECT count(*) FROM queues q WHERE EXISTS (SELECT FROM jobs WHERE queue = q.id OFFSET 99 + q.running);
SELECT count(*) FROM queues q, LATERAL (SELECT id FROM jobs WHERE queue = q.id LIMIT 20 - q.id) j;
SELECT count(*) FROM queues q, LATERAL (SELECT id FROM jobs WHERE queue = q.id OFFSET 20 - q.id) j;
SELECT count(*) FROM queues q, LATERAL (SELECT id FROM jobs WHERE queue = q.id LIMIT 20 / (20 - q.id)) j WHERE q.id <= 20;
PREPARE claim (int) AS
  SELECT count(*), sum(j.id) FROM queues q, LATERAL (SELECT id FROM jobs WHERE queue = q.id ORDER BY id LIMIT q.running + $1) j;
EXECUTE claim(1);
EXECUTE claim(2);
EXECUTE claim(0);
EXECUTE claim(NULL);
EXECUTE claim(1);

-- EXISTS and IN need one row of a union.
SELECT count(*), sum(id) FROM queues q WHERE EXISTS (
  SELECT 1 FROM jobs WHERE queue = q.id AND id < 20 UNION SELECT 1 FROM jobs WHERE id = q.id * 120);
SELECT count(*), sum(id) FROM queues q WHERE 10 IN (SELECT id FROM jobs WHERE queue = q.id UNION SELECT queue FROM jobs WHERE id = q.id * 5);
SELECT sum((SELECT count(*) FROM (SELECT id % 3 FROM jobs WHERE queue = q.id UNION SELECT id FROM jobs WHERE id = q.id OFFSET 1 LIMIT 3) s))
FROM queues q;
