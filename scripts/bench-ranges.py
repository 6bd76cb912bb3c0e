#!/usr/bin/env python3
"""Measures how the cost of everyday queries, of startup and of rollups grows with the number of spans. Linux only.

    VT_BIN_DIR="$(make -s print-bin-dir)" scripts/bench-ranges.py [--spans 1000000 10000000] [--days 1]

For each size, it fills a vtsingle with whole traces of vtgen, and waits for merges, rollups and filters. Each query covers all days.
Charts have 288 points. A restart empties the caches of vt, but not the page cache of the kernel.
Progress goes to stderr, and Markdown tables go to stdout.
"""

import argparse
import json
import signal
import statistics
import sys

from benchmarks import costs, queries
from benchmarks.costs import Table, figure
from benchmarks.queries import TimeRange
from benchmarks.servers import BenchmarkError, Deployment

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
    span = costs.get(deployment, time_range.path("logsql/query", query=f'"{field}":*', limit=1))
    return {
        "Search for a rare value": queries.search(time_range, f'{{span.enduser.id="{json.loads(span)[field]}"}}'),
        "Search for a pod, no match": queries.search(time_range, '{resource.k8s.pod.name="checkout-6c9f7d5b8-fffff"}'),
        "Search for a substring, no match": queries.search(time_range, '{span.url.full=~".*no-such-path.*"}'),
    }


def uncached_queries(deployment: Deployment, time_range: TimeRange) -> dict[str, str]:
    span = json.loads(costs.get(deployment, time_range.path("logsql/query", query="*", limit=1)))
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
    costs.wait_for_background_work(deployment)
    return startup


def cpu_ms(deployment: Deployment, paths: list[str]) -> float:
    before = deployment.cpu_seconds()
    for path in paths:
        costs.get(deployment, path)
    return (deployment.cpu_seconds() - before) * 1e3


def first_and_repeated(deployment: Deployment, paths: list[str]) -> str:
    try:
        first = cpu_ms(deployment, paths)
        repeated: list[float] = []
        while len(repeated) < MAX_REPETITIONS and sum(repeated) < MAX_REPETITION_MS:
            repeated.append(cpu_ms(deployment, paths))
    except BenchmarkError as error:
        # A query that exceeds a limit of the server is a result too.
        print(error, file=sys.stderr)
        deployment.require_running()
        return "fails"
    return f"{figure(first)} / {figure(statistics.median(repeated))}"


def fill(deployment: Deployment, spans: int, days: int) -> None:
    endpoints = [f"--insert=http://{deployment.insert}", f"--select=http://{deployment.select}"]
    # At a low rate, SDKs would send about one span per request, and the load would take much longer.
    traffic = [f"--spans={spans}", f"--history={days}d", "--flush-delay=0", "--batch=1000", "--seed=1"]
    load = deployment.run_tool("vtgen", *endpoints, *traffic, f"--sample={spans}")
    if load.returncode != 0:
        raise BenchmarkError(f"vtgen failed: {load.stdout}{load.stderr[-500:]}")
    deployment.flush()
    costs.wait_for_background_work(deployment)


def measure(spans: int, days: int, store: Table, warm: Table, cold: Table, reads: Table) -> None:
    column = f"{spans:,} spans"
    seconds = days * SECONDS_PER_DAY
    with costs.running(storage_nodes=0) as deployment:
        time_range = queries.aligned_range(seconds, seconds // CHART_POINTS)
        before = deployment.cpu_seconds()
        fill(deployment, spans, days)
        cpu = deployment.cpu_seconds() - before
        rollup_cpu = deployment.thread_cpu_seconds(costs.ROLLUP_THREAD)
        rollup_bytes = deployment.metric("vt_rollup_bytes")
        disk_bytes = deployment.metric("vt_data_size_bytes") + rollup_bytes
        store.set("Ingestion CPU per span", column, f"{figure(cpu / spans * 1e6)} µs")
        store.set("Share of the rollup thread in that", column, f"{figure(100 * rollup_cpu / cpu)} %")
        store.set("Disk per span: spans, index and rollups", column, f"{figure(disk_bytes / spans)} bytes")
        store.set("Share of rollups in that", column, f"{figure(100 * rollup_bytes / disk_bytes)} %")

        for name, paths in everyday_queries(time_range).items():
            warm.set(name, column, first_and_repeated(deployment, paths))
        store.set("Spans that rollups cover", column, costs.rollup_coverage(deployment, time_range))

        startups = []
        for name, path in searches(deployment, time_range).items():
            startups.append(restart(deployment))
            cold.set(name, column, first_and_repeated(deployment, [path]))
        store.set("Startup CPU, until healthy", column, f"{figure(statistics.median(startups))} ms")

        for name, path in uncached_queries(deployment, time_range).items():
            restart(deployment)
            reads_before = deployment.read_calls()
            costs.get(deployment, path)
            reads.set(name, column, f"{deployment.read_calls() - reads_before:,}")
        metadata_bytes = deployment.metric('vt_memory_used_bytes{consumer="metadata"}')
        store.set("Metadata in memory", column, f"{figure(metadata_bytes / 1024)} KiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--spans", type=costs.positive, nargs="+", default=[1_000_000, 10_000_000], help="spans in each store")
    parser.add_argument("--days", type=costs.positive, default=1, help="days over which the spans are spread")
    options = parser.parse_args()
    store = Table("Store")
    warm = Table("CPU in ms: first / repeated")
    cold = Table("CPU in ms: after a restart / repeated")
    reads = Table("Reads from files after a restart")
    try:
        for spans in options.spans:
            measure(spans, options.days, store, warm, cold, reads)
    except BenchmarkError as error:
        sys.exit(f"bench-ranges: {error}")
    print(warm, cold, reads, store, sep="\n\n")


if __name__ == "__main__":
    main()
