"""Compares the everyday queries with the ledger. The ledger knows the weights, so downsampled days are compared exactly too."""

import random
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator

from client import QueryClient
from clock import HOUR, SECOND, day_of, parse_day, start_of
from deployment import Deployment
from ledger import Ledger
from workload import ERROR_WORDS, LARGE_TENANT, ORDERS_PER_DAY, Span, SpanKind

PAGE_SIZE = 20


def compare_queries(deployment: Deployment, ledger: Ledger, rng: random.Random) -> Iterator[str]:
    """Yields a description of each failed query and wrong result."""
    today = deployment.clock.today
    now = deployment.clock.last_step
    small_tenant = rng.choice([tenant for tenant in ORDERS_PER_DAY if tenant != LARGE_TENANT])
    # With either policy, the ages are those of a full local partition, one that is downsampled or tiered, and one that is both.
    day = max(0, today - (1, 4, 8)[today % 3])
    # "All days" includes the expired ones, which must be empty.
    for label, tenant, start, end, further_checks in [
        ("all days", LARGE_TENANT, start_of(0), now, TENANT_CHECKS),
        ("all days", small_tenant, start_of(0), now, TENANT_CHECKS),
        (f"day {day}", LARGE_TENANT, start_of(day), start_of(day + 1), [QueryChecks.findings]),
        ("last three hours", LARGE_TENANT, now - 3 * HOUR, now, [QueryChecks.findings]),
    ]:
        client = QueryClient(deployment.select, tenant, start, end)
        yield from QueryChecks(client, ledger, rng).run(label, RANGE_CHECKS + further_checks)


def assert_same_items(actual: Iterable, expected: Iterable) -> None:
    """Ignores the order, but not duplicates."""
    difference = Counter(actual)
    difference.subtract(Counter(expected))
    missing = sorted(-difference)
    extra = sorted(+difference)
    assert not missing and not extra, f"{len(missing)} missing: {missing[:4]}; {len(extra)} unexpected: {extra[:4]}"


