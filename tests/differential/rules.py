"""The differences that have a reason: each is a line of docs/reference/compatibility.md, and is as narrow as can be said.

A rule looks at one statement and both answers and says whether it explains how they differ. A rule that explains nothing in a run
of all statements fails that run.
"""

import math
import re
import struct
from collections.abc import Callable
from dataclasses import dataclass, replace

from edges import EDGES
from harness.answers import Answer, Statement


@dataclass(frozen=True)
class Rule:
    """`explains` is asked only about statements whose answers differ."""

    reason: str
    explains: Callable[[Statement, Answer, Answer], bool]


def same_but_for(equal: Callable[[bytes | None, bytes | None, str], bool]) -> Callable[[Statement, Answer, Answer], bool]:
    """Both answered with the same columns and as many rows, and each pair of values is the same or `equal`."""

    def explains(_: Statement, reference: Answer, quiver: Answer) -> bool:
        if reference.sqlstate or quiver.sqlstate or reference.types != quiver.types or len(reference.rows) != len(quiver.rows):
            return False
        return all(
            a == b or equal(a, b, ty)
            for one, other in zip(reference.rows, quiver.rows)
            for a, b, ty in zip(one, other, reference.types)
        )

    return explains


def refused(pattern: str, sqlstate: str, message: str = "") -> Callable[[Statement, Answer, Answer], bool]:
    """Quiver refuses statements of this text with this SQLSTATE and a message that begins so."""
    matcher = re.compile(pattern)

    def explains(statement: Statement, _: Answer, quiver: Answer) -> bool:
        said = quiver.sqlstate == sqlstate and (quiver.message or "").startswith(message)
        return said and matcher.search(statement.text) is not None

    return explains


ROUNDED_BY_LIBRARY = re.compile(r"\b(cbrt|erfc?)\(|\|\|/")


