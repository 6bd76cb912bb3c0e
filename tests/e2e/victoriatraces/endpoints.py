"""Generates a request for one of the endpoints below /select/logsql, with its parameters."""

import json
import random
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pipes import WITH_KEY, combining_pipe, pipeline, row_pipe

from aggregations import stats
from fields import Field, Scope
from filters import condition, simple_condition, stream_filter
from request import Condition, Order, Pipe, Request
from row_pipes import projection
from spans import END, HOUR, START, rfc3339

STEPS = ["10m", "1h", "25m", "1d", "1h30m"]


@dataclass
class Parts:
    """What an endpoint contributes to a request."""

    pipes: list[Pipe] = field(default_factory=list)
    required: list[tuple[str, str]] = field(default_factory=list)
    optional: list[tuple[str, str]] = field(default_factory=list)
    # If set, nothing else may restrict the spans.
    conditions: list[Condition] | None = None


def _some(s: Scope, probability: float = 0.3, **parameters: str) -> list[tuple[str, str]]:
    return [parameter for parameter in parameters.items() if s.rng.random() < probability]


def _leading_pipes(s: Scope) -> list[Pipe]:
    forms = ["filter", "copy", "len", "extract", "unpack_json", "math", "rename"]
    return [row_pipe(s, s.rng.choice(forms)) for _ in range(s.rng.choice([0, 0, 1, 2]))]


def _query(s: Scope) -> Parts:
    if s.rng.random() < 0.1:
        # `limit` returns the newest rows if the pipes keep `_time`.
        pipes = [*_leading_pipes(s), row_pipe(s, "fields")]
        return Parts(pipes, required=[("limit", s.pick("1", "7", "500")), *_some(s, offset="3")])
    return Parts(pipeline(s))


def _csv(s: Scope) -> Parts:
    """VictoriaTraces 0.13 crashes if there are no rows and the query does not name its columns."""
    if s.rng.random() < 0.1:
        return Parts(required=[("format", "csv")], conditions=[])
    pipes = _leading_pipes(s)
    columns = Pipe("fields", projection(s), s.key, s.key, Order.KEEPS, is_required=True)
    return Parts([*pipes, columns], optional=[("format", "csv")])


def _field_names(s: Scope) -> Parts:
    """VictoriaTraces lists the fields of whole blocks, which is exact only if whole streams are selected."""
    optional = _some(s, 0.5, filter=s.pick("attr", "http.", "_id"))
    return Parts(optional=optional, conditions=[Condition("stream", stream_filter(s))])


def _hits(s: Scope) -> Parts:
    pipes = _leading_pipes(s)
    optional = [("field", field.name) for field in s.some_fields(2) if field.name != "_time" and s.rng.random() < 0.6]
    optional += _some(s, 0.2, offset=s.pick("5m", "-2h"), fields_limit="2", ignore_pipes="1")
    return Parts(pipes + ([stats(s)] if s.rng.random() < 0.1 else []), [("step", s.rng.choice(STEPS))], optional)


def _facets(s: Scope) -> Parts:
    pipes = _leading_pipes(s) + ([row_pipe(s, "fields")] if s.rng.random() < 0.5 else [])
    limit = s.pick("2", "1000")
    return Parts(pipes, optional=_some(s, limit=limit, max_values_per_field="6", max_value_len="12", keep_const_fields="1"))


def _stats_pipes(s: Scope, *, is_range: bool) -> list[Pipe]:
    pipes = [*_leading_pipes(s), stats(s, by_time=not is_range, for_series=True)]
    if not s.is_closed and s.rng.random() < 0.4:
        # `fields` would drop the time of the steps.
        pipes.append(row_pipe(s, s.pick("filter", "math", "format", "rename", "filter" if is_range else "fields")))
    if not s.is_closed and not is_range and s.rng.random() < 0.2:
        pipes.append(combining_pipe(s, WITH_KEY, needs_key=True))
    return pipes


def _stats_query_range(s: Scope) -> Parts:
    return Parts(_stats_pipes(s, is_range=True), [("step", s.rng.choice(STEPS))], _some(s, offset=s.pick("5m", "-2h")))


def _field_values(s: Scope) -> Parts:
    pipes = _leading_pipes(s)
    field = s.field()
    optional = _some(s, limit=s.pick("2", "1000"), filter=s.word(field)[:2], ignore_pipes="1")
    return Parts(pipes, [("field", field.name)], optional)


