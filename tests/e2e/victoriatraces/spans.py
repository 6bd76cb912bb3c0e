"""Seeded spans with every type of attribute, and texts for the pipes that parse."""

import json
import random
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import AnyValue, ArrayValue, InstrumentationScope, KeyValue, KeyValueList
from opentelemetry.proto.resource.v1.resource_pb2 import Resource
from opentelemetry.proto.trace.v1.trace_pb2 import ResourceSpans, ScopeSpans, Span, Status

SPAN_COUNTS = {"0:0": 160, "7:0": 60, "7:3": 25}
HOUR = 3600
# The spans surround a midnight, where partitions and days end. These are Unix seconds.
MIDNIGHT = (int(time.time()) // (24 * HOUR) - 2) * 24 * HOUR
START = MIDNIGHT - 2 * HOUR
END = MIDNIGHT + 2 * HOUR

NAMES = ["GET /cart", "GET /orders/{id}", "POST /pay", "SELECT orders", "publish", "Größe prüfen"]
MESSAGES = [
    "user=alice ip=10.1.2.3 took 15ms",
    "user=bob ip=192.168.0.17 took 230ms",
    "Payment FAILED for order 4711, retry 2",
    "payment accepted at 2026-03-04T05:06:07Z",
    "job 2edfed59-3e98-4073-bbb2-28d321ca71a7 ended 10:20:30",
    'say "hello", <b>world</b> & a\\b',
    "\x1b[31mred\x1b[0m alert\nsecond line",
    "Ошибка соединения 42",
    "flag 0x1f in frame 00c0ffee",
    "a,b,,c",
]
SYSLOG_LINES = [
    "<165>1 2026-03-04T05:06:07.5Z web-1 shop 77 ID47 - order stored",
    '<34>1 2026-03-04T05:06:07+02:00 db-2 pg - - [meta rows="3"] slow query',
    "<13>Mar  4 05:06:07 web-2 cron[12]: job done",
]


@dataclass(frozen=True)
class SentSpan:
    resource: Resource
    scope: InstrumentationScope
    span: Span


def rfc3339(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def to_protobuf(spans: Sequence[SentSpan]) -> bytes:
    groups = [ResourceSpans(resource=s.resource, scope_spans=[ScopeSpans(scope=s.scope, spans=[s.span])]) for s in spans]
    return ExportTraceServiceRequest(resource_spans=groups).SerializeToString()


def generate_spans(seed: int, tenant: str) -> list[SentSpan]:
    """No two spans have the same start or duration, so these fields define an order."""
    rng = random.Random(f"{seed} {tenant}")
    count = SPAN_COUNTS[tenant]
    seconds = rng.sample(range(START, END), count)
    durations = [0, *(rng.choice([1, 1000, 100_000]) * 10_000 + n for n in rng.sample(range(1, 10_000), count - 1))]
    spans: list[SentSpan] = []
    for second, duration in zip(seconds, durations, strict=True):
        start = second * 10**9 + rng.choice([0, 500_000_000, rng.randrange(10**9)])
        parent = spans[-1].span if spans and rng.random() < 0.7 else None
        spans.append(SentSpan(_resource(rng), _scope(rng), _span(rng, start, duration, parent)))
    return spans


def _resource(rng: random.Random) -> Resource:
    attributes = {
        "service.name": rng.choice(["shop", "shop", "payment", "db-proxy"]),
        "env": rng.choice(["prod", "prod", "staging"]),
        "host.name": f"web-{rng.choice([1, 2, 10])}",
        "process.pid": rng.choice([1, 77, 4242]),
    }
    return Resource(attributes=_pairs(attributes))


def _scope(rng: random.Random) -> InstrumentationScope:
    if rng.random() < 0.3:
        return InstrumentationScope()
    attributes = _pairs({"library.tier": rng.choice(["core", "contrib"])})
    return InstrumentationScope(name=rng.choice(["http", "sql"]), version=rng.choice(["", "v1.2.3"]), attributes=attributes)


def _span(rng: random.Random, start: int, duration: int, parent: Span | None) -> Span:
    statuses = [Status(), Status(code=Status.STATUS_CODE_OK), Status(code=Status.STATUS_CODE_ERROR, message="card declined")]
    return Span(
        trace_id=parent.trace_id if parent else _id(rng, 16),
        span_id=_id(rng, 8),
        parent_span_id=parent.span_id if parent else b"",
        trace_state=rng.choice(["", "", "vendor=a1"]),
        flags=rng.choice([0, 1, 257]),
        name=rng.choice(NAMES),
        kind=rng.choices(Span.SpanKind.values(), [1, 3, 8, 5, 2, 1])[0],
        start_time_unix_nano=start,
        end_time_unix_nano=start + duration,
        attributes=_pairs({key: value for key, value in _span_attributes(rng).items() if rng.random() < 0.7}),
        dropped_attributes_count=rng.choice([0, 0, 3]),
        events=[_event(rng, start) for _ in range(rng.choice([0, 0, 1, 2]))],
        dropped_events_count=rng.choice([0, 0, 0, 1]),
        links=[_link(rng) for _ in range(rng.choice([0, 0, 0, 1, 2]))],
        status=rng.choices(statuses, [6, 1, 2])[0],
    )


def _span_attributes(rng: random.Random) -> dict[str, object]:
    body = {"user": rng.choice(["alice", "bob", ""]), "items": rng.randrange(4), "cart": {"total": 9.5, "ids": [1, 2]}, "x": None}
    return {
        "http.status_code": rng.choice([200, 200, 204, 404, 500, 503]),
        "http.method": rng.choice(["GET", "GET", "POST", "get"]),
        "rows": rng.choice([0, 0, 1, 7, -3, 1024, 25_000]),
        # Sums of quarters are exact in any order.
        "load": rng.randrange(-8, 40) / 4,
        "cached": rng.random() < 0.5,
        "zip": rng.choice(["01234", "00501"]),
        "note": rng.choice(["", "ok", "two words"]),
        "mixed": rng.choice([5, 40, 2.5, "slow", "fast", True]),
        "size": rng.choice(["10KiB", "1.5MB", "250ms", "1h5m"]),
        "digest": rng.choice([b"\x00\xff\x10", b"abcd"]),
        "tags": rng.choice([["prod", "eu"], ["dev"], [], [1, 2, 3], [True, 1.5, "a b"]]),
        "peer": {"zone": rng.choice(["eu", "us"]), "limits": {"cpu": rng.choice([1, 2])}},
        "ip": rng.choice(["10.1.2.3", "10.1.7.200", "192.168.0.17", "127.0.0.1"]),
        "ip6": rng.choice(["2001:db8::1", "2001:db8::ffff", "fe80::2"]),
        "due": rfc3339(START + rng.randrange(6) * 1800),
        "message": rng.choice(MESSAGES),
        "json": rng.choice([json.dumps(body), json.dumps(body), "{broken"]),
        "logfmt": f'user={rng.choice(["alice", "bob"])} items={rng.randrange(4)} text="two words" empty= flag',
        "syslog": rng.choice(SYSLOG_LINES),
    }


def _event(rng: random.Random, start: int) -> Span.Event:
    exception = {"exception.type": rng.choice(["KeyError", "Timeout"])}
    name, attributes = rng.choice([("exception", _pairs(exception)), ("retry", _pairs({"attempt": rng.randrange(3)}))])
    return Span.Event(time_unix_nano=start + rng.randrange(1000), name=name, attributes=attributes)


def _link(rng: random.Random) -> Span.Link:
    attributes = _pairs({"reason": rng.choice(["batch", "retry"])})
    return Span.Link(trace_id=_id(rng, 16), span_id=_id(rng, 8), flags=rng.choice([0, 1]), attributes=attributes)


def _id(rng: random.Random, length: int) -> bytes:
    """Starts with a letter in hexadecimal, so that no id looks like a number."""
    return b"\xab" + rng.randbytes(length - 1)


def _pairs(values: Mapping[str, object]) -> list[KeyValue]:
    return [KeyValue(key=key, value=_any_value(value)) for key, value in values.items()]


def _any_value(value: object) -> AnyValue:
    match value:
        case bool():
            return AnyValue(bool_value=value)
        case int():
            return AnyValue(int_value=value)
        case float():
            return AnyValue(double_value=value)
        case bytes():
            return AnyValue(bytes_value=value)
        case list():
            return AnyValue(array_value=ArrayValue(values=map(_any_value, value)))
        case dict():
            return AnyValue(kvlist_value=KeyValueList(values=_pairs(value)))
        case _:
            return AnyValue(string_value=str(value))
