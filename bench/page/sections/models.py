"""The section on a local embedding model, beside onnxruntime."""

import functools
import itertools
import time
from collections.abc import Callable
from typing import TypedDict

import numpy as np
import onnxruntime
import wire
from harness import servers
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

from page.context import QUIVER, Context
from page.markdown import number, paragraph, ratio, table
from page.section import Section

MODEL, PEER = "Xenova/all-MiniLM-L6-v2", "onnxruntime"
# The model's tokenizer.json cuts a text after this many tokens.
TOKENS_MAX = 128
BATCH_TEXTS, ENTRIES_PER_PASSAGE = 32, 10

Embed = Callable[[list[str]], np.ndarray]


class Result(TypedDict):
    version: str
    turns: int
    lowest_cosine: float
    # The milliseconds for one text, by runtime and then by task.
    times: dict[str, dict[str, float]]


def peer() -> Embed:
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
    options = onnxruntime.SessionOptions()
    # Spinning threads would take the cores from Quiver's next turn.
    options.add_session_config_entry("session.force_spinning_stop", "1")
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)

    def embed(texts: list[str]) -> np.ndarray:
        tokens = [it.ids[: sum(it.attention_mask)] for it in map(tokenizer.encode, texts)]
        order = sorted(range(len(texts)), key=lambda at: len(tokens[at]))
        sums: dict[int, np.ndarray] = {}
        for start in range(0, len(order), BATCH_TEXTS):
            batch = order[start : start + BATCH_TEXTS]
            ids = np.zeros((len(batch), len(tokens[batch[-1]])), dtype=np.int64)
            for row, at in enumerate(batch):
                ids[row, : len(tokens[at])] = tokens[at]
            mask = (ids != 0).astype(np.int64)
            output = model.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": 0 * ids})[0]
            sums.update(zip(batch, np.einsum("btd,bt->bd", output, mask.astype(np.float32)), strict=True))
        vectors = np.array([sums[at] for at in range(len(texts))])
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)

    return embed


def measure(context: Context) -> Result:
    count = context.size(500, smoke=10)
    entries = (row["gloss"] for row in context.words.rows)
    short = list(itertools.islice(entries, count))
    passages = [" ".join(itertools.islice(entries, ENTRIES_PER_PASSAGE)) for _ in range(count // 5)]
    tasks = {
        "one entry at a time": [[text] for text in short[: count // 5]],
        "entries": [short],
        "passages": [passages],
    }

    def run(embed: Embed) -> dict[str, float]:
        times = {}
        for task, calls in tasks.items():
            begun = time.perf_counter()
            texts = sum(len(embed(call)) for call in calls)
            times[task] = (time.perf_counter() - begun) * 1e3 / texts
        return times

    started = servers.quiver(context.options.quiver, options=["--models-from", "huggingface"])
    with started as server, wire.connect(server.url()) as connection:
        connection.execute(f"CREATE MODEL minilm (provider = 'local', model = '{MODEL}', max_tokens = {TOKENS_MAX})")

        def own(texts: list[str]) -> np.ndarray:
            sql = "SELECT vector_send(embed('minilm', body)) FROM unnest(%s::text[]) body"
            rows = connection.cursor(binary=True).execute(sql, [texts])
            return np.array([np.frombuffer(value, ">f4", offset=4) for (value,) in rows])

        runtimes = {QUIVER: own, PEER: peer()}
        ours, theirs = (embed(short + passages).astype(float) for embed in runtimes.values())
        cosines = (ours * theirs).sum(axis=1) / np.linalg.norm(ours, axis=1) / np.linalg.norm(theirs, axis=1)
        times = context.in_turns({name: functools.partial(run, embed) for name, embed in runtimes.items()})
    version = onnxruntime.__version__
    return {"version": version, "turns": context.turns, "lowest_cosine": float(cosines.min()), "times": times}


def render(result: Result) -> list[str]:
    own, other = (result["times"][name] for name in (QUIVER, PEER))
    method = f"""Quiver runs all-MiniLM-L6-v2 for [`embed`](guides/embeddings.md) and returns the vectors to a client.
        onnxruntime {result["version"]} runs the same file in the client's process, in batches of {BATCH_TEXTS} texts of similar
        lengths. Both use all cores, and the times include tokenizing. A passage consists of {ENTRIES_PER_PASSAGE} entries and is
        cut after {TOKENS_MAX} tokens. Each time is the median of {result["turns"]} runs. The lowest cosine between the two
        vectors of a text is {result["lowest_cosine"]:.6f}."""
    rows = [[task, number(own[task], 2), number(other[task], 2), ratio(own[task] / other[task])] for task in own]
    return [paragraph(method), table(["", f"{QUIVER}, ms a text", f"{PEER}, ms a text", "time ratio"], rows)]


SECTION = Section("models", "Local models", measure, render)
