-- An application with one object of each kind that a dump has to carry. Both PostgreSQL and Quiver run this file.
CREATE EXTENSION IF NOT EXISTS vector;
CREATE SCHEMA app;
CREATE TYPE app.mood AS ENUM ('sad', 'it''s ok');
CREATE DOMAIN app.positive AS int NOT NULL DEFAULT 1 CHECK (VALUE > 0);
CREATE SEQUENCE app.tickets START 5 INCREMENT 3 MAXVALUE 1000 CYCLE;
CREATE TEXT SEARCH CONFIGURATION app.words (COPY = english);
ALTER TEXT SEARCH CONFIGURATION app.words ALTER MAPPING FOR asciiword WITH german_stem;
CREATE TYPE kind AS ENUM ('text', 'image');
CREATE TABLE authors (id serial PRIMARY KEY, "Full name" varchar(40) COLLATE "C" NOT NULL UNIQUE, mood app.mood DEFAULT 'sad',
                      rank app.positive, ticket bigint DEFAULT nextval('app.tickets'), gone int);
ALTER TABLE authors DROP gone;
CREATE TABLE docs (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    author int REFERENCES authors ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
    kind kind DEFAULT 'text'::kind CHECK (kind <> 'image'::kind OR body IS NULL),
    body text, meta jsonb DEFAULT '{}', tags text[], price numeric(8, 2) CHECK (price >= 0), at timestamptz, raw bytea,
    lexemes tsvector GENERATED ALWAYS AS (to_tsvector('app.words', body)) STORED,
    embedding vector(3) CHECK (vector_norm(embedding) > 0), half halfvec(2) DEFAULT '[1,2]', terms sparsevec(9)
) WITH (fillfactor = 80);
CREATE INDEX ON docs USING hnsw (embedding vector_cosine_ops) WITH (m = 8);
CREATE INDEX ON docs USING hnsw ((embedding::halfvec(3)) halfvec_l2_ops);
CREATE INDEX ON docs USING hnsw ((binary_quantize(embedding)::bit(3)) bit_hamming_ops);
CREATE INDEX ON docs USING gin (lexemes);
CREATE INDEX ON docs USING gin (meta jsonb_path_ops);
CREATE UNIQUE INDEX ON docs (lower(body), at DESC) INCLUDE (price) WHERE price > 1;
CREATE TABLE events (day date, n int, PRIMARY KEY (day, n)) PARTITION BY RANGE (day);
CREATE TABLE events_2026 PARTITION OF events FOR VALUES FROM ('2026-01-01') TO ('2027-01-01');
CREATE TABLE app.other_events PARTITION OF events DEFAULT;
CREATE INDEX ON events (n);
CREATE VIEW written AS SELECT a."Full name", count(*) AS n FROM authors a JOIN docs ON docs.author = a.id GROUP BY 1;
CREATE VIEW app.busy WITH (security_barrier) AS WITH w AS (SELECT * FROM written) SELECT "Full name" FROM w WHERE n > 1;
CREATE VIEW nearest AS SELECT id, embedding <=> '[1,2,3]'::vector AS d FROM docs WHERE embedding <-> '[0,0,0]' < 50 ORDER BY 2, 1 LIMIT 3;
CREATE VIEW by_key AS SELECT a.id, a.mood, avg(embedding) AS centre, min(1 - (embedding + embedding * embedding <=> '[1,1,1]')) > 0 AS near
    FROM authors a JOIN docs ON author = a.id GROUP BY a.id;
CREATE VIEW app.shadowed AS WITH docs AS (SELECT id FROM docs WHERE id < 3) SELECT id FROM docs UNION SELECT 7 AS id;
CREATE FUNCTION short(text) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT length($1) < 50';
ALTER TABLE docs ADD CHECK (short(body));
CREATE FUNCTION app.match(query vector DEFAULT '[1,2,3]'::vector, k int DEFAULT 2) RETURNS SETOF docs
    LANGUAGE sql STABLE SECURITY DEFINER SET search_path = public, app AS 'SELECT * FROM docs ORDER BY embedding <=> query LIMIT k';
