#!/usr/bin/env python3
"""Compares the latency of queries with that of simpler ones over the same spans, on a server that already has spans.

    scripts/bench-queries.py http://127.0.0.1:10428 [--rounds 15] [--only WORD]

Each line shows a query's median in milliseconds, that of the simpler query, and their ratio. The two alternate, so that a busy machine
slows both. A ratio above its target is marked, and the exit status is then 1.

All queries cover all spans. Time ranges shift with every query, so that no result comes from a cache.
"""

import argparse
import calendar
import http.client
import json
import statistics
import sys
import time
import urllib.parse
from collections.abc import Callable
from typing import Any

Request = Callable[[], object]
SERVICE = '"resource_attr:service.name"'
CALLS, BUCKETS = "traces_spanmetrics_calls_total", "traces_spanmetrics_latency_bucket"
NOTHING = "no-such-name"
GRAPH = [
    f"{form} (client, {more}server) ({metric})"
    for name in ("server_seconds_sum", "total", "failed_total", "server_seconds_bucket")
    for metric in [f"traces_service_graph_request_{name}"]
    for form, more, metric in (("sum by", "", f"rate({metric}[RANGE])"), ("group by", "connection_type, ", metric))
]


class Server:
    """A client for the server under test."""

    def __init__(self, base: str) -> None:
        url = urllib.parse.urlparse(base)
        self.connection = http.client.HTTPConnection(url.hostname or "localhost", url.port or 80, timeout=300)
        self.prefix, self.request_count = url.path.rstrip("/"), 0
        self.first, self.last = 86_400, int(time.time()) + 86_400
        self.first, self.last = self.time_of("min"), self.time_of("max") + 1

    def get(self, path: str, **params: Any) -> str:
        try:
            self.connection.request("GET", f"{self.prefix}{path}?{urllib.parse.urlencode(params)}")
            response = self.connection.getresponse()
        except OSError as error:
            sys.exit(f"bench-queries: {self.connection.host}:{self.connection.port}: {error}")
        body = response.read().decode()
        if response.status != 200:
            sys.exit(f"bench-queries: {path} {params}: {response.status} {body}")
        return body

    def time_range(self) -> dict[str, int]:
        """Returns a time range that covers all spans and differs from that of recent queries."""
        self.request_count += 1
        return {"start": self.first - self.request_count % 600, "end": self.last + self.request_count % 600}

    def time_of(self, which: str) -> int:
        text = json.loads(self.logsql(f"* | stats {which}(_time) t | format '<t>' as t"))["t"]
        if not text:
            sys.exit("bench-queries: the server has no spans")
        return calendar.timegm(time.strptime(text[:19], "%Y-%m-%dT%H:%M:%S"))

    def logsql(self, query: str) -> str:
        return self.get("/select/logsql/query", query=query, **self.time_range())

    def logsql_by_minute(self, query: str) -> str:
        return self.get("/select/logsql/stats_query_range", query=query, step="1m", **self.time_range())

    def jaeger(self, **params: Any) -> str:
        times = {name: second * 1_000_000 for name, second in self.time_range().items()}
        return self.get("/select/jaeger/api/traces", limit=20, **params, **times)

    def traceql(self, query: str) -> str:
        return self.get("/select/tempo/api/search", q=query, limit=20, **self.time_range())

    def traceql_by_minute(self, query: str) -> str:
        return self.get("/select/tempo/api/metrics/query_range", q=query, step="1m", **self.time_range())

    def promql(self, query: str) -> str:
        time_range = self.time_range()
        query = query.replace("RANGE", f"{time_range['end'] - time_range['start']}s")
        return self.get("/select/prometheus/api/v1/query", query=query, time=time_range["end"])

    def promql_by_minute(self, query: str) -> str:
        return self.get("/select/prometheus/api/v1/query_range", query=query, step="1m", **self.time_range())

    def differences(self, selection: str) -> str:
        return self.get("/select/logsql/differences", query="*", selection=selection, **self.time_range())

    def by_frequency(self, spans: str, field: str) -> list[str]:
        """Returns the values of a field in the matching spans, the most frequent first."""
        rows = self.logsql(f"{spans} | stats by ({field}) count() spans | sort by (spans desc) | rename {field} as value")
        return [json.loads(row).get("value", "") for row in rows.splitlines()]


