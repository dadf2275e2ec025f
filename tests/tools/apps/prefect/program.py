"""Prefect: its server's migrations, flow runs with tasks, and queries on their records."""

import asyncio
import os

# Prefect reads its settings when it is imported.
os.environ.update(
    PREFECT_SERVER_DATABASE_CONNECTION_URL=os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+asyncpg:"),
    PREFECT_SERVER_DATABASE_TIMEOUT="120",
    PREFECT_SERVER_EPHEMERAL_ENABLED="true",
    PREFECT_SERVER_EPHEMERAL_STARTUP_TIMEOUT_SECONDS="300",
    PREFECT_SERVER_ANALYTICS_ENABLED="false",
    PREFECT_CLOUD_ENABLE_ORCHESTRATION_TELEMETRY="false",
)

from prefect import flow, get_client, tags, task
from prefect.artifacts import create_table_artifact
from prefect.client.schemas.filters import FlowRunFilter
from prefect.variables import Variable


@task
def price(count: int) -> int:
    return count * Variable.get("prices")["apple"]


@flow(retries=1)
def order(counts: list[int]) -> int:
    prices = [price(count) for count in counts]
    create_table_artifact({"price": prices}, key="prices")
    return max(prices)


async def check_records() -> None:
    async with get_client() as client:
        [run] = await client.read_flow_runs(flow_run_filter=FlowRunFilter(tags={"all_": ["shop"]}))
        assert run.parameters == {"counts": [1, 2]}
        states = await client.read_flow_run_states(run.id)
        assert [state.name for state in sorted(states, key=lambda state: state.timestamp)] == [
            "Pending",
            "Running",
            "Completed",
        ]
        [failed] = await client.read_flow_runs(flow_run_filter=FlowRunFilter(state={"type": {"any_": ["FAILED"]}}))
        assert failed.run_count == 2

        # The server records task runs in the background, from their events.
        async with asyncio.timeout(60):
            while [task_run.state_name for task_run in await client.read_task_runs()] != ["Completed"] * 2:
                await asyncio.sleep(0.2)
        [artifact] = await client.read_artifacts(flow_run_filter=FlowRunFilter(id={"any_": [run.id]}))
        assert artifact.data == '{"price": [3, 6]}'

        await client.delete_flow(run.flow_id)
        assert await client.read_flow_runs() == []


# The first call starts a server, which applies the migrations.
Variable.set("prices", {"apple": 3})
with tags("shop"):
    assert order([1, 2]) == 6
assert order([], return_state=True).is_failed()
asyncio.run(check_records())
