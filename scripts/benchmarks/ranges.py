"""How the cost of everyday queries, of startup and of rollups grows with the number of spans in a day."""

import json
import signal
import statistics

from . import loads, queries
from .clients import BenchmarkError
from .queries import TimeRange
from .report import figure, progress
from .run import Run
from .servers import ROLLUP_THREAD, Deployment

SECONDS_PER_DAY = 86_400
CHART_POINTS = 288
# A query is repeated this often, or until its repetitions have used this much CPU time.
MAX_REPETITIONS = 5
MAX_REPETITION_MS = 2000


def everyday_queries(time_range: TimeRange) -> dict[str, list[str]]:
    dashboard = queries.red_dashboard(time_range)
    return {
        "RED dashboard": [path for name, path in dashboard.items() if not name.endswith("exemplars")],
        "Exemplars of the RED dashboard": [path for name, path in dashboard.items() if name.endswith("exemplars")],
        "p95 by service": [queries.p95_by_service(time_range)],
        "Service graph": [queries.service_graph(time_range)],
        "Rate by service": [queries.rate_by_service(time_range)],
        "Rate by service, in one environment": [queries.rate_by_service(time_range, 'deployment_environment_name="load"')],
        "Rate by service, for one route": [queries.rate_by_service(time_range, 'http_route="/orders"')],
        "First page of the web UI": list(queries.web_ui_pages(time_range)[0].values()),
    }


def searches(deployment: Deployment, time_range: TimeRange) -> dict[str, str]:
    # Each user has few traces, so the search never stops at its limit.
    field = "span_attr:enduser.id"
    span = deployment.query(time_range.path("logsql/query", query=f'"{field}":*', limit=1))
    return {
        "Search for a rare value": queries.search(time_range, f'{{span.enduser.id="{json.loads(span)[field]}"}}'),
        "Search for a pod, no match": queries.search(time_range, '{resource.k8s.pod.name="checkout-6c9f7d5b8-fffff"}'),
        "Search for a substring, no match": queries.search(time_range, '{span.url.full=~".*no-such-path.*"}'),
    }


def uncached_queries(deployment: Deployment, time_range: TimeRange) -> dict[str, str]:
    span = json.loads(deployment.query(time_range.path("logsql/query", query="*", limit=1)))
    return {
        "A trace by id": f"/select/jaeger/api/traces/{span['trace_id']}",
        **searches(deployment, time_range),
        "Rate by service": queries.rate_by_service(time_range),
        "The error list": time_range.path("logsql/errors", query="*"),
        "The slowest 50 traces": time_range.path("logsql/traces", query=queries.ROOTS, order="slowest", limit=50),
    }


def restart(deployment: Deployment) -> float:
    """Empties the caches of vt. Returns the CPU time of the start in milliseconds."""
    deployment.stop(signal.SIGTERM)
    deployment.start()
    startup = deployment.cpu_seconds() * 1e3
    loads.wait_until_idle(deployment)
    return startup


def cpu_ms(deployment: Deployment, paths: list[str]) -> float:
    before = deployment.cpu_seconds()
    for path in paths:
        deployment.query(path)
    return (deployment.cpu_seconds() - before) * 1e3


def first_and_repeated(deployment: Deployment, paths: list[str]) -> str:
    try:
        first = cpu_ms(deployment, paths)
        repeated: list[float] = []
        while len(repeated) < MAX_REPETITIONS and sum(repeated) < MAX_REPETITION_MS:
            repeated.append(cpu_ms(deployment, paths))
    except BenchmarkError as error:
        # A query that exceeds a limit of the server is a result too.
        progress(str(error))
        deployment.require_running()
        return "fails"
    return f"{figure(first)} / {figure(statistics.median(repeated))}"


def rollup_coverage(deployment: Deployment, time_range: TimeRange) -> str:
    """Returns the share of the spans that a count by name takes from rollups."""
    path = time_range.logsql("* | stats by (name) count() spans")
    spans = sum(int(row["spans"]) for row in deployment.rows(path))
    explanation = json.loads(deployment.query(f"{path}&explain=1"))
    return f"{100 * explanation['rows_from_rollups'] / spans:.0f} %"


def measure_store(run: Run, spans: int) -> None:
    column = f"{spans:,} spans"
    warm = run.table("CPU in ms: first / repeated")
    cold = run.table("CPU in ms: after a restart / repeated")
    store = run.table("Store")
    reads = run.table("Reads from files after a restart")
    with run.servers(0) as deployment:
        time_range = queries.aligned_range(SECONDS_PER_DAY, SECONDS_PER_DAY // CHART_POINTS)
        before = deployment.cpu_seconds()
        # At a low rate, SDKs would send about one span per request, and the load would take much longer.
        loads.fill(deployment, spans, SECONDS_PER_DAY, *loads.WHOLE_TRACES)
        cpu = deployment.cpu_seconds() - before
        rollup_cpu = deployment.thread_cpu_seconds(ROLLUP_THREAD)
        rollup_bytes = deployment.metric("vt_rollup_bytes")
        disk_bytes = deployment.metric("vt_data_size_bytes") + rollup_bytes
        store.set("Ingestion CPU per span", column, f"{figure(cpu / spans * 1e6)} µs")
        store.set("Share of the rollup thread in that", column, f"{figure(100 * rollup_cpu / cpu)} %")
        store.set("Disk per span: spans, index and rollups", column, f"{figure(disk_bytes / spans)} bytes")
        store.set("Share of rollups in that", column, f"{figure(100 * rollup_bytes / disk_bytes)} %")

        for name, paths in everyday_queries(time_range).items():
            warm.set(name, column, first_and_repeated(deployment, paths))
        store.set("Spans that rollups cover", column, rollup_coverage(deployment, time_range))

        startups = []
        for name, path in searches(deployment, time_range).items():
            startups.append(restart(deployment))
            cold.set(name, column, first_and_repeated(deployment, [path]))
        store.set("Startup CPU, until healthy", column, f"{figure(statistics.median(startups))} ms")

        for name, path in uncached_queries(deployment, time_range).items():
            restart(deployment)
            reads_before = deployment.read_calls()
            deployment.query(path)
            reads.set(name, column, f"{deployment.read_calls() - reads_before:,}")
        metadata_bytes = deployment.metric('vt_memory_used_bytes{consumer="metadata"}')
        store.set("Metadata in memory", column, f"{figure(metadata_bytes / 1024)} KiB")


def measure(run: Run) -> None:
    for spans in (1_000_000, 10_000_000):
        measure_store(run, run.scaled(spans))
