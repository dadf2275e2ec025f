"""A schema in the style of Supabase's templates: profiles from a trigger, row security, and searches through functions."""

import json
from collections.abc import Iterator
from pathlib import Path
from uuid import UUID, uuid4

import psycopg
import pytest
from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS
from harness import servers
from psycopg.types.json import Jsonb

ADA, BOB = uuid4(), uuid4()


def request(project: psycopg.Connection, user: UUID, statement: str, *values: object) -> list:
    """Runs a statement for a signed-in user as PostgREST does, and returns the first column."""
    with project.transaction():
        project.execute(
            "select set_config('role', 'authenticated', true), set_config('request.jwt.claims', %s, true)",
            [json.dumps({"sub": str(user)})],
        )
        return [row[0] for row in project.execute(statement, values)]


@pytest.fixture
def project(database: servers.Server) -> Iterator[psycopg.Connection]:
    """The schema with two users. Ada owns all documents."""
    with psycopg.connect(database.url(), autocommit=True) as connection:
        connection.execute("create role authenticated nologin noinherit")
        try:
            connection.execute(Path(__file__).with_name("supabase.sql").read_text())
            for user, name in [(ADA, "Ada"), (BOB, "Bob")]:
                connection.execute("insert into auth.users values (%s, %s)", [user, Jsonb({"name": name})])
            insert = "insert into documents (content, metadata, embedding) values (%s, %s, %s) returning owner"
            for text, vector in VECTORS.items():
                assert request(connection, ADA, insert, text, Jsonb({"kind": KINDS[text]}), str(vector)) == [ADA]
            yield connection
            connection.execute("drop schema public, auth cascade")
        finally:
            connection.execute("drop owned by authenticated; drop role authenticated")


def test_user_management(project: psycopg.Connection) -> None:
    assert request(project, BOB, "update profiles set name = 'Robert' returning updated_at is not null") == [True]
    assert request(project, BOB, "select name from profiles order by name") == ["Ada", "Robert"]
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        request(project, BOB, "insert into documents (owner) values (%s) returning id", ADA)
    project.execute("delete from auth.users")
    assert project.execute("select count(*) from documents").fetchall() == [(0,)]


def test_match_documents(project: psycopg.Connection) -> None:
    search = "select content from match_documents(query_embedding := %s, filter := %s)"
    assert request(project, ADA, search, str(QUERY), '{"kind": "pet"}') == [CAT, KITTEN, DOG]
    assert request(project, BOB, search, str(QUERY), "{}") == []


def test_hybrid_search(project: psycopg.Connection) -> None:
    search = "select content from hybrid_search('trains', %s, 2, text_weight => %s)"
    assert request(project, ADA, search, str(QUERY), 1) == [TRAIN, CAT]
    assert request(project, ADA, search, str(QUERY), 0) == [CAT, KITTEN]
    assert request(project, BOB, search, str(QUERY), 1) == []
