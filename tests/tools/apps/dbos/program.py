"""DBOS: durable workflows with steps, a queue, messages, events and a stream."""

import os

import psycopg
from dbos import DBOS, SetWorkflowID

DBOS(config={"name": "shop", "system_database_url": os.environ["DATABASE_URL"], "enable_otlp": False})
priced = []


@DBOS.step()
def price(count: int) -> int:
    priced.append(count)
    return count * 3


@DBOS.workflow()
def order(count: int) -> int:
    return price(count)


@DBOS.workflow()
def checkout() -> str:
    DBOS.set_event("state", "waiting")
    payment = DBOS.recv("payment", timeout_seconds=180)
    DBOS.write_stream("receipts", payment)
    DBOS.close_stream("receipts")
    return payment


try:
    DBOS.launch()
    for _ in range(2):
        with SetWorkflowID("first"):
            assert order(2) == 6
    assert priced == [2], "the second call returns the recorded result"
    assert [step["output"] for step in DBOS.list_workflow_steps("first")] == [6]
    assert DBOS.fork_workflow("first", 2).get_result() == 6

    queue = DBOS.register_queue("orders", concurrency=2)
    handles = [queue.enqueue(order, count) for count in range(3)]
    assert [handle.get_result() for handle in handles] == [0, 3, 6]

    waiting = DBOS.start_workflow(checkout)
    assert DBOS.get_event(waiting.workflow_id, "state") == "waiting"
    DBOS.send(waiting.workflow_id, "paid", "payment")
    assert waiting.get_result() == "paid"
    assert list(DBOS.read_stream(waiting.workflow_id, "receipts")) == ["paid"]

    finished = DBOS.list_workflows(status="SUCCESS")
    assert len(finished) == 6
    DBOS.delete_workflows([workflow.workflow_id for workflow in finished])
    assert DBOS.list_workflows() == []
finally:
    DBOS.destroy()

with psycopg.connect() as connection:
    connection.execute("DROP SCHEMA dbos CASCADE")
