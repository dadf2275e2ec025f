"""Clients and files in other encodings than the server's: what comes in, what goes out, what cannot be converted."""

import psycopg
import pytest
from psycopg.types.json import Json

SAMPLES = {
    "LATIN1": "Größe é",
    "LATIN9": "12 € œ",
    "WIN1252": "“quoted” €",
    "WIN1251": "Привет",
    "KOI8R": "Привет",
    "WIN866": "Привет",
    "ISO_8859_7": "Καλημέρα",
    "SJIS": "表示ソ",
    "EUC_JP": "日本語ｱ",
    "EUC_KR": "한국어",
    "UHC": "뷁",
    "BIG5": "成功",
    "GBK": "镕基",
    "GB18030": "汉字 😀",
}
CODECS = {"WIN866": "cp866", "ISO_8859_7": "iso8859_7", "KOI8R": "koi8_r", "SJIS": "cp932", "UHC": "cp949"}


def codec(encoding: str) -> str:
    return CODECS.get(encoding, encoding.replace("WIN", "cp").replace("LATIN9", "iso8859_15"))


@pytest.fixture
def connect(server):
    """Connections that begin with an encoding, as psql's do in a console of its kind."""
    opened = []

    def connect(encoding: str) -> psycopg.Connection:
        opened.append(psycopg.connect(server.url(), client_encoding=encoding, autocommit=True))
        return opened[-1]

    yield connect
    for connection in opened:
        connection.close()


@pytest.mark.slow(share=3)
@pytest.mark.parametrize("encoding", SAMPLES)
def test_text_comes_and_goes_in_the_clients_encoding(connect, encoding):
    text = SAMPLES[encoding]
    connection = connect(encoding)
    assert connection.execute("SHOW client_encoding").fetchone() == (encoding,)
    assert connection.execute("SELECT pg_client_encoding()").fetchone() == (encoding,)
    connection.execute("CREATE TABLE words (id int, word text)")
    # In the statement, and as a parameter in each format.
    connection.execute(f"INSERT INTO words VALUES (1, '{text}')".encode(codec(encoding)))
    connection.execute("INSERT INTO words VALUES (2, %s), (3, %b)", [text, text])
    for binary in [False, True]:
        cursor = connection.cursor(binary=binary)
        assert cursor.execute("SELECT word FROM words ORDER BY id").fetchall() == [(text,)] * 3
        if binary:
            # psycopg takes the second byte of a character for a backslash where an array is text.
            assert cursor.execute("SELECT array_agg(word) FROM words").fetchone() == ([text] * 3,)
        assert cursor.execute("SELECT %s::jsonb", [Json([text], dumps=lambda it: f'["{it[0]}"]')]).fetchone() == (
            [text],
        )
    cursor = connection.execute(f'SELECT 1 AS "{text}"'.encode(codec(encoding)))
    assert cursor.description[0].name == text
    # Another client sees the same characters.
    assert connect("UTF8").execute("SELECT count(DISTINCT word), min(word) FROM words").fetchone() == (1, text)


@pytest.mark.slow(share=3)
@pytest.mark.parametrize("encoding", SAMPLES)
@pytest.mark.parametrize("form", ["text", "csv"])
def test_copy_is_in_the_clients_encoding_or_a_given_one(connect, encoding, form):
    text = SAMPLES[encoding]
    line = f"1{',' if form == 'csv' else chr(9)}{text}\n"
    for client, option in [(encoding, ""), ("UTF8", f", ENCODING '{encoding}'")]:
        connection = connect(client)
        connection.execute("DROP TABLE IF EXISTS words")
        connection.execute("CREATE TABLE words (id int, word text)")
        with connection.cursor().copy(f"COPY words FROM STDIN (FORMAT {form}{option})") as copy:
            for byte in line.encode(codec(encoding)):
                copy.write(bytes([byte]))
        assert connection.execute("SELECT * FROM words").fetchall() == [(1, text)]
        with connection.cursor().copy(f"COPY words TO STDOUT (FORMAT {form}{option})") as copy:
            assert b"".join(copy) == line.encode(codec(encoding))