class QueryChecks:
    """The checks of one tenant and time range."""

    def __init__(self, client: QueryClient, ledger: Ledger, rng: random.Random) -> None:
        self.client = client
        self.ledger = ledger
        self.rng = rng
        self.spans = ledger.spans(client.tenant, client.start, client.end)

    def run(self, label: str, checks: list[Callable]) -> Iterator[str]:
        for check in checks:
            try:
                check(self)
            except AssertionError as error:
                yield f"{check.__name__}, tenant {self.client.tenant}, {label}: {error}"

    def trace_by_id(self) -> None:
        longest = self._top_traces(self.spans, lambda span: span.duration)[:1]
        for trace_id in longest + [span.trace_id for span in self._pick(self.spans)]:
            self._compare_trace(trace_id)

    def deleted_traces(self) -> None:
        for spans in self.ledger.deleted.values():
            for span in self._pick([span for span in spans if span.tenant == self.client.tenant]):
                self._compare_trace(span.trace_id)

    def search_by_service(self) -> None:
        microseconds: dict = {"start": self.client.start // 1000, "end": self.client.end // 1000}
        traces = self.client.get("jaeger/api/traces", service="mailer", limit=PAGE_SIZE, **microseconds).json()["data"]
        expected = self._top_traces([span for span in self.spans if span.service == "mailer"], lambda span: span.start)
        assert_same_items((trace["traceID"].zfill(32) for trace in traces), expected)

    def search_by_id(self) -> None:
        orders = [span for span in self.spans if span.attributes]
        absent_number = 5_555_555_555
        for number in [absent_number, *(span.attributes["order.number"] for span in self._pick(orders))]:
            expected = [span.trace_id for span in orders if span.attributes["order.number"] == number]
            assert_same_items(self.client.traceql(f'{{ span.order.id = "order-{number}" }}'), expected)
            assert_same_items(self.client.traceql(f"{{ span.order.number = {number} }}"), expected)

    def search_by_word(self) -> None:
        word = self.rng.choice(ERROR_WORDS)
        rows = self.client.logsql(f"status_message:{word} | fields span_id, status_message")
        expected = [(span.span_id, span.error) for span in self.spans if word in span.error]
        assert_same_items(((row["span_id"], row["status_message"]) for row in rows), expected)

    def services(self) -> None:
        assert_same_items(self.client.get("jaeger/api/services").json()["data"], {span.service for span in self.spans})

    def operations(self) -> None:
        for service in ("payment", "gateway"):
            names = self.client.get(f"jaeger/api/services/{service}/operations").json()["data"]
            assert_same_items(names, {span.name for span in self.spans if span.service == service})

    def counts(self) -> None:
        rows = self.client.logsql('* | stats by (_time:1d, "resource_attr:service.name") count() spans')
        actual = [((parse_day(row["_time"]), row["resource_attr:service.name"]), int(row["spans"])) for row in rows]
        assert_same_items(actual, self._count_by(lambda span: (day_of(span.start), span.service)).items())

    def rates(self) -> None:
        response = self.client.get(
            "prometheus/api/v1/query_range",
            query="sum by (service) (rate(traces_spanmetrics_calls_total[1h]))",
            start=(self.client.start + HOUR) // SECOND,
            end=self.client.end // SECOND,
            step="1h",
        )
        actual = [
            ((series["metric"]["service"], int(end) * SECOND // HOUR - 1), round(float(rate) * 3600, 6))
            for series in response.json()["data"]["result"]
            for end, rate in series["values"]
            if float(rate) != 0
        ]
        assert_same_items(actual, self._count_by(lambda span: (span.service, span.start // HOUR)).items())

    def newest_traces(self) -> None:
        self._compare_trace_list("newest", lambda span: span.start)

    def slowest_traces(self) -> None:
        self._compare_trace_list("slowest", lambda span: span.duration)

    def error_list(self) -> None:
        """Messages that differ only in an id form one group."""
        groups = self.client.ui_page("errors")["kinds"]
        expected = Counter(span.error.split()[1] for span in self.spans if span.error)
        assert_same_items(((group["message"].split()[1], group["spans"]) for group in groups), expected.items())

    def service_map(self) -> None:
        weights = self.ledger.weights
        calls: Counter = Counter()
        failed: Counter = Counter()
        for span in self.spans:
            if span.link in weights:
                calls[span.link.service, span.service] += weights[span.link] * weights[span]
            elif span.kind == SpanKind.SERVER and span.parent in weights:
                calls[span.parent.service, span.service] += weights[span]
                failed[span.parent.service, span.service] += weights[span] if span.error else 0
            elif span.kind == SpanKind.SERVER and not span.parent:
                calls["user", span.service] += weights[span]
        edges = self.client.ui_page("calls")["calls"]
        actual = [(edge["client"], edge["server"], edge["calls"], edge["failed"]) for edge in edges]
        assert_same_items(actual, ((*edge, count, failed[edge]) for edge, count in calls.items()))

    def findings(self) -> None:
        """Anomalies are statistical, so this only requires a complete analysis."""
        page = self.client.ui_page("findings")
        assert not page["lacks_call_graph"] and not page["lacks_waits"], page

    def _compare_trace(self, trace_id: str) -> None:
        spans = self.client.trace(trace_id)
        actual = [(span["spanID"], span["operationName"], span["startTime"], span["duration"]) for span in spans]
        expected = [(span.span_id, span.name, span.start // 1000, span.duration // 1000) for span in self.ledger.trace(trace_id)]
        assert_same_items(actual, expected)

    def _compare_trace_list(self, order: str, key: Callable[[Span], int]) -> None:
        traces = self.client.ui_page("traces", order=order, limit=PAGE_SIZE)["traces"]
        actual = [(trace["trace_id"], trace["spans"]) for trace in traces]
        started = self.ledger.spans(self.client.tenant, 0, self.client.end)
        overlapping = [span for span in started if span.start + span.duration >= self.client.start]
        expected = [(trace_id, len(self.ledger.trace(trace_id))) for trace_id in self._top_traces(overlapping, key)]
        assert_same_items(enumerate(actual), enumerate(expected))

    def _count_by(self, key: Callable[[Span], Hashable]) -> Counter:
        counts: Counter = Counter()
        for span in self.spans:
            counts[key(span)] += self.ledger.weights[span]
        return counts

    def _pick(self, spans: list[Span]) -> list[Span]:
        return self.rng.sample(spans, min(2, len(spans)))

    @staticmethod
    def _top_traces(spans: list[Span], key: Callable[[Span], int]) -> list[str]:
        return list(dict.fromkeys(span.trace_id for span in sorted(spans, key=key, reverse=True)))[:PAGE_SIZE]


RANGE_CHECKS = [
    QueryChecks.trace_by_id,
    QueryChecks.search_by_service,
    QueryChecks.search_by_id,
    QueryChecks.search_by_word,
    QueryChecks.counts,
    QueryChecks.rates,
    QueryChecks.newest_traces,
    QueryChecks.slowest_traces,
    QueryChecks.error_list,
    QueryChecks.service_map,
]
# These requests have no time range.
TENANT_CHECKS = [QueryChecks.deleted_traces, QueryChecks.services, QueryChecks.operations]
