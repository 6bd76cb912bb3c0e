"""Derives LogsQL's responses from those of the previous release, which shows an unset status as a missing value."""

import json
import re
from typing import Any

from differential.deployment import Deployment
from differential.outcomes import Outcome

FIELD = "status_code"
UNSET = "0"


def with_unset_status(previous: Deployment, request: str) -> Outcome:
    if f"count_uniq({FIELD})" in request:
        return previous.send(request.replace("| stats ", f'| format if ({FIELD}:"") "{UNSET}" as {FIELD} | stats ', 1))
    outcome = previous.send(request)
    if outcome.status != 200:
        return outcome
    endpoint = request.removeprefix("logsql/").partition("?")[0]
    if endpoint == "query":
        correct_rows(outcome.content, request)
    elif endpoint == "field_names":
        correct_field_names(outcome.content["values"])
    elif endpoint == "facets":
        correct_facets(outcome.content["facets"], previous, request)
    else:
        replace_empty_values(outcome.content, is_status=endpoint == "field_values" and f"&field={FIELD}&" in request)
    return outcome


def correct_rows(rows: list[Any], request: str) -> None:
    if "format=csv" in request:
        if rows and FIELD in rows[0]:
            column = rows[0].index(FIELD)
            for row in rows[1:]:
                row[column] = row[column] or UNSET
    elif f"stats by ({FIELD})" in request:
        rows[:] = sorted(({FIELD: UNSET, **row} for row in rows), key=json.dumps)


def correct_field_names(names: list[dict[str, Any]]) -> None:
    """Every span has a status, as it has a trace id."""
    others = [name for name in names if name["value"] != FIELD]
    names[:] = others + [{**name, "value": FIELD} for name in others if name["value"] == "trace_id"]


def correct_facets(facets: list[dict[str, Any]], previous: Deployment, request: str) -> None:
    """A status that is unset in all spans is constant, and so still has no facet."""
    limit = re.search(r"\?limit=(\d+)&", request)
    for facet in facets:
        if facet["field_name"] == FIELD and limit:
            values = with_unset_status(previous, request.replace(f"facets{limit[0]}", f"field_values?&field={FIELD}&"))
            counts = sorted(values.content["values"], key=lambda item: (-item["hits"], item["value"]))
            facet["values"] = [{"field_value": item["value"], "hits": item["hits"]} for item in counts[: int(limit[1])]]


def replace_empty_values(content: Any, *, is_status: bool) -> None:
    """Corrects labels, and the values in objects that name the field. `is_status` is true inside such an object."""
    if isinstance(content, list):
        for index, item in enumerate(content):
            if is_status and item == "":
                content[index] = UNSET
            replace_empty_values(item, is_status=is_status)
    elif isinstance(content, dict):
        is_status = is_status or FIELD in content.values()
        for key, item in content.items():
            if item == "" and (key == FIELD or (is_status and key == "value")):
                content[key] = UNSET
            replace_empty_values(item, is_status=is_status)