REVOKE EXECUTE ON FUNCTION app.match FROM PUBLIC;
CREATE VIEW app.best AS SELECT id FROM app.match();
CREATE FUNCTION tag() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.tags := NEW.tags || TG_ARGV[0]; RETURN NEW; END $$;
CREATE TRIGGER tag BEFORE INSERT OR UPDATE OF body ON docs FOR EACH ROW WHEN (NEW.kind = 'text'::kind) EXECUTE FUNCTION tag('once');
CREATE PROCEDURE forget(who int) LANGUAGE sql AS 'DELETE FROM public.authors WHERE id = who';
CREATE SEQUENCE numbers;
CREATE TABLE app.invoices (code text DEFAULT 'no-' || nextval('numbers'), day timestamp DEFAULT (timestamptz '2026-01-01' AT TIME ZONE 'utc'));
CREATE VIEW everyone AS SELECT * FROM authors;
ALTER TABLE authors ADD later int;
ALTER TABLE docs ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON docs FOR SELECT TO dump_reader USING (author IN (SELECT id FROM authors WHERE "Full name" = current_user));
GRANT USAGE ON SCHEMA app TO dump_reader;
GRANT SELECT, UPDATE (body) ON docs TO dump_reader;
GRANT USAGE ON SEQUENCE app.tickets TO dump_reader WITH GRANT OPTION;
ALTER DEFAULT PRIVILEGES IN SCHEMA app GRANT SELECT ON TABLES TO dump_reader;
ALTER TABLE events OWNER TO dump_reader;
COMMENT ON TABLE docs IS 'The author''s texts';
COMMENT ON COLUMN docs.body IS E'two\nlines';
COMMENT ON TYPE app.mood IS 'a type';

INSERT INTO authors ("Full name", mood) VALUES ('Ann', 'it''s ok'), (E'B\\ö\tb', NULL);
INSERT INTO docs (author, body, meta, tags, price, at, raw, embedding, terms)
SELECT 1 + n % 2, 'Katzen ' || n, jsonb_build_object('n', n), ARRAY['a,b', NULL], n / 4.0, timestamptz '2026-03-01' + n * interval '1.5 s',
       '\x00ff', ARRAY[n / 3.0, 1, 2], '{2:0.1}/9'
FROM generate_series(1, 50) n;
INSERT INTO events VALUES ('2026-05-05', 1), ('2030-01-01', 2);

CREATE UNLOGGED TABLE seats (place int UNIQUE DEFERRABLE INITIALLY DEFERRED);
CREATE VIEW front_seats AS SELECT place FROM seats WHERE place < 10 WITH LOCAL CHECK OPTION;
CREATE FUNCTION keep_seat() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER keep INSTEAD OF DELETE ON front_seats FOR EACH ROW EXECUTE FUNCTION keep_seat();
CREATE CONSTRAINT TRIGGER late AFTER UPDATE ON seats DEFERRABLE FOR EACH ROW EXECUTE FUNCTION keep_seat();
INSERT INTO front_seats VALUES (1), (2);
CREATE MATERIALIZED VIEW taken AS SELECT place FROM front_seats;
CREATE UNIQUE INDEX ON taken (place);
CREATE MATERIALIZED VIEW all_taken AS SELECT count(*) AS places FROM taken;
CREATE MATERIALIZED VIEW unfilled AS SELECT place FROM seats WITH NO DATA;
COMMENT ON MATERIALIZED VIEW taken IS 'a copy';

CREATE VIEW numbered_seats (seat) AS SELECT place FROM seats WHERE place > 0 WITH CHECK OPTION;
CREATE FUNCTION last_seat() RETURNS int BEGIN ATOMIC SELECT max(place) AS max FROM seats; END;
CREATE FUNCTION newer(anyelement, anyelement) RETURNS anyelement LANGUAGE sql AS 'SELECT coalesce($2, $1)';
CREATE AGGREGATE app.latest (anyelement) (SFUNC = newer, STYPE = anyelement);
CREATE AGGREGATE product (int) (SFUNC = int4mul, STYPE = int, INITCOND = 1);
CREATE VIEW seat_totals AS SELECT app.latest(place ORDER BY place), product(place) FROM seats;
CREATE DOMAIN known_mood AS app.mood NOT NULL;
CREATE DOMAIN first_mood AS known_mood;
CREATE TABLE feelings (felt first_mood, at timestamptz CHECK (at > '2020-01-01'));
CREATE TEMPORARY TABLE never_dumped (i int);
