-- The database that docs/guides/from-pgvector.md moves: the kinds of objects that an application on pgvector has.
CREATE EXTENSION vector;
CREATE ROLE reader;
CREATE TYPE plan AS ENUM ('free', 'paid');
CREATE TABLE authors (id serial PRIMARY KEY, name varchar(80) NOT NULL UNIQUE, plan plan NOT NULL DEFAULT 'free');
CREATE TABLE docs (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    author int NOT NULL REFERENCES authors ON DELETE CASCADE,
    title text NOT NULL CHECK (title <> ''),
    slug text GENERATED ALWAYS AS (lower(title)) STORED,
    tags text[] DEFAULT '{}',
    meta jsonb,
    price numeric(8, 2),
    added timestamptz DEFAULT now(),
    embedding vector(3)
);
COMMENT ON TABLE docs IS 'Documents and their embeddings';
CREATE INDEX ON docs USING hnsw (embedding vector_cosine_ops) WITH (m = 8);
CREATE INDEX ON docs (author, added DESC);
CREATE INDEX ON docs USING gin (meta jsonb_path_ops);
CREATE VIEW titles AS SELECT d.title, a.name FROM docs d JOIN authors a ON a.id = d.author;
CREATE SCHEMA archive;
CREATE TABLE archive.encodings (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), half halfvec(3), sparse sparsevec(3), bits bit(3));
GRANT SELECT ON docs TO reader;

INSERT INTO authors (name, plan) VALUES ('first', 'paid'), (E'tab\tand ü', 'free');
INSERT INTO docs (author, title, tags, meta, price, embedding)
SELECT 1 + i % 2, 'Title ' || i, ARRAY['t' || i % 3, 'a "b"'], jsonb_build_object('n', i), i / 8.0,
       CASE WHEN i % 100 <> 0 THEN ARRAY[sin(i), cos(i), i / 1000.0]::vector END
FROM generate_series(1, 1000) AS i;
INSERT INTO archive.encodings (half, sparse, bits)
SELECT embedding::halfvec, embedding::sparsevec, binary_quantize(embedding) FROM docs WHERE id <= 200;
CREATE INDEX ON archive.encodings USING ivfflat (half halfvec_l2_ops) WITH (lists = 2);
