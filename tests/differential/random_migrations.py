"""Draws DDL statements for the objects that a database has. The names are few, so that they clash between schemas, kinds and scopes."""

import random
import re

SCHEMAS = ["public", "north", "south", "east"]
RELATIONS = ["t", "u", "v", "w", "x", '"Y z"']
COLUMNS = ["a", "b", "c", "d", "t", '"E f"']
TYPES = ["state", "pair", "size", "t"]
FUNCTIONS = ["f", "g", "a"]
LABELS = ["new", "old", "odd", "it''s"]

CLEAN = f"DROP SCHEMA IF EXISTS {', '.join(SCHEMAS)} CASCADE; CREATE SCHEMA public; SET search_path = north, public"

SETUP = """
CREATE SCHEMA north; CREATE SCHEMA south;
CREATE TYPE north.state AS ENUM ('new', 'old'); CREATE TYPE south.state AS ENUM ('old', 'new');
CREATE TYPE public.pair AS (a int, b int); CREATE DOMAIN public.size AS int CHECK (VALUE < 1000);
CREATE SEQUENCE south.x;
CREATE TABLE north.t (a int PRIMARY KEY, b int, s north.state, p public.pair);
CREATE TABLE public.u (a int, c int, s south.state); CREATE TABLE south.t (b int, d int);
INSERT INTO north.t VALUES (1, 2, 'new', (3, 4)), (2, 1, 'old', (5, 6)), (3, 3, NULL, NULL);
INSERT INTO public.u VALUES (1, 3, 'old'), (2, 2, 'new'), (4, 1, 'new'); INSERT INTO south.t VALUES (2, 1), (3, 5);
CREATE FUNCTION north.f(numeric) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 10 + $1::int';
CREATE FUNCTION public.f(bigint) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 20 + $1::int';
CREATE FUNCTION public.g() RETURNS SETOF public.pair LANGUAGE sql STABLE AS 'SELECT 7, 8';
CREATE FUNCTION public.fired() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'
"""

OWN = "IN (SELECT oid FROM pg_namespace WHERE nspname IN ('public', 'north', 'south', 'east'))"

# Each row has a kind, a name as the search path finds it, and the name of a part.
# An enum earlier in the search path can hide a composite type, so that is named as a type.
NAME = "CASE relkind WHEN 'c' THEN reltype::regtype::text ELSE c.oid::regclass::text END"
OBJECTS = f"""
SELECT 'relation ' || relkind::text, {NAME}, '' FROM pg_class c WHERE relnamespace {OWN}
UNION ALL SELECT CASE WHEN atttypid = 23 THEN 'int' WHEN typtype = 'e' THEN 'enum' WHEN typtype = 'c' THEN 'row' ELSE 'other' END,
    {NAME}, quote_ident(attname)
  FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_type t ON t.oid = atttypid
  WHERE relnamespace {OWN} AND relkind <> 'i' AND relkind <> 'S' AND attnum > 0 AND NOT attisdropped
UNION ALL SELECT 'type ' || typtype::text, oid::regtype::text, '' FROM pg_type WHERE typnamespace {OWN} AND typtype IN ('e', 'd')
UNION ALL SELECT 'function', oid::regprocedure::text, '' FROM pg_proc WHERE pronamespace {OWN} AND proname <> 'fired'
UNION ALL SELECT 'schema', nspname::text, '' FROM pg_namespace WHERE oid {OWN}
ORDER BY 1, 2, 3
"""