def rounded_by_library(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """PostgreSQL returns what the C library gives, which may be the neighbouring double."""
    return ROUNDED_BY_LIBRARY.search(statement.text) is not None and same_or_beside(statement, reference, quiver)


def beside(a: bytes | None, b: bytes | None, ty: str) -> bool:
    if a is None or b is None or ty != "double precision":
        return False
    try:
        one, other = float(a), float(b)
    except ValueError:
        if len(a) != 8 or len(b) != 8:
            return False
        (one,), (other,) = struct.unpack(">d", a), struct.unpack(">d", b)
    return abs(one - other) <= math.ulp(one)


same_or_beside = same_but_for(beside)


ZEROS = {b"0", b"-0"}


def sign_of_zero(a: bytes | None, b: bytes | None, ty: str) -> bool:
    return ty in ("real", "double precision") and a in ZEROS and b in ZEROS


DIFFERENT = re.compile(r"\bDISTINCT\b|\bUNION (?!ALL)|\bGROUP BY\b|\bINTERSECT\b|\bEXCEPT\b")


def blanks_of_different(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    return DIFFERENT.search(statement.text) is not None and but_for_blanks(statement, reference, quiver)


def blanks_at_end(a: bytes | None, b: bytes | None, ty: str) -> bool:
    return ty == "character" and a is not None and b is not None and a.rstrip(b" ") == b


but_for_blanks = same_but_for(blanks_at_end)


def negative_zero_first(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """The rows of 0 and -0, whose ids are 2 and 3, have changed places."""
    if statement.topic not in ("clauses over float4", "clauses over float8") or not statement.text.endswith("ORDER BY v, id"):
        return False
    other = {(b"2",): (b"3",), (b"3",): (b"2",)}
    return replace(reference, rows=tuple(other.get(it, it) for it in reference.rows)) == quiver


def sign_of_nan(a: bytes | None, b: bytes | None, ty: str) -> bool:
    """Only the binary form has one."""
    return ty == "double precision" and {a, b} == {bytes.fromhex("7ff8000000000000"), bytes.fromhex("fff8000000000000")}


def any_of_different(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """Either of the two values that the statement reads, which are the first edges of their type."""
    found = re.fullmatch(r"aggregate any_value\((\w+)\) distinct", statement.topic)
    if not found or replace(reference, rows=quiver.rows) != quiver:
        return False
    return quiver.rows in [((it.encode(),),) for it in EDGES[found[1]][:2]]


# Years or weeks at the ends of integer, and seconds that no interval holds, as constants or as rows of their tables.
OVERFLOWING_INTERVAL = r"^SELECT make_interval\(('-?214748364[78]'|t0\.v.* t0\.id = [56]\b|.*'(1e15|1\.7976931348623157e308)'::float8\)|.*t6\.id = [46]\b)"


def far_interval_as_date(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """PostgreSQL counts its days in 32 bits, which wrap around."""
    is_far = statement.text == "SELECT to_char('178000000 years'::interval, 'Q WW IW J'::text)"
    return is_far and replace(reference, rows=quiver.rows) == quiver


def part_of_far_date(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """PostgreSQL makes a timestamp of the date first."""
    is_far = statement.topic == "function date_part(text, date)" and reference.message == "date out of range for timestamp"
    return is_far and (quiver.types == ("double precision",) or (quiver.message or "").startswith("unit "))


def escape_of_no_text(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """PostgreSQL makes a text of a pattern with an ESCAPE, and finds no operator then."""
    if not re.match(r"operator does not exist: (bytea|bit) ~~ text", reference.message or ""):
        return False
    if statement.text.endswith("ESCAPE 'xx'"):
        return quiver.sqlstate == "22025"
    return statement.text.endswith("::bytea LIKE 'a!%' ESCAPE '!'") and quiver.rows == ((b"f",),)


def array_of_plain_items(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """The same answer, but that arrays of strings are `text[]`, and those of bits have no length."""
    plain = {"character varying[]": "text[]", "character[]": "text[]"}
    types = [re.sub(r"\[\]\(\d+\)$", "[]", it) for it in reference.types]
    is_written = re.match(r"SELECT ARRAY\['[^']*'::(varchar|bpchar|char|bit)(\(\d+\))?, ", statement.text) is not None
    return is_written and replace(reference, types=tuple(plain.get(it, it) for it in types)) == quiver


def json_compared_when_prepared(statement: Statement, reference: Answer, quiver: Answer) -> bool:
    """PostgreSQL has the same error when the statement runs."""
    return statement.describe and quiver.message == "could not identify a comparison function for type json"


RULES: list[Rule] = [
    Rule("cbrt and erf: the last bit", rounded_by_library),
    Rule("timestamps end before the year 294247", refused("294276-12-31", "22008")),
    Rule("the sign of a zero", same_but_for(sign_of_zero)),
    Rule("ORDER BY: -0 comes first", negative_zero_first),
    Rule("the sign of NaN", same_but_for(sign_of_nan)),
    Rule("any_value of different values: any of them", any_of_different),
    Rule("make_interval does not wrap around", refused(OVERFLOWING_INTERVAL, "22008", "interval out of range")),
    Rule("to_char of an interval does not wrap around", far_interval_as_date),
    Rule("date_part of a date after the last timestamp", part_of_far_date),
    Rule("LIKE with ESCAPE over bytea and bit strings", escape_of_no_text),
    Rule("ARRAY[…] of strings is text[], of bits without their length", array_of_plain_items),
    Rule("greatest of json is refused when it is prepared", json_compared_when_prepared),
    Rule("different values of char without a length: no blanks at the end", blanks_of_different),
    Rule("arrays of more than one dimension", refused("", "0A000", "a multidimensional array in place of")),
    Rule("DISTINCT in sums of intervals", refused("DISTINCT", "0A000", "an aggregate of different values of intervals")),
    Rule("normalize, to_ascii", refused(r"\b(is_normalized|to_ascii)\(", "0A000")),
    Rule("functions for PostgreSQL's own use", refused(r"\binterval_avg\(", "0A000")),
    Rule("DISTINCT in an aggregate of two arguments", refused(r"\w+\(DISTINCT \w+, ", "0A000", "DISTINCT ")),
]
