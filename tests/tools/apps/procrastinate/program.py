"""Procrastinate: a job queue whose logic is in PL/pgSQL functions and triggers."""

import asyncio

import procrastinate

app = procrastinate.App(connector=procrastinate.PsycopgConnector())
sent = []


@app.task(name="send")
async def send(to: str) -> None:
    sent.append(to)


@app.task(name="bounce", retry=1)
async def bounce() -> None:
    raise ValueError("this job always fails")


async def main() -> None:
    async with app.open_async():
        await app.schema_manager.apply_schema_async()
        jobs = app.job_manager
        await send.batch_defer_async({"to": "Ada"}, {"to": "Bob"})
        await send.configure(priority=5, lock="mail", queueing_lock="once").defer_async(to="Cy")
        try:
            await send.configure(queueing_lock="once").defer_async(to="Cy")
        except procrastinate.exceptions.AlreadyEnqueued:
            pass
        else:
            raise AssertionError("the queueing lock admits one job")
        assert await jobs.cancel_job_by_id_async(await send.configure(schedule_in={"hours": 1}).defer_async(to="Di"))
        await bounce.defer_async()

        await app.run_worker_async(wait=False)
        assert sent == ["Cy", "Ada", "Bob"], sent
        [failed] = await jobs.list_jobs_async(status="failed")
        assert failed.attempts == 2
        [queue] = await jobs.list_queues_async()
        assert (queue["succeeded"], queue["failed"], queue["cancelled"]) == (3, 1, 1), queue
        assert list(await jobs.get_stalled_jobs()) == []

        await jobs.delete_old_jobs(nb_hours=-2, include_failed=True, include_cancelled=True)
        assert list(await jobs.list_jobs_async()) == []


asyncio.run(main())
