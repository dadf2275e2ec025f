"""A server on a throttled bucket, which starts with an empty cache each time."""

import contextlib
import os
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

import psycopg
from pgvector.psycopg import register_vector

from . import servers, throttled_s3, waiting


@contextlib.contextmanager
def started(
    binary: str, folder: pathlib.Path, bucket: throttled_s3.Bucket, *options: str
) -> Iterator[psycopg.Connection]:
    """Yields a connection. The bucket's record of requests begins with the start."""
    shutil.rmtree(folder / "cache", ignore_errors=True)
    bucket.requests.clear()
    command = [binary, "start", "--data-dir", str(folder), "--object-store", "s3://bucket/data", *options]
    command += ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
    with open(f"{folder}.log", "a") as log:
        environment = os.environ | bucket.environment
        process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=log, text=True)
    try:
        host, port = servers.wait_until_ready(process, f"{folder}.log")
        with psycopg.connect(host=host, port=port, user="quiver", dbname="quiver", autocommit=True) as connection:
            register_vector(connection)
            yield connection
        process.terminate()
        process.wait(waiting.PATIENCE)
    finally:
        process.kill()
        process.wait()
