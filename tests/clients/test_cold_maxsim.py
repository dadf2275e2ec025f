"""A MaxSim index on a node with an empty cache: the recall of its first searches, and the bytes that they fetch."""

import os

import numpy as np
import pytest
from harness import cold_node, throttled_s3

BINARY = os.environ.get("QUIVER_BIN", "")
pytestmark = pytest.mark.skipif(not BINARY, reason="QUIVER_BIN names no binary")

ROWS, TOKENS, DIM, WORDS = 4_000, 12, 32, 3_000
DICE = np.random.default_rng(3)
SEARCH = "SELECT id FROM pages WHERE {} ORDER BY tokens @# %s::vector[] LIMIT 10"


def unit(vectors):
    return vectors / np.linalg.norm(vectors, axis=-1, keepdims=True)


def literal(vectors):
    return "{" + ",".join(f'"{vector.tolist()}"' for vector in vectors) + "}"


@pytest.mark.slow
def test_first_searches_read_a_part_of_the_index_and_find_the_best_rows(tmp_path):
    # Frequent words recur in many documents, so their centroids alone cannot order the rows.
    vocabulary, share = unit(DICE.standard_normal((WORDS, DIM))), 1 / np.arange(3, WORDS + 3)
    words = DICE.choice(WORDS, (ROWS, TOKENS), p=share / share.sum())

    def embed(words):
        return unit(vocabulary[words] + 0.4 * unit(DICE.standard_normal((*words.shape, DIM)))).round(3)

    documents, queries = embed(words), embed(words[::200, :6])
    with throttled_s3.bucket(tmp_path / "bucket") as bucket:
        with cold_node.started(BINARY, tmp_path / "data", bucket) as db:
            db.execute(f"CREATE TABLE pages (id int, tokens vector({DIM})[])")
            with db.cursor().copy("COPY pages FROM STDIN") as copy:
                copy.write("".join(f"{id}\t{literal(it)}\n" for id, it in enumerate(documents)) + f"{ROWS}\t\\N\n")
            db.execute("VACUUM pages")
            db.execute("CREATE INDEX ON pages USING hnsw (tokens vector_maxsim_ops)")
        [file] = [key for key in bucket.stored() if key.endswith(".maxsim")]
        with cold_node.started(BINARY, tmp_path / "data", bucket, "--cache-size", "1MB") as db:
            found = []
            for number, query in enumerate(queries):
                step = 1 + number % 2
                best = np.argsort(-(documents[::step] @ query.T).max(1).sum(1))[:10] * step
                found += [id in best for (id,) in db.execute(SEARCH.format(f"id %% {step} = 0"), [literal(query)])]
                if number == 0:
                    assert sum(it.size for it in bucket.requests if it.key.startswith(file)) < bucket.size(file) / 2
            print(f"recall {np.mean(found)}")
            assert len(found) == 10 * len(queries) and np.mean(found) >= 0.9
            last = db.execute(SEARCH.format(f"id >= {ROWS - 1}"), [literal(queries[0])]).fetchall()
            assert last == [(ROWS - 1,), (ROWS,)]
