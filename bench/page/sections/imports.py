"""The section on reading files from a slow bucket."""

import io
import pathlib
import tempfile
import time
from typing import TypedDict

import cold
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import wire
from harness import servers, throttled_s3

from page.context import Context
from page.markdown import number, paragraph, ratio, table
from page.section import Section

# A faster link would measure the server's two cores, which it shares with the bucket.
BANDWIDTH = 50e6
FILES, COLUMNS = 12, 20


class Read(TypedDict):
    stored: int
    fetched: int
    seconds: float


def parquet(columns: dict[str, pa.Array | np.ndarray]) -> bytes:
    pq.write_table(pa.table(columns), file := io.BytesIO())
    return file.getvalue()


def measure(context: Context) -> dict[str, Read]:
    base = context.words.base
    embeddings = pa.FixedSizeListArray.from_arrays(base.ravel(), base.shape[1])
    parts = [{"id": ids, "v": embeddings.take(ids)} for ids in np.array_split(np.arange(len(base)), FILES)]
    numbers = np.random.default_rng(1).random((COLUMNS, context.size(1_000_000, smoke=10_000)))
    wide = {f"c{at}": column for at, column in enumerate(numbers)}
    tasks = {
        f"`COPY` of WordNet in {FILES} files": (map(parquet, parts), "COPY t FROM '{}'"),
        f"a sum over one file of {COLUMNS} columns": (
            [parquet(wide)],
            f"SELECT sum({' + '.join(wide)}) FROM read_parquet('{{}}')",
        ),
    }
    reads: dict[str, Read] = {}
    with (
        tempfile.TemporaryDirectory() as root,
        throttled_s3.bucket(pathlib.Path(root, "bucket")) as bucket,
        servers.quiver(
            context.options.quiver,
            under=["env", *(f"{name}={value}" for name, value in bucket.environment.items())],
            options=["--import-from", "s3://bucket"],
        ) as server,
        wire.connect(server.url()) as connection,
    ):
        bucket.latency, bucket.bandwidth = cold.LATENCY, BANDWIDTH
        connection.execute(f"CREATE TABLE t (id bigint, v vector({base.shape[1]}))")
        for task, (files, statement) in tasks.items():
            bucket.objects = {f"files/{at}.parquet": [bucket.store(file)] for at, file in enumerate(files)}
            bucket.requests.clear()
            begun = time.perf_counter()
            connection.execute(statement.format("s3://bucket/files/*.parquet"))
            reads[task] = {
                "seconds": time.perf_counter() - begun,
                "stored": sum(map(bucket.size, bucket.objects)),
                "fetched": sum(it.size for it in bucket.requests if it.kind == "GET"),
            }
    return reads


def render(result: dict[str, Read]) -> list[str]:
    def row(task: str, read: Read) -> list[str]:
        share = read["stored"] / read["seconds"] / BANDWIDTH
        return [task, number(read["stored"] / 1e6), ratio(read["fetched"] / read["stored"]), f"{100 * share:.0f} %"]

    method = f"""Parquet files lie in a local S3 server, which delays each request by {1e3 * cold.LATENCY:g} ms and sends
        {BANDWIDTH / 1e6:g} MB/s."""
    header = ["", "size, MB", "bytes fetched, as a multiple", "share of the bandwidth"]
    return [paragraph(method), table(header, (row(task, read) for task, read in result.items()))]


SECTION = Section("imports", "Imports from a bucket", measure, render)
