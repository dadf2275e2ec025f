"""Measures the relevance of word, vector and hybrid searches on the Cranfield collection.

    python bench/relevance.py target/release/quiver

The collection has 1,400 abstracts and 225 questions, with the judgements of Cyril Cleverdon's experiments. The vectors
come from all-MiniLM-L6-v2, which reads the first 128 tokens of a text. They are computed once and
kept in the user's cache directory. A result counts as relevant if its judgement is above zero.

MaxSim is measured over the normalised vectors of the tokens, although the model was not trained for that.
"""

import argparse
import hashlib
import math
import os
import pathlib
import re
import time
from collections import defaultdict
from statistics import mean

import numpy
import onnxruntime
import psycopg
from harness import servers
from huggingface_hub import hf_hub_download
from pgvector import Vector
from pgvector.psycopg import register_vector
from tokenizers import Tokenizer

HERE = pathlib.Path(__file__).resolve().parent
MODEL = "Xenova/all-MiniLM-L6-v2"
RESULTS = 10

WORDS = "body <@> %(words)s"
VECTORS = "embedding <=> %(vector)s::vector"
ANY_WORD = "replace(plainto_tsquery('english', %(words)s)::text, '&', '|')::tsquery"
ORDERS = {
    "ts_rank, any word": f"ts_rank(lexemes, (SELECT {ANY_WORD})) DESC",
    "BM25": WORDS,
    "vectors": VECTORS,
    "rrf of BM25 and vectors": f"rrf({WORDS}, {VECTORS})",
    "the same, depth 100": f"rrf({WORDS}, {VECTORS}, depth => 100)",
}


def elements(path: pathlib.Path, tag: str) -> list[str]:
    """The texts of all elements with a tag. The file of abstracts has no root element, so it is not well-formed XML."""
    return [" ".join(text.split()) for text in re.findall(f"<{tag}>(.*?)</{tag}>", path.read_text(), re.DOTALL)]


def judgements(path: pathlib.Path) -> dict[int, set[int]]:
    """The relevant abstracts of each question. Questions are numbered by their position, from 1."""
    relevant: dict[int, set[int]] = defaultdict(set)
    for line in filter(str.strip, path.read_text().splitlines()):
        question, _, abstract, grade = map(int, line.split())
        if grade > 0:
            relevant[question].add(abstract)
    return relevant


def token_vectors(texts: list[str], cache: pathlib.Path) -> list[numpy.ndarray]:
    """The model's output for the tokens of each text. Their mean is the vector of the text."""
    digest = hashlib.sha256("\n".join([MODEL, *texts]).encode()).hexdigest()[:16]
    path = cache / f"tokens-{digest}.npz"
    if not path.exists():
        tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
        model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))

        def embed(text: str) -> numpy.ndarray:
            tokens = tokenizer.encode(text)
            mask = tokens.attention_mask
            inputs = {"input_ids": [tokens.ids], "attention_mask": [mask], "token_type_ids": [tokens.type_ids]}
            return model.run(None, inputs)[0][0][: sum(mask)]

        cache.mkdir(parents=True, exist_ok=True)
        numpy.savez(path, *map(embed, texts))
    return list(numpy.load(path).values())


def ndcg(found: list[int], relevant: set[int]) -> float:
    gains = [1 / math.log2(rank + 2) for rank in range(RESULTS)]
    return sum(gain for gain, id in zip(gains, found, strict=True) if id in relevant) / sum(gains[: len(relevant)])


def load(db: psycopg.Connection, ids: list[str], texts: list[str], vectors: list[str]) -> None:
    db.execute(
        "CREATE TABLE abstracts (id int PRIMARY KEY, body text, embedding vector(384), "
        "lexemes tsvector GENERATED ALWAYS AS (to_tsvector('english', body)) STORED)"
    )
    with db.cursor().copy("COPY abstracts (id, body, embedding) FROM STDIN") as copy:
        for row in zip(ids, texts, vectors, strict=True):
            copy.write_row(row)
    db.execute("CREATE INDEX ON abstracts USING bm25 (body) WITH (text_config = 'english')")
    db.execute("CREATE INDEX ON abstracts USING hnsw (embedding vector_cosine_ops)")
    db.execute("VACUUM abstracts")


