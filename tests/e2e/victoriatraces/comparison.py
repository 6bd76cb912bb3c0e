"""Compares two answers, and shrinks a request while its answers differ in the same way."""

import json
import math
import re
from collections import Counter
from dataclasses import dataclass
from typing import Any

from answers import Answer, Row, ask
from known_differences import may_be_known
from request import Request
from servers import Server

TOLERANCE = 1e-11
# Shorter numbers are not the result of rounding, so even their notation must agree.
LONG_FRACTION = re.compile(r"-?\d+\.\d+(?<=[\d.]{14})")
ERROR, ROW_COUNT, VALUES, ORDER = "error", "number of rows", "values", "order"


@dataclass(frozen=True)
class Difference:
    request: Request
    kind: str
    # The fields whose values differ.
    fields: frozenset[str]
    expected: str
    actual: str

    @property
    def error_summary(self) -> str:
        """The error without the parts of the query that it quotes."""
        message = re.sub(r"\[.*?\](?=:|$)| at position .*", "", self.actual)
        return re.sub(r"""'[^']*'|"[^"]*"|\d+""", "…", message)[:120]

    def resembles(self, other: "Difference") -> bool:
        """Keeps shrinking from moving on to an unrelated difference."""
        if ERROR in (self.kind, other.kind):
            return self.kind == other.kind and self.error_summary == other.error_summary
        return self.kind == ROW_COUNT or (self.kind == other.kind and (self.kind == ORDER or bool(self.fields & other.fields)))


def _is_close(expected: Any, actual: Any) -> bool:
    if isinstance(expected, dict) and isinstance(actual, dict):
        return expected.keys() == actual.keys() and all(_is_close(value, actual[name]) for name, value in expected.items())
    if isinstance(expected, list) and isinstance(actual, list):
        return len(expected) == len(actual) and all(map(_is_close, expected, actual))
    if expected == actual:
        return True
    texts = [value for value in (expected, actual) if isinstance(value, str) and re.fullmatch(r"-?\d+(\.\d+)?", value)]
    if len(texts) < 2 or not any(map(LONG_FRACTION.fullmatch, texts)):
        return False
    return math.isclose(float(expected), float(actual), rel_tol=TOLERANCE, abs_tol=1e-13)


def _text(value: object) -> str:
    return json.dumps(value, sort_keys=True, ensure_ascii=False)


def _without_common_rows(expected: list[Row], actual: list[Row]) -> tuple[list[Row], list[Row]]:
    def surplus(rows: list[Row], others: list[Row]) -> list[Row]:
        return [json.loads(text) for text in (Counter(map(_text, rows)) - Counter(map(_text, others))).elements()]

    missing, extra = [], surplus(actual, expected)
    for row in surplus(expected, actual):
        partner = next((other for other in extra if _is_close(row, other)), None)
        if partner is None:
            missing.append(row)
        else:
            extra.remove(partner)
    return missing, extra


def compare(request: Request, expected: Answer, actual: Answer) -> Difference | None:
    """A request that the reference rejects has no difference."""
    if expected.error:
        return None
    if actual.error:
        return Difference(request, ERROR, frozenset(), f"{len(expected.rows)} rows", actual.error)
    missing, extra = _without_common_rows(expected.rows, actual.rows)
    if len(missing) != len(extra):
        texts = [
            f"{len(answer.rows)} rows; only here: {_text(rows[:1])}" for answer, rows in ((expected, missing), (actual, extra))
        ]
        return Difference(request, ROW_COUNT, frozenset(), *texts)
    if missing:
        row = missing[0]
        nearest = max(extra, key=lambda other: sum(value == other.get(name) for name, value in row.items()))
        fields = frozenset(name for name in row | nearest if not _is_close(row.get(name), nearest.get(name)))
        texts = [_text(each if len(row) < 8 else {name: each.get(name) for name in fields}) for each in (row, nearest)]
        return Difference(request, VALUES, fields, *texts)
    if request.endpoint == "query" and request.is_ordered:
        for index, (row, other) in enumerate(zip(expected.rows, actual.rows, strict=True)):
            if not _is_close(row, other):
                return Difference(request, ORDER, frozenset(), f"row {index}: {_text(row)}", f"row {index}: {_text(other)}")
    return None


def shrink(difference: Difference, reference: Server, candidate: Server) -> Difference:
    """Drops the parts with a known difference first, so that they cannot hide another one."""
    while True:
        for request in sorted(difference.request.simplifications(), key=may_be_known):
            simpler = compare(request, ask(reference, request), ask(candidate, request))
            if simpler and simpler.resembles(difference):
                difference = simpler
                break
        else:
            return difference