def test_what_cannot_be_converted_is_an_error_and_the_session_goes_on(connect):
    connection = connect("LATIN1")
    missing = 'character with byte sequence 0xe2 0x82 0xac in encoding "UTF8" has no equivalent in encoding "LATIN1"'
    with pytest.raises(psycopg.errors.UntranslatableCharacter, match=missing):
        connection.execute("SELECT chr(8364)")
    with pytest.raises(psycopg.errors.UntranslatableCharacter):
        connection.execute("SELECT 1 AS a, chr(8364) FROM generate_series(1, 10)", prepare=True)
    connection.execute("CREATE TABLE words (word text)")
    with pytest.raises(psycopg.errors.UntranslatableCharacter):
        connection.execute("INSERT INTO words VALUES (chr(8364)) RETURNING word")
    assert connection.execute("SELECT count(*) FROM words").fetchone() == (0,)
    connection = connect("SJIS")
    with pytest.raises(psycopg.errors.CharacterNotInRepertoire, match='for encoding "SJIS": 0x81 0x20'):
        connection.execute(b"SELECT '\x81 '")
    wrong = pytest.raises(psycopg.errors.CharacterNotInRepertoire)
    with wrong as error, connection.cursor().copy("COPY words FROM STDIN") as copy:
        copy.write(b"a\nb\n\x81 \n")
    assert error.value.diag.context == "COPY words, line 3"
    assert connection.execute("SELECT 1").fetchone() == (1,)


def test_a_session_changes_its_encoding(connect):
    connection = connect("UTF8")
    for name, shown in [("latin1", "LATIN1"), ("Windows-1252", "WIN1252"), ("shift_jis", "SJIS"), ("unicode", "UTF8")]:
        connection.execute(f"SET client_encoding = '{name}'")
        assert connection.info.parameter_status("client_encoding") == shown
    connection.execute("SET NAMES 'latin1'")
    assert connection.execute("SELECT 'é'").fetchone() == ("é",)
    with connection.transaction(force_rollback=True):
        connection.execute("SET client_encoding = 'WIN1251'")
        assert connection.execute("SELECT 'я'").fetchone() == ("я",)
    assert connection.execute("SELECT 'é'").fetchone() == ("é",)
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        connection.execute("SET client_encoding = 'foo'")
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        connection.execute("SET client_encoding = 'MULE_INTERNAL'")


def test_functions_know_the_same_encodings(connect):
    connection = connect("UTF8")
    for statement, answer in [
        ("SELECT convert_to('表', 'SJIS')", b"\x95\x5c"),
        ("SELECT convert_from('\\x955c', 'SJIS')", "表"),
        ("SELECT convert('\\xe9', 'LATIN1', 'UTF8')", b"\xc3\xa9"),
        ("SELECT pg_encoding_to_char(24)", "WIN1252"),
        ("SELECT pg_char_to_encoding('latin1')", 8),
    ]:
        assert connection.execute(statement).fetchone() == (answer,), statement


@pytest.mark.parametrize("encoding", ["UTF8", "EUC_JP", "SJIS", "BIG5", "GBK", "UHC", "GB18030", "JOHAB"])
def test_backslash_quote_is_enforced(connect, encoding):
    connection = connect(encoding)
    # The first mode lets the statements into the plan cache.
    for mode, is_allowed in [("on", True), ("safe_encoding", encoding in ("UTF8", "EUC_JP")), ("off", False)]:
        connection.execute(f"SET backslash_quote = {mode}")
        for statement in [rb"SELECT E'a\'b'", rb"DO $$ BEGIN PERFORM E'a\'b'; END $$"] * 3:
            for result in [connection.pgconn.exec_(statement), connection.pgconn.exec_params(statement, [])]:
                assert result.error_field(ord("C")) == (None if is_allowed else b"22P06"), (mode, statement)
        assert connection.execute(r"SELECT E'a\\', 'b\', E'c''d'").fetchone() == ("a\\", "b\\", "c'd")
