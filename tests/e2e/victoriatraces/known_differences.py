"""Maps the differences that may remain to the rows of the table in the migration guide."""

import re
from dataclasses import dataclass
from pathlib import Path

from request import Request

GUIDE = Path(__file__).parents[3] / "docs/start/from-victoriatraces.md"
HEADING = "## Differences in LogsQL results"

MIXED_FIELDS = r"span_attr:(mixed|size|note)"


@dataclass(frozen=True)
class KnownDifference:
    # Part of the first cell of the row.
    row: str
    # Patterns for the request after shrinking, and for `EXPECTED / ACTUAL` as the report prints them.
    request: str
    answers: str = ""


KNOWN_DIFFERENCES = [
    KnownDifference("A mistyped filter", "", r"^0 rows / 4\d\d cannot parse .*: expected (a span field|a field|one of)"),
    KnownDifference("`f:<=0` and `lt_field`", r'"span_attr:note":[<>]|l[et]_field\("span_attr:note"'),
    KnownDifference("Comparisons with integers above", r'unix_nano(:\d")?:[<>]'),
    KnownDifference("`value_type`", r":value_type\("),
    KnownDifference("`math` with 64-bit integers", r"\| (math|eval) ", r'"r\d+": "-?\d{16,}"'),
    KnownDifference("`unpack_syslog` of a malformed", r'\| unpack_syslog [^|]*from (?!"span_attr:syslog")'),
    KnownDifference("`block_stats`", r"\| (block_stats|query_stats|stream_context) ", r" / 400 "),
    KnownDifference("of mixed values", rf"\b(sort|order|first|last|min|max|uniq_values)\b[^|]*{MIXED_FIELDS}"),
    KnownDifference("`by (x:2)` of negative fractions", r'"span_attr:load":\d'),
    KnownDifference("`hidden_fields_filters`", r"&hidden_fields_filters=", r" / 4\d\d "),
]
# The test does not compare these, because they would affect too many requests. `servers.py` and `answers.py` leave them out.
NOT_COMPARED = [
    "count()`",
    "`field_names`",
    "A result that is not a number",
    "the order in `values`",
    "`sum`, `avg` and `stddev`",
]


def may_be_known(request: Request) -> bool:
    return any(known.request and re.search(known.request, str(request)) for known in KNOWN_DIFFERENCES)


def matching_row(request: Request, expected: str, actual: str) -> str | None:
    for known in KNOWN_DIFFERENCES:
        if re.search(known.request, str(request)) and re.search(known.answers, f"{expected} / {actual}"):
            return known.row
    return None


def first_cells_of_the_table() -> list[str]:
    section = GUIDE.read_text().split(HEADING)[1].split("\n## ")[0]
    return [line.split(" | ")[0] for line in section.splitlines() if line.startswith("| ")]
