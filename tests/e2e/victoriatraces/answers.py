"""Reads the response of any endpoint as rows, without the details that its documentation leaves open."""

import csv
import functools
import io
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import httpx
from request import Parameters, Request
from servers import Server

Row = dict[str, Any]
HIDDEN = "(not compared)"
FIELDS_OF_EVERY_SPAN = {"_time", "span_id", "trace_id", "name", "status_code", "duration"}


@dataclass(frozen=True)
class Answer:
    rows: list[Row]
    error: str | None = None


def ask(server: Server, request: Request) -> Answer:
    try:
        response = _response(server, request.tenant, request.endpoint, request.parameters)
    except httpx.TransportError as error:
        raise RuntimeError(f"no answer from {server.address} to {request}") from error
    if not response.is_success:
        is_prometheus_error = response.text.startswith('{"status"')
        message = response.json()["error"] if is_prometheus_error else response.text
        return Answer([], f"{response.status_code} {' '.join(message.split())}")
    try:
        return Answer(READERS.get(request.endpoint, _values)(response.text, request))
    except (ValueError, LookupError, TypeError) as error:
        return Answer([], f"unreadable response ({error!r}): {response.text[:200]}")


# Many requests shrink to the same few.
@functools.lru_cache(maxsize=500)
def _response(server: Server, tenant: str, endpoint: str, parameters: Parameters) -> httpx.Response:
    return server.select(tenant, f"logsql/{endpoint}", parameters)


def _row(row: Row) -> Row:
    return {name: _value(name, value) for name, value in row.items()}


def _value(name: str, value: str) -> Any:
    """Results named `json…` are JSON with keys in any order. Those named `unordered…` are also arrays in any order."""
    if not value or not name.startswith(("json", "unordered")):
        return value
    parsed = json.loads(value, object_hook=_row)
    return sorted(parsed, key=lambda item: json.dumps(item, sort_keys=True)) if name.startswith("unordered") else parsed


def _query(body: str, request: Request) -> list[Row]:
    if ("format", "csv") in request.parameters:
        # Without `fields`, the columns also include those that only neighbouring spans have.
        rows = [{name: value for name, value in row.items() if value} for row in csv.DictReader(io.StringIO(body, newline=""))]
    else:
        rows = [json.loads(line) for line in body.split("\n") if line]
    return [_row(row) for row in rows]


def _series(body: str, _request: Request) -> list[Row]:
    data = json.loads(body)["data"]
    rows = []
    for series in data["result"]:
        points = series["values"] if data["resultType"] == "matrix" else [series["value"]]
        rows += [_row(series["metric"]) | {"(time)": time, "(value)": value or "NaN"} for time, value in points]
    return rows


def _hits(body: str, request: Request) -> list[Row]:
    groups = json.loads(body)["hits"]
    if "fields_limit" in dict(request.parameters):
        # Of groups with the same total, any may be kept.
        return [{"total": group["total"], "is_rest": not group["fields"]} for group in groups]
    return groups


def _facets(body: str, request: Request) -> list[Row]:
    limit = int(dict(request.parameters).get("limit", 10))
    rows = []
    for facet in json.loads(body)["facets"]:
        name, values = facet["field_name"], facet["values"]
        # Of values with the same count, any may be kept.
        cutoff = values[-1]["hits"] if len(values) == limit else 0
        for item in values:
            value = item["field_value"] if item["hits"] > cutoff else HIDDEN
            rows.append({"field_name": name, "field_value": value, "hits": item["hits"]})
    return rows


def _values(body: str, request: Request) -> list[Row]:
    values = json.loads(body)["values"]
    # A list that exceeds its limit is any subset, with zero hits.
    if not any(item["hits"] for item in values):
        return [item | {"value": HIDDEN} for item in values]
    return values


def _field_names(body: str, _request: Request) -> list[Row]:
    """VictoriaTraces counts all rows of each block that has the field."""
    return [item if item["value"] in FIELDS_OF_EVERY_SPAN else item | {"hits": HIDDEN} for item in json.loads(body)["values"]]


READERS: dict[str, Callable[[str, Request], list[Row]]] = {
    "query": _query,
    "stats_query": _series,
    "stats_query_range": _series,
    "hits": _hits,
    "facets": _facets,
    "field_names": _field_names,
    "query_time_range": lambda body, _request: [json.loads(body)],
}
