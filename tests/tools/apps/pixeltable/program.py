"""Pixeltable with an external database: computed columns, a view, an embedding index and versions."""

import os

import numpy as np
import pixeltable as pxt
from animals import CAT, DOG, KINDS, KITTEN, QUERY, TRAIN, VECTORS

os.environ["PIXELTABLE_DB_CONNECT_STR"] = os.environ["DATABASE_URL"]
os.environ["XDG_RUNTIME_DIR"] = os.environ["HOME"]

pxt.create_dir("zoo")
notes = pxt.create_table(
    "zoo.notes", {"text": pxt.String, "details": pxt.Json, "embedding": pxt.Array[(3,), pxt.Float]}
)
notes.add_computed_column(length=notes.text.len())
notes.insert(
    {"text": text, "details": {"kind": KINDS[text]}, "embedding": np.array(vector, np.float32)}
    for text, vector in VECTORS.items()
)
pets = pxt.create_view("zoo.pets", notes.where(notes.details.kind == "pet"))
pets.add_computed_column(loud=pets.text.upper())
assert pets.order_by(pets.length).collect()["loud"] == [DOG.upper(), CAT.upper(), KITTEN.upper()]

notes.add_embedding_index("embedding", precision="fp32")
similarity = notes.embedding.similarity(vector=np.array(QUERY, np.float32))
assert notes.order_by(similarity, asc=False).select(notes.text).limit(2).collect()["text"] == [CAT, KITTEN]

before = pxt.create_snapshot("zoo.before", notes)
notes.update({"details": {"kind": "pet"}}, where=notes.text == TRAIN)
assert pets.count() == 4
notes.delete(notes.length < 13)
assert pets.order_by(pets.text).collect()["text"] == [KITTEN, TRAIN]
notes.revert()
assert pets.count() == 4
assert before.where(before.text == TRAIN).collect()["details"] == [{"kind": "vehicle"}]

pxt.drop_dir("zoo", force=True)
assert pxt.list_tables() == []
