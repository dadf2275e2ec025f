-- rrf gives no rank to a numeric NaN, or to a converted score of zero. The answers are model-labelled, as PostgreSQL has no rrf.
CREATE TABLE notes (id int PRIMARY KEY, body text, free numeric, fixed numeric(4, 1));
INSERT INTO notes VALUES (1, 'rare', 0, 'NaN'), (2, 'word', 'NaN', 0), (3, 'word', 1.5, 1.5), (4, 'word', NULL, NULL);
CREATE INDEX ON notes USING bm25 (body) WITH (text_config = 'simple');
SELECT count(*) FROM (SELECT rrf((body <@> 'rare')::real) AS score FROM notes) n WHERE score < 0;
SELECT count(*) FROM (SELECT rrf((body <@> 'rare')::numeric) AS score FROM notes) n WHERE score < 0;
SELECT count(*) FROM (SELECT rrf(round((body <@> 'rare')::numeric, 2)) AS score FROM notes) n WHERE score < 0;
SELECT id FROM (SELECT id, rrf(free) AS score FROM notes) n WHERE score < 0 ORDER BY id;
SELECT id FROM (SELECT id, rrf(fixed) AS score FROM notes) n WHERE score < 0 ORDER BY id;
