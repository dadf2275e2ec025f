"""The types of full-text search through drivers: text and binary forms, parameters, COPY and client encodings."""

import asyncio
import struct

import asyncpg
import psycopg
import pytest
from psycopg import errors

# The text and the binary form of a value of each type, as PostgreSQL sends them.
FORMS = {
    "tsvector": ("'café':1A,3 'z'", struct.pack("!i6sHHH2sH", 2, "café".encode(), 2, 0xC001, 3, b"z", 0)),
    "tsquery": ("'é':*B <2> !'z'", b"\0\0\0\4" + b"\2\4\0\2" + b"\2\1" + b"\1\0\0z\0" + b"\1\4\1" + "é\0".encode()),
    "jsonpath": ('$."é"', b"\1" + '$."é"'.encode()),
    "regconfig": ("simple", struct.pack("!I", 3748)),
    "regdictionary": ("simple", struct.pack("!I", 3765)),
}


def echo(connection, name: str, value: bytes, sent: int, returned: int) -> bytes:
    """Sends a parameter in one format, and returns it in another. Format 0 is text, and 1 is binary."""
    result = connection.pgconn.exec_params(f"SELECT $1::{name}".encode(), [value], None, [sent], returned)
    if result.error_message:
        raise errors.error_from_result(result)
    return result.get_value(0, 0)


@pytest.fixture
def documents(admin):
    admin.execute("CREATE TABLE documents (id int PRIMARY KEY, body text)")
    admin.execute("INSERT INTO documents VALUES (1, 'running cats'), (2, 'laufende Katzen'), (3, NULL)")


@pytest.mark.parametrize("name", FORMS)
def test_text_and_binary_forms(admin, name):
    text, binary = FORMS[name]
    assert echo(admin, name, text.encode(), 0, 1) == binary
    assert echo(admin, name, binary, 1, 0) == text.encode()


@pytest.mark.parametrize("name", ["tsvector", "tsquery", "jsonpath"])
def test_binary_forms_follow_the_client_encoding(admin, name):
    text, binary = FORMS[name]
    binary = binary.replace("é".encode(), b"\xe9")
    # Later tests share the connection.
    with admin.transaction():
        admin.execute("SET LOCAL client_encoding = 'LATIN1'")
        assert echo(admin, name, text.encode("latin1"), 0, 1) == binary
        assert echo(admin, name, binary, 1, 0) == text.encode("latin1")


@pytest.mark.parametrize("name", ["tsvector", "tsquery", "regconfig"])
def test_a_truncated_binary_value_is_refused(admin, name):
    binary = FORMS[name][1]
    for length in range(len(binary)):
        with pytest.raises(psycopg.DatabaseError):
            echo(admin, name, binary[:length], 1, 0)
    assert echo(admin, name, binary, 1, 1) == binary


@pytest.mark.parametrize("form", ["text", "csv", "binary"])
def test_copy(admin, form):
    admin.execute(f"CREATE TABLE forms ({', '.join(f'{name} {name}' for name in FORMS)}, several tsvector[])")
    row = (*(text for text, _ in FORMS.values()), "{'a':1,NULL}")
    admin.execute("INSERT INTO forms VALUES (%s, %s, %s, %s, %s, %s)", row)
    with admin.cursor().copy(f"COPY forms TO STDOUT (FORMAT {form})") as copy:
        data = b"".join(bytes(piece) for piece in copy)
    with admin.cursor().copy(f"COPY forms FROM STDIN (FORMAT {form})") as copy:
        copy.write(data)
    columns = ", ".join(f"{name}::text" for name in [*FORMS, "several"])
    assert admin.execute(f"SELECT {columns} FROM forms").fetchall() == [row, row]


@pytest.mark.parametrize("binary", [False, True])
@pytest.mark.parametrize("language", ["%(language)s", "%(language)s::regconfig", "%(language)s::text::regconfig"])
def test_the_configuration_as_a_parameter(admin, documents, language, binary):
    query = f"SELECT id FROM documents WHERE to_tsvector({language}, body) @@ plainto_tsquery({language}, %(words)s)"
    searches = [("english", "cat", [(1,)])] * 3 + [
        ("german", "Katze", [(2,)]),
        ("simple", "cat", []),
        (None, "cat", []),
    ]
    for name, words, expected in searches * 2:
        found = admin.execute(query, {"language": name, "words": words}, prepare=True, binary=binary)
        assert found.fetchall() == expected
    with pytest.raises(errors.UndefinedObject):
        admin.execute(query, {"language": "klingon", "words": "a"}, prepare=True, binary=binary)


def test_asyncpg(server, documents):
    async def work():
        connection = await asyncpg.connect(server.url())
        try:
            statement = await connection.prepare(
                "SELECT to_tsvector($1, body), ts_rank($2, to_tsvector($1, body), $3), $3 || plainto_tsquery($4), $1 "
                "FROM documents WHERE to_tsvector($1, body) @@ $3"
            )
            rows = [await statement.fetch("english", [1, 1, 1, 1], "cat", "dogs") for _ in range(3)]
            words = await connection.fetch("SELECT word FROM ts_stat($1) ORDER BY 1", "SELECT 'b a'::tsvector")
            return [parameter.name for parameter in statement.get_parameters()], rows, words
        finally:
            await connection.close()

    types, runs, words = asyncio.run(work())
    assert types == ["regconfig", "float4[]", "tsquery", "text"]
    expected = ("'cat':2 'run':1", pytest.approx(0.6079271), "'cat' | 'dog'", "english")
    assert [[tuple(row) for row in rows] for rows in runs] == [[expected]] * 3
    assert [word for (word,) in words] == ["a", "b"]
