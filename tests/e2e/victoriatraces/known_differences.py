"""Maps the differences that may remain to the rows of the table in the migration guide."""

import re
from dataclasses import dataclass
from pathlib import Path

from request import Request

GUIDE = Path(__file__).parents[3] / "docs/start/from-victoriatraces.md"
HEADING = "## Differences in LogsQL results"

MIXED_FIELDS = r"span_attr:(mixed|size|note)"
NEWEST_ROWS = r"(&limit=|\(_time\) desc|\(_time desc\)|last \d by \(_time\))"
INTEGER_FIELDS = r'(duration|kind|flags|status_code|_count|_unix_nano|http\.status_code|rows|attempt|limits\.cpu)(:\d)?"?'


@dataclass(frozen=True)
class KnownDifference:
    # Part of the first cell of the row.
    row: str
    # Patterns for the request after shrinking, and for `EXPECTED / ACTUAL` as the report prints them.
    request: str
    answers: str = ""


KNOWN_DIFFERENCES = [
    KnownDifference("A mistyped filter", "", r"^0 rows / 4\d\d cannot parse .*: expected (a span field|a field|one of|quotes)"),
    KnownDifference("`f:<=0`", r'"span_attr:note":[<>]|l[et]_field\("span_attr:note"'),
    KnownDifference("`f:<=0`", r'\| (math|eval) [^|]*(\b_msg\b|"span_attr:note")', r' / .*"NaN"'),
    KnownDifference("`f:<=0`", r"\| format [^|]*<duration(_seconds)?:span_attr:note>", r'"span_attr:note": "-"'),
    KnownDifference("Comparisons with integers above", r'unix_nano(:\d")?:[<>]'),
    KnownDifference("`string_range` on whole numbers", rf'\| .*{INTEGER_FIELDS}:(!?~|re\(|seq\(|string_range\()(?!"\.[*+]")'),
    KnownDifference("`f:*00*`", rf'{INTEGER_FIELDS}:\*"0\d+"\*'),
    KnownDifference('`"prefix*":""`', r'(\*"|"\*):in\(.*, ""\)'),
    KnownDifference("`partition by`", r"partition by [^|]*\| (stats )?(count|rate)\(\*?\)[^|,]*$"),
    KnownDifference("`<W>` in `pattern_match`", r'"span_attr:message":pattern_match_prefix\("<W>"\)'),
    KnownDifference("the newest rows", rf"^query .*(time_offset=|:(in|contains_a..)\([^|]* \| ).*{NEWEST_ROWS}"),
    KnownDifference("`value_type`", r":value_type\("),
    KnownDifference("`math` with 64-bit integers", r"\| (math|eval) ", r'"r\d+": "-?\d{16,}"'),
    KnownDifference("`unpack_syslog` of a malformed", r'\| unpack_syslog [^|]*from (?!"span_attr:syslog")'),
    KnownDifference("`unpack_syslog` of a malformed", r'at "span_attr:syslog".*\| unpack_syslog ', r'/ .*"message": "<<N>>'),
    KnownDifference("`fields a, b*`", r'\| .*\| (fields|keep) [^|]*"span_attr:peer\."\*'),
    KnownDifference("`block_stats`", r"\| (block_stats|query_stats|stream_context) ", r" / 400 "),
    KnownDifference("of mixed values", rf"\b(sort|order|first|last|min|max|uniq_values)\b[^|]*{MIXED_FIELDS}"),
    KnownDifference("`sum`, `avg` and `stddev`", r"\bstddev\(", r'("r\d+": "[\d.]{9})\d+"} / .*\1\d+"}$'),
    KnownDifference("`sum_len(_time)`", r"\bsum_len\([^)]*\b_time\b"),
    KnownDifference("a field with `-0`", r"\| (math|eval) ", r'("\w+": )"0".* / .*\1"-0"'),
    KnownDifference(
        "A result that is not a number",
        r"^stats_query.*\| stats [^|]*\| (rename|mv|copy|cp|fields|keep|sort|order|first|last) ",
        r'"\(value\)": "NaN".* / \d+ rows; only here: \[\]$',
    ),
    KnownDifference(
        "A label from `format if", r"^stats_query.*\| format if ", r'^(?!.*"(r\d+|absent)":.* / ).* / .*"(r\d+|absent)": ""'
    ),
    KnownDifference("`by (x:2)` of negative fractions", r'"span_attr:load":\d'),
    KnownDifference("`hidden_fields_filters`", r"&hidden_fields_filters=", r" / 4\d\d "),
]
# The test does not compare these, because they would affect too many requests. `servers.py` and `answers.py` leave them out.
NOT_COMPARED = [
    "count()`",
    "`field_names`",
    "A result that is not a number",
    "the order in `values`",
    "The name of an unnamed result",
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
