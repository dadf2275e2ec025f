"""PgQueuer: several workers claim jobs with FOR UPDATE SKIP LOCKED in a chain of WITH queries."""

import asyncio
import collections
import os

import asyncpg
from pgqueuer import AsyncpgDriver, Queries, QueueManager
from pgqueuer.types import QueueExecutionMode

JOBS, WORKERS = 200, 4
runs = collections.Counter()


async def connect() -> Queries:
    return Queries(AsyncpgDriver(await asyncpg.connect(os.environ["DATABASE_URL"])))


async def work() -> None:
    manager = QueueManager(await connect())

    @manager.entrypoint("embed")
    async def embed(job) -> None:
        runs[job.payload] += 1
        await asyncio.sleep(0.005)

    await manager.run(mode=QueueExecutionMode.drain, batch_size=5)


async def main() -> None:
    queries, payloads = await connect(), [str(number).encode() for number in range(JOBS)]
    await queries.install()
    await queries.enqueue(["embed"] * JOBS, payloads, [0] * JOBS)
    await asyncio.gather(*(work() for _ in range(WORKERS)))
    assert runs == collections.Counter(payloads), runs.most_common(3)
    assert await queries.queue_size() == []


asyncio.run(main())
