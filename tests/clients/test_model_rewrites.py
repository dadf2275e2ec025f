"""An embedding column that is added while the same ALTER TABLE changes its input."""

import os
from collections.abc import Iterator

import model_mocks
import psycopg
import pytest
from harness import nodes, servers
from model_mocks import KEY, Provider

pytestmark = pytest.mark.skipif("QUIVER_TEST_DSN" in os.environ, reason="PostgreSQL has no models")


@pytest.fixture(scope="module")
def mock() -> Iterator[Provider]:
    with model_mocks.provider() as provider:
        yield provider


@pytest.fixture(scope="module")
def server(mock: Provider, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Server]:
    folder = str(tmp_path_factory.mktemp("rewrites"))
    with servers.quiver(nodes.binary(), folder, options=["--models-from", f"{mock.url}/v1"]) as started:
        yield started


def test_a_new_embedding_reads_the_converted_text(admin: psycopg.Connection, mock: Provider) -> None:
    access = f"endpoint = '{mock.url}/v1', api_key = '{KEY}'"
    admin.execute(f"CREATE MODEL m (provider = 'openai', model = 'mock', {access})")
    admin.execute("CREATE TABLE docs (body text); INSERT INTO docs VALUES ('old')")
    add = "ADD {} vector(4) GENERATED ALWAYS AS (embed('m', {})) STORED".format
    admin.execute("ALTER TABLE docs ALTER body TYPE text USING body || ' and new', " + add("v", "body"))
    assert admin.execute("SELECT v = embed('m', 'old and new') FROM docs").fetchall() == [(True,)]
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        admin.execute("ALTER TABLE docs ADD tag text DEFAULT random()::text, " + add("w", "tag"))
