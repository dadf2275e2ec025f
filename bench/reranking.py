"""Measures nDCG@10 on the Cranfield collection with and without a reranking model. The server computes everything, in SQL.

    python bench/reranking.py target/release/quiver

A hybrid search finds the candidates of each question, and a cross-encoder orders them. A result counts as relevant if its
judgement is above zero. `relevance.py` describes the collection.
"""

import argparse
import os
import pathlib
import time

import psycopg
from harness import servers
from relevance import HERE, MODEL, RESULTS, elements, judgements

SETUP = f"""
CREATE MODEL minilm (provider = 'local', model = '{MODEL}', max_tokens = 256);
CREATE TABLE abstracts (id int PRIMARY KEY, body text, v vector(384) GENERATED ALWAYS AS (embed('minilm', body)) STORED);
CREATE INDEX ON abstracts USING bm25 (body) WITH (text_config = 'english');
CREATE INDEX ON abstracts USING hnsw (v vector_cosine_ops);
CREATE TABLE relevant (question int, abstract int);
CREATE TABLE found (search text, question int, abstracts int[])
"""
WORDS, VECTORS = "body <@> %(words)s", "v <=> embed_query('minilm', %(words)s)"
HYBRID = f"rrf({WORDS}, {VECTORS})"
CANDIDATES = f"(SELECT id, body FROM abstracts ORDER BY {HYBRID} LIMIT %(candidates)s) candidates"
SEARCHES = {
    "BM25": f"abstracts ORDER BY {WORDS}",
    "vectors": f"abstracts ORDER BY {VECTORS}",
    "hybrid": f"abstracts ORDER BY {HYBRID}",
    "hybrid, reranked": f"{CANDIDATES} ORDER BY rerank('ranker', %(words)s, body)",
}
NDCG = f"""
SELECT avg((SELECT coalesce(sum(ln(2) / ln(place + 1.0)), 0) FROM unnest(abstracts) WITH ORDINALITY AS it (id, place)
            WHERE id = ANY (wanted))
         / (SELECT sum(ln(2) / ln(place + 1.0)) FROM generate_series(1, least({RESULTS}, cardinality(wanted))) place))
FROM found JOIN (SELECT question, array_agg(abstract) AS wanted FROM relevant GROUP BY question) judged USING (question)
WHERE search = %s
"""


def load(db: psycopg.Connection, data: pathlib.Path) -> None:
    db.execute(SETUP)
    abstracts = data / "cran.all.1400.xml"
    with db.cursor().copy("COPY abstracts (id, body) FROM STDIN") as copy:
        for row in zip(elements(abstracts, "docno"), elements(abstracts, "text"), strict=True):
            copy.write_row(row)
    with db.cursor().copy("COPY relevant FROM STDIN") as copy:
        for question, wanted in judgements(data / "cranqrel.trec.txt").items():
            for abstract in wanted:
                copy.write_row((question, abstract))


def main() -> None:
    shared = pathlib.Path(os.environ.get("QUIVER_SHARED", HERE.parent.parent / "shared"))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a quiver binary")
    parser.add_argument("--data", type=pathlib.Path, default=shared / "data/cranfield")
    parser.add_argument(
        "--reranker", default="cross-encoder/ms-marco-MiniLM-L6-v2", help="a repository or an absolute directory"
    )
    parser.add_argument("--candidates", type=int, default=20, help="how many results are reranked")
    arguments = parser.parse_args()
    sources = "huggingface" + (f",{arguments.reranker}" if os.path.isabs(arguments.reranker) else "")
    questions = elements(arguments.data / "cran.qry.xml", "title")
    with (
        servers.quiver(arguments.program, options=["--models-from", sources]) as server,
        psycopg.connect(server.url(), autocommit=True, cursor_factory=psycopg.ClientCursor) as db,
    ):
        db.execute("CREATE MODEL ranker (provider = 'local', model = %s, max_tokens = 256)", [arguments.reranker])
        load(db, arguments.data)
        print(f"{'search':20}{'nDCG@10':>10}{'ms':>8}")
        for name, search in SEARCHES.items():
            insert = f"INSERT INTO found SELECT %(name)s, %(id)s, ARRAY(SELECT id FROM {search} LIMIT {RESULTS})"
            begun = time.perf_counter()
            for id, words in enumerate(questions, 1):
                db.execute(insert, {"name": name, "id": id, "words": words, "candidates": arguments.candidates})
            spent = (time.perf_counter() - begun) * 1e3 / len(questions)
            [(gain,)] = db.execute(NDCG, [name]).fetchall()
            print(f"{name:20}{gain:10.4f}{spent:8.1f}", flush=True)


if __name__ == "__main__":
    main()