# In a template, T and U are tables or views, and B is a table. A lower-case letter after one is a column of it: an integer (i, j),
# an enum (e), a composite value (p) or any column (c). The other capitals are listed in `Database.fill`.
QUERIES = [
    "SELECT * FROM {T}",
    "SELECT {Ti}, {Tj} + 1 AS {COLUMN} FROM {T} WHERE {Ti} > 1",
    "SELECT {Ti} AS one, {Ui} AS two FROM {T} JOIN {U} ON {Tj} = {Uj}",
    "SELECT l.*, r.{Ui} AS other FROM {T} l LEFT JOIN {U} r ON l.{Ti} = r.{Uj}",
    "SELECT {Ti} FROM {T} WHERE EXISTS (SELECT * FROM {U} WHERE {Ui} = {Tj})",
    "SELECT (SELECT max({Ui} + {Ti}) FROM {U} t) AS most FROM {T} t",
    "SELECT * FROM {T} l JOIN {U} r USING ({Ti})",
    "SELECT {Ti} FROM {T} l FULL JOIN {U} r USING ({Ti})",
    "SELECT count(*) FROM {T} l NATURAL JOIN {U} r",
    "SELECT * FROM (SELECT * FROM {T}) s WHERE s.{Ti} < 3",
    "WITH t AS (SELECT {Ti} FROM {T}) SELECT t.{Ti}, (SELECT count(*) FROM {U}) FROM t",
    "SELECT one FROM {T} r (one)",
    "SELECT {Ti} % 2 AS {COLUMN}, count(*) FROM {T} GROUP BY 1 ORDER BY {COLUMN}",
    "SELECT {Ti} % 2 AS {COLUMN} FROM {T} GROUP BY {COLUMN}",
    "SELECT {Ti} AS {COLUMN} FROM {T} ORDER BY {Tj} DESC NULLS LAST, 1 LIMIT 2",
    "SELECT {Ti} FROM {T} UNION SELECT {Ui} FROM {U}",
    "SELECT to_jsonb(t)::text AS whole FROM {T} t",
    "SELECT ROW(r.*)::text AS whole FROM {T} r",
    "SELECT {CALL}({Ti}) FROM {T}",
    "SELECT s.* FROM (SELECT {CALL}({Ti}), {Ti} AS given FROM {T}) s",
    "SELECT * FROM {T} r, LATERAL {CALL}(r.{Ti})",
    "SELECT * FROM {CALL}()",
    "SELECT {Te}, {Te} = '{LABEL}' AS is_it, '{LABEL}' AS plain FROM {T}",
    "SELECT {Ti} FROM {T} WHERE {Te} IN ('{LABEL}', 'old') OR {Te} = ANY ('{{new}}')",
    "SELECT '{LABEL}'::{ENUM}::text AS label",
    "SELECT ({Tp}).{ATTRIBUTE} FROM {T}",
    "SELECT (ROW(1, 2)::{COMPOSITE}).{ATTRIBUTE} AS field",
    "SELECT {Ti}::{DOMAIN} + 0 AS checked FROM {T}",
    "SELECT relname::text FROM pg_class WHERE oid = '{T}'::regclass",
]

DEFINITIONS = [
    "CREATE VIEW {SCHEMA}.{RELATION} AS {QUERY}",
    "CREATE VIEW {RELATION} AS {QUERY}",
    "CREATE VIEW {SCHEMA}.{RELATION} AS {QUERY}",
    "CREATE MATERIALIZED VIEW {SCHEMA}.{RELATION} AS {QUERY}",
    "ALTER TABLE {B} ADD CONSTRAINT k{N} CHECK ({CALL}({Bi}) <> {Bj} + 100)",
    "ALTER TABLE {B} ADD CONSTRAINT k{N} CHECK ({Be} <> '{LABEL}' OR {Bi} < 100)",
    "ALTER TABLE {B} ALTER {Bi} SET DEFAULT {CALL}({N})",
    "ALTER TABLE {B} ALTER {Bi} SET DEFAULT nextval('{SEQUENCE}') * 0 + 50",
    "ALTER TABLE {B} ALTER {Be} SET DEFAULT '{LABEL}'",
    "ALTER TABLE {B} ADD {COLUMN} int GENERATED ALWAYS AS ({CALL}({Bi})) STORED",
    "CREATE INDEX i{N} ON {B} ({CALL}({Bi})) WHERE {Bj} > 0",
    "CREATE INDEX i{N} ON {B} ({Bi}) WHERE {Be} = '{LABEL}'",
    "CREATE POLICY p{N} ON {B} USING ({Bi} IN (SELECT {Ui} FROM {U}) AND {CALL}({Bj}) > 0)",
    "CREATE POLICY p{N} ON {B} USING ({Be} = '{LABEL}')",
    "CREATE TRIGGER r{N} BEFORE INSERT ON {B} FOR EACH ROW WHEN ({CALL}(new.{Bi}) > 60) EXECUTE FUNCTION public.fired()",
    "ALTER DOMAIN {DOMAIN} ADD CONSTRAINT k{N} CHECK ({CALL}(VALUE) < 900)",
]

