"""The values that columns hold and parameters take."""

import datetime
import random
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True, eq=False)
class Domain:
    """The values of a column in ascending order. `formula` is SQL for the value whose position replaces `#`."""

    type: str
    values: tuple[str, ...]
    formula: str = ""


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def listed(type_: str, values: Iterable[object]) -> Domain:
    texts = tuple(map(str, values))
    return Domain(type_, texts, f"(ARRAY[{', '.join(map(quoted, texts))}])[1 + #]::{type_}")


def integers(low: int, high: int) -> Domain:
    return Domain("int", tuple(map(str, range(low, high + 1))), f"{low} + #")


START = datetime.datetime(2024, 3, 1)
PREFIXES = ("", "A", "a", "ab", "b_", "é")

ID = integers(1, 3200)
OWNER = integers(1, 210)
GROUP = integers(0, 7)
NUMBER = integers(-10, 29)
BIG = listed("bigint", [-(2**63), -(2**53) - 1, -(2**31) - 1, -1, 0, 1, 2, 2**31, 2**53, 2**53 + 1, 2**63 - 1])
PRICE = Domain("numeric", tuple(f"{(it - 20) * 0.35:.2f}" for it in range(100)), "(# - 20) * 0.35")
# Sums of quarters are exact in any order. A negative zero is never stored, because either zero may represent a group.
FLOAT = listed("float8", ["-Infinity", *(it / 4 for it in range(-6, 14)), "Infinity", "NaN"])
TEXT = Domain(
    "text",
    tuple(f"{prefix}{digit}" for prefix in PREFIXES for digit in range(10)),
    f"(ARRAY[{', '.join(map(quoted, PREFIXES))}])[1 + # / 10] || # % 10",
)
BOOL = Domain("bool", ("false", "true"), "# = 1")
DATE = Domain("date", tuple(str(START.date() + datetime.timedelta(it)) for it in range(30)), "date '2024-03-01' + #")
# The range includes the start of daylight saving time in New York.
TIME = Domain(
    "timestamptz",
    tuple(f"{START + datetime.timedelta(minutes=90 * it)}+00" for it in range(400)),
    "timestamptz '2024-03-01 00:00+00' + # * interval '90 minutes'",
)
INTERVAL = listed("interval", ["-1 day", "0", "1", "1:30", "2", "1 day", "24 hours", "25 hours", "30 days", "1 mon"])
TAG = listed("text", [f"t{it:02}" for it in range(40)])
TAGS = Domain(
    "text[]",
    ("{}", "{t01}", "{t01,t01}", "{t02,NULL}", "{t03,t01,t30}", "{t39,t04}"),
    "(ARRAY['t' || lpad((i % 40)::text, 2, '0'), 't0' || i % 7, nullif('t1' || i % 9, 't10')])[1:# % 4]",
)
NUMBERS = Domain(
    "int[]",
    ("{}", "{1}", "{1,1}", "{2,NULL}", "{3,1,20}", "{29,-4}"),
    "(ARRAY[i % 37 - 10, i % 5, nullif(i % 11, 0)])[1:# % 4]",
)
DOCUMENT = Domain(
    "jsonb",
    ("{}", '{"n": 1}', '{"n": 2, "t01": true}', '{"n": 3}', '{"a": [1]}', '{"a": [2, 0]}', '{"t02": null}', "[]"),
    "jsonb_build_object('n', i % 23, 't0' || #, i % 2 = 0, 'a', jsonb_build_array(i % 3, i % 19))",
)
# Whole coordinates make distances exact in single precision, and make many of them equal.
VECTOR = Domain(
    "vector",
    tuple(f"[{it // 144},{it // 12 % 12},{it % 12 - 4}]" for it in range(12**3)),
    "ARRAY[# / 144, # / 12 % 12, # % 12 - 4]::vector",
)
PATTERN = listed("text", ["", "%", "%1", "%b%", "A%", "_", "_3", "a%", "a1", "a_", "ab%", "ab_", "b\\_%", "b_%", "é%"])
SMALL = integers(-2, 3)
COUNT = integers(0, 6)
POSITIVE = integers(1, 4)
OFFSET = listed("int", [0, 0, 0, 0, 0, 1, 1, 1, 2, 2, 3, 5, 10, 20, 130])
LIMIT = listed("int", [1, 1, 2, 3, 0, 5, 5, 10, 10, 20, 45])
# Every write stores a number of its own in the column `rev`, by which the rows that it wrote are found.
REVISION = Domain("int", ("0",))

EXTREMES = {
    "int": ("-2147483648", "2147483647", "0", "-1", "32768", "-32769"),
    "bigint": ("-9223372036854775808", "9223372036854775807", "2147483648", "-2147483649", "4294967297"),
    "numeric": ("0", "0.5", "1.005", "-0.001", "2.5", "99999999.995", "-100000000000000000000"),
    "float8": ("NaN", "Infinity", "-Infinity", "-0", "0.5", "2.5", "1e300", "1e-300"),
    "text": ("", " ", "a", "a1 ", "it's", "\U0010ffff", "a" * 600),
    "date": ("infinity", "-infinity", "0001-01-01", "9999-12-31"),
    "timestamp": ("infinity", "-infinity", "9999-12-31", "2024-03-10 02:30"),
    "timestamptz": ("infinity", "-infinity", "9999-12-31", "2024-03-10 07:00:00.000001+00"),
}


class Draw:
    """Chooses the values of one execution.

    Values of one domain lie around a common centre, so that lists overlap, ranges are narrow and equal values are
    frequent.
    """

    def __init__(self, source: random.Random, centre: float):
        self.random = source.random
        self.centre = centre

    def near(self, domain: Domain, low: int, high: int) -> str:
        count = len(domain.values)
        position = int(self.centre * count) + low + int(self.random() * (high - low + 1))
        return domain.values[min(max(position, 0), count - 1)]

    def anywhere(self, values: tuple[str, ...]) -> str:
        return values[int(self.random() * len(values))]
