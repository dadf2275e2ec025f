"""Recall on vectors that mislead codes and graph builds. `bench/recall.py` compares more data sets with pgvector."""

import os

import numpy as np
import pytest
from harness import cold_node, recall, runs, throttled_s3, vector_shapes

ROWS, QUERIES = runs.sized(5_000, 20_000), runs.sized(30, 200)
SHAPES = {
    "near-duplicates": (vector_shapes.near_duplicates, "cosine"),
    "dominant dimensions": (vector_shapes.dominant_dimensions, "cosine"),
    "wide dimension": (vector_shapes.wide_dimension, "l2"),
    "positive lengths": (vector_shapes.positive_lengths, "ip"),
}


def table(admin, shape, **options):
    make, metric = SHAPES[shape]
    return recall.Table(admin, *make(np.random.default_rng(runs.SEED), ROWS, QUERIES, 32), metric, **options)


@pytest.mark.parametrize("shape", SHAPES)
def test_a_fresh_graph_finds_the_neighbours(admin, shape):
    vectors = table(admin, shape)
    vectors.load_fresh()
    assert vectors.recall() >= 0.96


@pytest.mark.parametrize(
    "shape", ["positive lengths", *(pytest.param(it, marks=pytest.mark.long) for it in list(SHAPES)[:3])]
)
def test_merges_and_replaced_rows_keep_the_recall(admin, shape):
    vectors = table(admin, shape)
    vectors.load_in_memory()
    assert vectors.recall() >= 0.96
    vectors.replace_rows()
    assert vectors.recall() >= 0.96


@pytest.mark.parametrize("options", [{"type": "halfvec"}, {"method": "ivfflat"}], ids=str)
def test_other_indexes_tell_near_duplicates_apart(admin, options):
    vectors = table(admin, "near-duplicates", **options)
    vectors.load_fresh()
    admin.execute("SET ivfflat.probes = 40")
    assert vectors.recall() >= 0.96


def test_maxsim_finds_documents_with_frequent_words(admin):
    random = np.random.default_rng(runs.SEED)
    vocabulary, share = vector_shapes.unit(random.standard_normal((1_000, 24))), 1 / np.arange(3, 1_003)
    words = random.choice(1_000, (1_500, 12), p=share / share.sum())

    def embed(words):
        noise = vector_shapes.unit(random.standard_normal((*words.shape, 24)))
        return vector_shapes.unit(vocabulary[words] + 0.4 * noise).round(4)

    def literal(vectors):
        return "{" + ",".join(f'"{it.tolist()}"' for it in vectors) + "}"

    documents = embed(words)
    admin.execute("CREATE TABLE documents (id int, tokens vector(24)[])")
    with admin.cursor().copy("COPY documents FROM STDIN") as copy:
        for row in enumerate(map(literal, documents)):
            copy.write_row(row)
    admin.execute("CREATE INDEX ON documents USING hnsw (tokens vector_maxsim_ops)")
    admin.execute("VACUUM documents")
    found = []
    for query in embed(words[::75, :6]):
        best = np.argsort(-(documents @ query.T).max(axis=1).sum(axis=1))[:10]
        sql = "SELECT id FROM documents ORDER BY tokens @# %s::vector[] LIMIT 10"
        found += [id in best for (id,) in admin.execute(sql, [literal(query)])]
    assert np.mean(found) >= 0.9


@pytest.mark.long
def test_cold_lists_rank_long_vectors_first(tmp_path):
    if "QUIVER_BIN" not in os.environ:
        pytest.skip("it needs a server of its own")
    rows, queries = vector_shapes.dominant_dimensions(np.random.default_rng(runs.SEED), 10_000, QUERIES, 256)
    with throttled_s3.bucket(tmp_path / "bucket") as bucket:
        with cold_node.started(os.environ["QUIVER_BIN"], tmp_path / "data", bucket) as db:
            recall.Table(db, rows, queries, "ip").load_fresh()
        assert bucket.stored(".lists")
        with cold_node.started(os.environ["QUIVER_BIN"], tmp_path / "data", bucket, "--cache-size", "1MB") as db:
            assert recall.Table(db, rows, queries, "ip").recall() >= 0.9
