"""Prints differences in groups that probably share a cause."""

import re
from collections import defaultdict
from collections.abc import Mapping

from comparison import ERROR, Difference

EXAMPLES_PER_GROUP = 2
MAX_ANSWER_LENGTH = 400


def _title(difference: Difference) -> str:
    if difference.kind == ERROR:
        return f"error: {difference.error_summary}"
    request = difference.request
    functions = [name for pipe in request.pipes if pipe.form == "stats" for name in re.findall(r"(\w+)\(", pipe.text)[:1]]
    return f"{request.endpoint}, {difference.kind}: {', '.join(request.forms + functions) or '*'}"


def describe(differences: Mapping[int, Difference]) -> str:
    """`differences` are indexed by the number of their request."""
    groups = defaultdict(list)
    for number, difference in differences.items():
        groups[_title(difference)].append(number)
    lines = []
    for title, numbers in sorted(groups.items(), key=lambda group: -len(group[1])):
        lines.append(f"\n== {len(numbers)} times {title}")
        examples = {differences[number].request.query: number for number in numbers}
        for query in sorted(examples, key=len)[:EXAMPLES_PER_GROUP]:
            difference = differences[examples[query]]
            lines.append(f"  VICTORIATRACES_QUERY={examples[query]}, tenant {difference.request.tenant}: {difference.request}")
            lines.append(f"    expected: {difference.expected[:MAX_ANSWER_LENGTH]}")
            lines.append(f"    actual:   {difference.actual[:MAX_ANSWER_LENGTH]}")
    return "\n".join(lines)
