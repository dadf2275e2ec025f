"""LangGraph's PostgresSaver and PostgresStore: graphs that stop and go on, and memories found by their meaning."""

from collections.abc import Iterator
from operator import add
from typing import Annotated, TypedDict

import psycopg
import pytest
from harness import servers
from langgraph.checkpoint.postgres import PostgresSaver
from langgraph.graph import END, START, StateGraph
from langgraph.graph.state import CompiledStateGraph
from langgraph.store.postgres import PostgresStore
from langgraph.types import Command, interrupt

VECTORS = {
    "likes cats": [1.0, 0.0, 0.0],
    "has a kitten": [0.9, 0.3, 0.0],
    "works by day": [0.0, 0.1, 1.0],
    "which pet?": [1.0, 0.1, 0.0],
}
ANN = [
    {"kind": "hnsw", "m": 8, "ef_construction": 32},
    {"kind": "hnsw", "vector_type": "halfvec"},
    {"kind": "ivfflat", "nlist": 1},
    {"kind": "flat"},
]


class State(TypedDict):
    steps: Annotated[list[str], add]
    answer: str


def ask(state: State) -> State:
    return {"steps": ["asked"], "answer": interrupt("Which pet?")}


def thank(state: State) -> State:
    return {"steps": [f"thanked for {state['answer']}"]}


def embed(texts: list[str]) -> list[list[float]]:
    return [VECTORS[text] for text in texts]


def graph(saver: PostgresSaver) -> CompiledStateGraph:
    """Asks a person, and goes on when there is an answer."""
    builder = StateGraph(State)
    builder.add_node(ask)
    builder.add_node(thank)
    builder.add_edge(START, "ask")
    builder.add_edge("ask", "thank")
    builder.add_edge("thank", END)
    return builder.compile(checkpointer=saver)


def thread(name: str) -> dict:
    return {"configurable": {"thread_id": name}}


@pytest.fixture(params=[False, True], ids=["one by one", "pipeline"])
def saver(database: servers.Server, request: pytest.FixtureRequest) -> Iterator[PostgresSaver]:
    with PostgresSaver.from_conn_string(database.url()) as saver:
        saver.setup()
    with PostgresSaver.from_conn_string(database.url(), pipeline=request.param) as saver:
        yield saver


@pytest.fixture
def store(database: servers.Server) -> Iterator[PostgresStore]:
    with PostgresStore.from_conn_string(database.url(), index={"dims": 3, "embed": embed, "fields": ["text"]}) as store:
        store.setup()
        yield store


def test_a_thread_there_and_back(saver: PostgresSaver, database: servers.Server) -> None:
    asked = graph(saver).invoke({"steps": ["began"]}, thread("a"))
    assert [question.value for question in asked["__interrupt__"]] == ["Which pet?"]
    graph(saver).invoke({"steps": []}, thread("b"))
    # Another process would go on from the same rows.
    with PostgresSaver.from_conn_string(database.url()) as another:
        done = graph(another).invoke(Command(resume="a cat"), thread("a"))
    assert done == {"steps": ["began", "asked", "thanked for a cat"], "answer": "a cat"}

    history = list(graph(saver).get_state_history(thread("a")))
    assert [(state.next, state.values["steps"]) for state in history] == [
        ((), ["began", "asked", "thanked for a cat"]),
        (("thank",), ["began", "asked"]),
        (("ask",), ["began"]),
        (("__start__",), []),
    ]
    again = graph(saver).update_state(history[1].config, {"answer": "a dog"})
    assert graph(saver).invoke(None, again)["steps"][-1] == "thanked for a dog"
    assert len(list(saver.list(thread("a"), filter={"source": "update"}))) == 1
    assert len(list(saver.list(thread("a"), before=history[1].config, limit=5))) == 2

    saver.delete_thread("a")
    assert graph(saver).get_state(thread("a")).values == {}
    assert graph(saver).get_state(thread("b")).next == ("ask",)
    saver.delete_thread("b")
    with psycopg.connect(database.url()) as connection:
        for table in ["checkpoints", "checkpoint_blobs", "checkpoint_writes"]:
            assert connection.execute(f"SELECT count(*) FROM {table}").fetchone() == (0,), table


def test_only_the_latest_is_kept(saver: PostgresSaver) -> None:
    graph(saver).invoke({"steps": ["began"]}, thread("a"))
    graph(saver).invoke(Command(resume="a cat"), thread("a"))
    saver.prune(["a"])
    (kept,) = graph(saver).get_state_history(thread("a"))
    assert kept.values["steps"] == ["began", "asked", "thanked for a cat"]


def test_memories_there_and_back(store: PostgresStore, database: servers.Server) -> None:
    store.put(("users", "ada"), "1", {"text": "likes cats", "weight": 5})
    store.put(("users", "ada"), "2", {"text": "works by day", "weight": 7})
    store.put(("users", "bob"), "1", {"text": "has a kitten", "weight": 5})
    store.put(("places",), "1", {"text": "likes cats"}, index=False)
    found = store.search(("users",), query="which pet?")
    assert [(item.namespace[1], item.value["text"]) for item in found] == [
        ("ada", "likes cats"), ("bob", "has a kitten"), ("ada", "works by day"),
    ]  # fmt: skip
    assert [item.score for item in found] == pytest.approx([0.99504, 0.97544, 0.0099], abs=1e-5)
    assert [item.key for item in store.search(("users", "ada"), query="which pet?", filter={"weight": {"$gt": 5}})] == [
        "2"
    ]
    assert [item.namespace for item in store.search((), filter={"weight": 5}, limit=1, offset=1)] == [("users", "ada")]
    assert store.list_namespaces(prefix=("users",)) == [("users", "ada"), ("users", "bob")]
    assert store.list_namespaces(max_depth=1) == [("places",), ("users",)]

    store.put(("users", "bob"), "1", {"text": "works by day"})
    assert store.get(("users", "bob"), "1").value == {"text": "works by day"}
    assert store.search(("users", "bob"), query="which pet?")[0].score == pytest.approx(0.0099, abs=1e-5)
    for item in store.search(()):
        store.delete(item.namespace, item.key)
    with psycopg.connect(database.url()) as connection:
        assert connection.execute("SELECT count(*) FROM store").fetchone() == (0,)
        assert connection.execute("SELECT count(*) FROM store_vectors").fetchone() == (0,)


def test_memories_that_end(database: servers.Server) -> None:
    with PostgresStore.from_conn_string(database.url(), ttl={"refresh_on_read": True, "default_ttl": 10}) as store:
        store.setup()
        store.put(("a",), "soon", {"n": 1}, ttl=0.0001)
        store.put(("a",), "later", {"n": 2})
        store.conn.execute("SELECT pg_sleep(0.01)")
        assert store.sweep_ttl() == 1
        assert store.get(("a",), "soon") is None
        assert store.get(("a",), "later").value == {"n": 2}


@pytest.mark.parametrize("ann", ANN, ids=lambda ann: "-".join(map(str, ann.values())))
@pytest.mark.parametrize("distance", ["l2", "inner_product", "cosine"])
def test_indexes_of_memories(database: servers.Server, ann: dict, distance: str) -> None:
    index = {"dims": 3, "embed": embed, "fields": ["text"], "ann_index_config": ann, "distance_type": distance}
    with PostgresStore.from_conn_string(database.url(), index=index) as store:
        store.setup()
        for number, text in enumerate(["works by day", "has a kitten", "likes cats"]):
            store.put(("a",), str(number), {"text": text})
        assert [item.value["text"] for item in store.search(("a",), query="which pet?", limit=2)] == [
            "likes cats",
            "has a kitten",
        ]