def _stream_field_values(s: Scope) -> Parts:
    name = s.pick("name", "resource_attr:service.name", "kind")
    return Parts(required=[("field", name)], optional=_some(s, limit=s.pick("2", "1000"), filter=s.pick("GET", "p")))


def _streams(s: Scope) -> Parts:
    return Parts(_leading_pipes(s), optional=_some(s, limit=s.pick("2", "1000"), ignore_pipes="1"))


def _query_time_range(s: Scope) -> Parts:
    """VictoriaTraces ignores `time` here, so the filters are absolute."""
    start, end = rfc3339(START + s.rng.randrange(HOUR)), rfc3339(END)
    text = s.pick(f"_time:[{start}, {end})", f"_time:>{start}", f"_time:<={end} offset 1h", f"_time:{start[:13]}Z", "kind:=2")
    return Parts(
        optional=[parameter for parameter in _time_range(s) if s.rng.random() < 0.5], conditions=[Condition("_time", text)]
    )


# The path, the generator and its weight.
ENDPOINTS: list[tuple[str, Callable[[Scope], Parts], int]] = [
    ("query", _query, 60),
    ("query", _csv, 2),
    ("stats_query", lambda s: Parts(_stats_pipes(s, is_range=False)), 9),
    ("stats_query_range", _stats_query_range, 7),
    ("hits", _hits, 6),
    ("facets", _facets, 3),
    ("field_values", _field_values, 4),
    ("field_names", _field_names, 2),
    ("stream_field_names", lambda s: Parts(optional=_some(s, filter="service")), 1),
    ("stream_field_values", _stream_field_values, 2),
    ("streams", _streams, 1),
    ("stream_ids", _streams, 1),
    ("query_time_range", _query_time_range, 2),
]


def _time_range(s: Scope) -> list[tuple[str, str]]:
    def written(seconds: int) -> str:
        return s.pick(rfc3339(seconds), str(seconds), f"{seconds}.5", str(seconds * 1000), str(seconds * 10**9))

    start = START + s.rng.choice([-HOUR, 0, s.rng.randrange(HOUR)])
    end = END - s.rng.choice([-HOUR, 0, s.rng.randrange(HOUR)])
    return [("start", written(start)), ("end", written(end))]


def _common_parameters(s: Scope) -> list[tuple[str, str]]:
    extra_filters = s.pick(str(simple_condition(s)), json.dumps({"kind": ["2", "3"]}), json.dumps({"resource_attr:env": "prod"}))
    extra_stream_filters = s.pick(stream_filter(s), json.dumps({"resource_attr:service.name": ["shop", "payment"]}))
    hidden = s.pick("span_attr:rows,kind", json.dumps(["span_attr:*"]))
    return [
        *_some(s, 0.05, extra_filters=extra_filters, extra_stream_filters=extra_stream_filters),
        *_some(s, 0.01, hidden_fields_filters=hidden, timeout="25s", allow_partial_response="1", disable_latency_offset="true"),
    ]


def _options(s: Scope) -> str:
    options = ["concurrency=2", "parallel_readers=3", "allow_partial_response=true", "time_offset=30m"]
    return s.maybe(f"options({s.pick(*options, f'global_filter=({simple_condition(s)})')}) ", 0.06)


def generate_request(seed: int, number: int, fields_by_tenant: Mapping[str, Sequence[Field]]) -> Request:
    """Each request has its own generator, so it can be repeated alone."""
    rng = random.Random(f"{seed} {number}")
    tenant = rng.choices(list(fields_by_tenant), [6, 2, 1])[0]
    s = Scope(rng, fields_by_tenant[tenant])
    [(endpoint, generate_parts, _)] = rng.choices(ENDPOINTS, [weight for _, _, weight in ENDPOINTS])
    options, conditions = _options(s), [condition(s) for _ in range(rng.choice([0, 1, 1, 1, 2]))]
    time_range, common = _time_range(s), _common_parameters(s)
    parts = generate_parts(s)
    # Relative times must not follow the clock, and neither must the range that steps and rates divide.
    required = [*parts.required, ("time", str(END))]
    if parts.conditions is not None:
        options, conditions, common = "", parts.conditions, []
    elif endpoint in ("hits", "stats_query_range") or any(re.search(r"\brate(_sum)?\(", pipe.text) for pipe in parts.pipes):
        required += time_range
    else:
        common += [parameter for parameter in time_range if rng.random() < 0.3]
    return Request(tenant, endpoint, options, tuple(conditions), tuple(parts.pipes), tuple(required), (*parts.optional, *common))