def comparisons(server: Server) -> dict[str, tuple[Request, Request, float | None]]:
    """Returns the comparisons by name: the query, the simpler query, and the maximum ratio."""
    response = server.get(
        "/select/jaeger/api/dependencies", endTs=server.last * 1000, lookback=(server.last - server.first) * 1000
    )
    calls = sorted(json.loads(response)["data"], key=lambda call: -call["callCount"])
    called = {(call["parent"], call["child"]) for call in calls}
    one_way = [(parent, child) for parent, child in called if (child, parent) not in called and parent != child]
    client, callee = max(one_way, key=lambda pair: next(c["callCount"] for c in calls if (c["parent"], c["child"]) == pair))
    above, below = f'{{resource.service.name="{client}"}}', f'{{resource.service.name="{callee}"}}'
    count = f"* | stats by ({SERVICE}) count()"
    return {
        "TraceQL: search by service / Jaeger": (
            lambda: server.traceql(above),
            lambda: server.jaeger(service=client),
            1.3,
        ),
        "TraceQL: rate by service / LogsQL": (
            lambda: server.traceql_by_minute("{} | rate() by (resource.service.name)"),
            lambda: server.logsql_by_minute(count),
            1.5,
        ),
        "TraceQL: quantile by service / LogsQL": (
            lambda: server.traceql_by_minute("{} | quantile_over_time(duration, 0.95) by (resource.service.name)"),
            lambda: server.logsql_by_minute(f"* | stats by ({SERVICE}) quantile(0.95, duration)"),
            1.5,
        ),
        "TraceQL: {A} >> {B} / {A}": (lambda: server.traceql(f"{above} >> {below}"), lambda: server.traceql(above), 10),
        "TraceQL: the same, nothing found / counting {A}": (
            lambda: server.traceql(f"{below} >> {above}"),
            lambda: server.traceql_by_minute(f"{above} | count_over_time()"),
            None,
        ),
        **root_comparisons(server),
        "TraceQL: compare / differences": (
            lambda: server.traceql_by_minute("{} | compare({status=error})"),
            lambda: server.differences("status_code:=2"),
            1,
        ),
        "PromQL: histogram_quantile / TraceQL": (
            lambda: server.promql_by_minute(f"histogram_quantile(0.95, sum by (le, service) (rate({BUCKETS}[5m])))"),
            lambda: server.traceql_by_minute("{} | quantile_over_time(duration, 0.95) by (resource.service.name)"),
            2,
        ),
        "PromQL: heatmap / TraceQL": (
            lambda: server.promql_by_minute(f"sum by (le) (rate({BUCKETS}[5m]))"),
            lambda: server.traceql_by_minute("{} | histogram_over_time(duration)"),
            None,
        ),
        "PromQL: =~ with alternatives / =": (
            lambda: server.promql_by_minute(f'sum(rate({CALLS}{{service=~"{client}|{NOTHING}"}}[5m]))'),
            lambda: server.promql_by_minute(f'sum(rate({CALLS}{{service="{client}"}}[5m]))'),
            1.2,
        ),
        "PromQL: Grafana's service graph / LogsQL count": (
            lambda: [server.promql(query) for query in GRAPH],
            lambda: server.logsql(count),
            20,
        ),
    }


def root_comparisons(server: Server) -> dict[str, tuple[Request, Request, float | None]]:
    """Compares conditions on the root with the same on the span, for names of many roots, few roots, only other spans, and none."""
    roots = server.by_frequency('parent_span_id:""', "name")
    others = [name for name in server.by_frequency("*", "name") if name not in roots]
    service = json.dumps(server.by_frequency('parent_span_id:""', SERVICE)[0])
    many = json.dumps(roots[0])

    def both(run: Callable[[str], str], query: str) -> tuple[Request, Request, float | None]:
        span_query = query.replace("rootName", "name").replace("rootServiceName", "resource.service.name")
        return lambda: run(query), lambda: run(span_query), 20

    names = {"many": roots[0], "few": roots[-1], "no roots": (others or [NOTHING])[0], "no spans": NOTHING}
    return {
        **{
            f"TraceQL: rootName of {label} / name": both(server.traceql, f"{{rootName={json.dumps(name)}}}")
            for label, name in names.items()
        },
        "TraceQL: rootName and an error / name": both(server.traceql, f"{{rootName={json.dumps(roots[-1])} && status=error}}"),
        "TraceQL: rate of a rootName / name": both(server.traceql_by_minute, f"{{rootName={many}}} | rate()"),
        "TraceQL: rate of a rootServiceName / service": both(server.traceql_by_minute, f"{{rootServiceName={service}}} | rate()"),
        "TraceQL: rate by rootName / name": both(server.traceql_by_minute, "{} | rate() by (rootName)"),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("base")
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--only", default="", help="run only the comparisons whose names contain this")
    arguments = parser.parse_args()
    passed = True
    print(f"{'':50} {'ms':>8} {'ms':>8} {'ratio':>7} {'max':>5}")
    for name, (request, simpler, max_ratio) in comparisons(Server(arguments.base)).items():
        if arguments.only not in name:
            continue
        request(), simpler()
        times = [(milliseconds(request), milliseconds(simpler)) for _ in range(arguments.rounds)]
        latency, baseline = (statistics.median(column) for column in zip(*times))
        is_over = max_ratio is not None and latency > max_ratio * baseline
        passed &= not is_over
        print(
            f"{name:50} {latency:8.1f} {baseline:8.1f} {latency / baseline:7.1f} {max_ratio or '':>5}{'  over' * is_over}",
            flush=True,
        )
    sys.exit(0 if passed else 1)


def milliseconds(request: Request) -> float:
    since = time.monotonic()
    request()
    return (time.monotonic() - since) * 1e3


if __name__ == "__main__":
    main()