CHANGES = [
    "ALTER TABLE {T} RENAME TO {RELATION}",
    "ALTER TABLE {T} SET SCHEMA {SCHEMA}",
    "ALTER TABLE {T} RENAME {Tc} TO {COLUMN}",
    "ALTER TABLE {B} RENAME {Bc} TO {COLUMN}",
    "ALTER TABLE {B} ADD {COLUMN} int DEFAULT {N}",
    "ALTER TABLE {B} ADD {COLUMN} int DEFAULT 2",
    "ALTER TABLE {B} DROP {Bc} {CASCADE}",
    "ALTER TABLE {B} ALTER {Bi} TYPE bigint",
    "ALTER SCHEMA {OLD_SCHEMA} RENAME TO {SCHEMA}",
    "ALTER SEQUENCE {SEQUENCE} RENAME TO {RELATION}",
    "ALTER TYPE {ENUM} RENAME VALUE '{LABEL}' TO '{NEW_LABEL}'",
    "ALTER TYPE {ANY_TYPE} RENAME TO {TYPE}",
    "ALTER TYPE {ANY_TYPE} SET SCHEMA {SCHEMA}",
    "ALTER TYPE {COMPOSITE} RENAME ATTRIBUTE {ATTRIBUTE} TO {COLUMN}",
    "ALTER FUNCTION {FUNCTION} RENAME TO {NEW_FUNCTION}",
    "ALTER FUNCTION {FUNCTION} SET SCHEMA {SCHEMA}",
    "CREATE SCHEMA {SCHEMA}",
    "CREATE TABLE {SCHEMA}.{RELATION} AS SELECT {N} AS a, 1 AS b",
    "CREATE TYPE {SCHEMA}.{TYPE} AS ENUM ('odd', 'new', 'old')",
    "CREATE FUNCTION {SCHEMA}.{NEW_FUNCTION}(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT {N} + $1'",
    "DROP TABLE {B} {CASCADE}",
    "DROP VIEW {VIEW} {CASCADE}",
    "DROP TYPE {ANY_TYPE} {CASCADE}",
    "DROP FUNCTION {FUNCTION} {CASCADE}",
    "DROP SEQUENCE {SEQUENCE} {CASCADE}",
    "DROP SCHEMA {OLD_SCHEMA} {CASCADE}",
    "SET search_path = {SCHEMA}, {OLD_SCHEMA}, public",
]

# Released versions accept the present name of a function or a type as its new name, which PostgreSQL refuses.
SAME_NAME = re.compile(r"ALTER (FUNCTION|TYPE) (\w+\.)?(\w+)(\(.*\))? RENAME TO \3$")

COLUMN_KINDS = {"i": ["int"], "j": ["int"], "e": ["enum"], "p": ["row"], "c": ["int", "enum", "row", "other"]}


class Database:
    """The objects of a database, from the rows of OBJECTS."""

    def __init__(self, rows, draw: random.Random):
        self.rows, self.draw = rows, draw

    def names(self, *kinds):
        return [name for kind, name, _ in self.rows if kind in kinds]

    def parts(self, relation, kinds):
        return [part for kind, name, part in self.rows if name == relation and kind in kinds]

    def statement(self, templates, number):
        """A statement from one of the templates for which there are objects."""
        while True:
            try:
                sql = self.fill(self.draw.choice(templates), {"N": str(number)})
                if not SAME_NAME.match(sql):
                    return sql
            except IndexError:
                if not self.names("relation r"):
                    return f"CREATE TABLE IF NOT EXISTS {self.draw.choice(RELATIONS)} (a int, b int)"

    def fill(self, template, chosen):
        readable = self.names("relation r", "relation v", "relation m")
        choices = {
            "T": readable,
            "U": readable,
            "B": self.names("relation r"),
            "VIEW": self.names("relation v"),
            "SEQUENCE": self.names("relation S"),
            "COMPOSITE": self.names("relation c"),
            "ENUM": self.names("type e"),
            "DOMAIN": self.names("type d"),
            "ANY_TYPE": self.names("type e", "type d", "relation c"),
            "FUNCTION": self.names("function"),
            "CALL": [name.split("(")[0] for name in self.names("function")],
            # The function of the triggers stays in the schema public.
            "OLD_SCHEMA": [name for name in self.names("schema") if name != "public"],
            "SCHEMA": SCHEMAS[:3] * 3 + SCHEMAS[3:],
            "RELATION": RELATIONS,
            "COLUMN": COLUMNS,
            "TYPE": TYPES,
            "NEW_FUNCTION": FUNCTIONS,
            "LABEL": LABELS[:2] * 3 + LABELS[2:],
            "NEW_LABEL": LABELS,
            "CASCADE": ["", "CASCADE"],
        }

        def value(key):
            if key in chosen:
                return chosen[key]
            if key == "QUERY":
                return self.fill(self.draw.choice(QUERIES), chosen)
            if key == "ATTRIBUTE":
                options = self.parts(value("COMPOSITE"), ["int"])
            else:
                options = choices[key] if key in choices else self.parts(value(key[0]), COLUMN_KINDS[key[1]])
            return chosen.setdefault(key, self.draw.choice(options))

        filled = re.sub(r"(?<!{){(\w+)}", lambda found: value(found[1]), template)
        return filled.replace("{{", "{").replace("}}", "}")