def measure_maxsim(
    db: psycopg.Connection, ids: list[str], tokens: list[numpy.ndarray], relevant: dict[int, set[int]]
) -> None:
    """`tokens` has the vectors of the abstracts, and then those of the questions."""
    register_vector(db)
    arrays = [[Vector(row / numpy.linalg.norm(row)) for row in it] for it in tokens]
    db.execute("CREATE TABLE tokens (id int PRIMARY KEY, vectors vector(384)[])")
    db.cursor().executemany("INSERT INTO tokens VALUES (%s, %b)", zip(ids, arrays[: len(ids)], strict=True))
    db.execute("VACUUM tokens")
    begun = time.perf_counter()
    db.execute("CREATE INDEX ON tokens USING hnsw (vectors vector_maxsim_ops)")
    print(f"\nMaxSim: {sum(map(len, arrays[: len(ids)])):,} vectors indexed in {time.perf_counter() - begun:.1f} s")
    print(f"{'setting':28}{'nDCG@10':>10}{'of exact':>12}{'ms':>8}")
    statement = f"SELECT id FROM tokens ORDER BY vectors @# %b LIMIT {RESULTS}"
    exact: list[list[int]] = []
    for setting in ["enable_indexscan = off", "hnsw.ef_search = 40", "hnsw.ef_search = 100"]:
        db.execute(f"RESET ALL; SET {setting}")
        begun = time.perf_counter()
        found = [[id for (id,) in db.execute(statement, [query])] for query in arrays[len(ids) :]]
        spent = (time.perf_counter() - begun) * 1e3 / len(found)
        exact = exact or found
        recall = mean(len(set(own) & set(best)) / RESULTS for own, best in zip(found, exact, strict=True))
        gain = mean(ndcg(own, relevant[number]) for number, own in enumerate(found, 1))
        print(f"{setting:28}{gain:10.4f}{recall:12.4f}{spent:8.1f}")


def main() -> None:
    shared = pathlib.Path(os.environ.get("QUIVER_SHARED", HERE.parent.parent / "shared"))
    cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--data", type=pathlib.Path, default=shared / "data/cranfield")
    parser.add_argument("--cache", type=pathlib.Path, default=cache / "quiver-bench", help="where vectors are kept")
    arguments = parser.parse_args()
    abstracts = arguments.data / "cran.all.1400.xml"
    # Each text begins with its title.
    texts, questions = elements(abstracts, "text"), elements(arguments.data / "cran.qry.xml", "title")
    relevant = judgements(arguments.data / "cranqrel.trec.txt")
    tokens = token_vectors(texts + questions, arguments.cache)
    vectors = [str(it.mean(axis=0).tolist()) for it in tokens]
    queries = [{"words": words, "vector": it} for words, it in zip(questions, vectors[len(texts) :], strict=True)]
    with servers.quiver(arguments.program) as server, psycopg.connect(server.url(), autocommit=True) as db:
        load(db, elements(abstracts, "docno"), texts, vectors[: len(texts)])
        print(f"{len(texts)} abstracts, {len(queries)} questions\n{'search':28}{'nDCG@10':>10}{'recall@10':>12}")
        for name, order in ORDERS.items():
            statement = f"SELECT id FROM abstracts ORDER BY {order}, id LIMIT {RESULTS}"
            found = [[id for (id,) in db.execute(statement, query)] for query in queries]
            judged = [(ids, relevant[number]) for number, ids in enumerate(found, 1)]
            recall = mean(len(wanted.intersection(ids)) / len(wanted) for ids, wanted in judged)
            print(f"{name:28}{mean(ndcg(*pair) for pair in judged):10.4f}{recall:12.4f}")
        measure_maxsim(db, elements(abstracts, "docno"), tokens, relevant)


if __name__ == "__main__":
    main()
