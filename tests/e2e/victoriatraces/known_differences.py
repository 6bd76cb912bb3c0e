"""Maps the differences that may remain to the rows of the table in the migration guide."""

import re
from pathlib import Path

from request import Request

GUIDE = Path(__file__).parents[3] / "docs/start/from-victoriatraces.md"
HEADING = "## Differences in LogsQL results"

# Each key is part of the first cell of a row. Its pattern must match the request after shrinking.
PATTERNS = {
    "A word without a field": r'^\w+ (timeout|err\*|"two words")  ',
    "`value_type`": r":value_type\(",
    "`hidden_fields_filters`": r"&hidden_fields_filters=",
}
# These would affect most requests, so the test avoids them: `servers.py` the index rows, and `answers.py` the value of the id.
AVOIDED = ["count()`", "`_stream_id`"]


def matching_row(request: Request) -> str | None:
    return next((row for row, pattern in PATTERNS.items() if re.search(pattern, str(request))), None)


def first_cells_of_the_table() -> list[str]:
    section = GUIDE.read_text().split(HEADING)[1].split("\n## ")[0]
    return [line.split(" | ")[0] for line in section.splitlines() if line.startswith("| ")]
