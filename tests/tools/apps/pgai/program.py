"""pgai: its library and a vectorizer, whose trigger fills a queue. The worker is left out, because it needs PyTorch."""

import os

import pgai
import psycopg
from animals import CAT, DOG, TRAIN, VECTORS

for _ in range(2):
    pgai.install(os.environ["DATABASE_URL"])

with psycopg.connect(autocommit=True) as connection:
    connection.execute("CREATE TABLE notes (id int PRIMARY KEY, body text NOT NULL)")
    connection.execute("INSERT INTO notes VALUES (1, %s), (2, %s)", [CAT, DOG])
    [(vectorizer,)] = connection.execute("""
        SELECT ai.create_vectorizer(
            'notes'::regclass,
            loading => ai.loading_column('body'),
            embedding => ai.embedding_ollama('fixed', 3),
            destination => ai.destination_table('chunks')
        )
    """)
    status = "SELECT source_table, pending_items FROM ai.vectorizer_status"
    assert connection.execute(status).fetchall() == [("public.notes", 2)]
    connection.execute("INSERT INTO notes VALUES (3, %s)", [TRAIN])
    connection.execute("UPDATE notes SET body = upper(body) WHERE id = 1")
    assert connection.execute(status).fetchall() == [("public.notes", 4)]

    for key, text in enumerate([CAT, DOG, TRAIN], start=1):
        connection.execute(
            "INSERT INTO chunks_store (id, chunk_seq, chunk, embedding) VALUES (%s, 0, %s, %s)",
            [key, text, str(VECTORS[text])],
        )
    connection.execute("DELETE FROM notes WHERE id = 2")
    nearest = "SELECT body FROM chunks ORDER BY embedding <=> '[1,0,0]'"
    assert connection.execute(nearest).fetchall() == [(CAT.upper(),), (TRAIN,)]
    connection.execute("TRUNCATE notes")
    assert connection.execute(nearest).fetchall() == []

    connection.execute("SELECT ai.drop_vectorizer(%s, drop_all => true)", [vectorizer])
    assert connection.execute(status).fetchall() == []
    assert connection.execute("SELECT to_regclass('chunks_store')").fetchall() == [(None,)]
