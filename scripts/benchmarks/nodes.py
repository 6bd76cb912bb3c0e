"""How CPU time and network traffic grow with the number of storage nodes."""

import time
from collections.abc import Callable
from dataclasses import astuple, dataclass
from functools import partial

from . import loads, network, payloads, queries
from .clients import BenchmarkError, Tally, connect, request_on, run_concurrently
from .ranges import rollup_coverage
from .report import figure
from .run import Run
from .servers import ROLLUP_THREAD, Deployment

# Each of 30 nodes needs more than --rollups.minSpans.
QUERIED_SPANS = 2_000_000
IDLE_SECONDS = 5
QUERY_REPETITIONS = 5


@dataclass
class Load:
    name: str
    # Loads that cost more per span are shorter.
    spans: int
    # A request has whole traces, with at least this many spans together.
    batch: int
    connections: int
    tenants: int = 1


LOADS = [
    Load("500 spans per request, 8 connections", 400_000, batch=500, connections=8),
    Load("500 spans per request, 1 connection", 100_000, batch=500, connections=1),
    Load("One trace per request, 64 connections", 50_000, batch=1, connections=64),
    Load("The same for 1,000 tenants", 50_000, batch=1, connections=64, tenants=1000),
]


@dataclass
class Usage:
    """CPU seconds of all processes, and the CPU seconds and bytes of the insert or select node."""

    cpu: float
    frontend_cpu: float
    sent: float
    received: float


class Meter:
    """Measures actions that go through one frontend, vtinsert or vtselect. Create it while the servers are idle."""

    def __init__(self, deployment: Deployment, frontend: str) -> None:
        self.deployment = deployment
        self.frontend = frontend
        self.idle, self.idle_seconds = self.total_usage(partial(time.sleep, IDLE_SECONDS))

    def usage(self, action: Callable[[], None]) -> Usage:
        """Returns the usage beyond that of idle servers."""
        total, seconds = self.total_usage(action)
        return Usage(*(used - idle * seconds / self.idle_seconds for used, idle in zip(astuple(total), astuple(self.idle))))

    def total_usage(self, action: Callable[[], None]) -> tuple[Usage, float]:
        deployment = self.deployment
        connections = network.storage_connections(deployment, self.frontend)
        rollups_before = deployment.thread_cpu_seconds(ROLLUP_THREAD)
        frontend_before = deployment.cpu_seconds(self.frontend)
        cpu_before = deployment.cpu_seconds()
        started = time.monotonic()
        action()
        seconds = time.monotonic() - started
        cpu = deployment.cpu_seconds() - cpu_before
        frontend_cpu = deployment.cpu_seconds(self.frontend) - frontend_before
        rollup_cpu = deployment.thread_cpu_seconds(ROLLUP_THREAD) - rollups_before
        traffic = network.bytes_between(connections, network.storage_connections(deployment, self.frontend))
        return Usage(cpu - rollup_cpu, frontend_cpu, traffic.sent, traffic.received), seconds


def ingest(deployment: Deployment, load: Load, requests: list[bytes]) -> None:
    exports = Tally(load.name)

    def send(first: int) -> None:
        with connect(deployment.insert) as connection:
            for index in range(first, len(requests), load.connections):
                exports.add(request_on(connection, "/v1/traces", requests[index], index % load.tenants))

    run_concurrently(load.connections, load.connections, send)
    if not exports.has_passed():
        raise BenchmarkError(str(exports))
    deployment.flush()
    deployment.wait_for_zero(loads.MERGES)


def repeat_query(deployment: Deployment, path: str) -> None:
    for _ in range(QUERY_REPETITIONS):
        deployment.query(path)


def measure_load(run: Run, meter: Meter, column: str, load: Load, seed: int) -> None:
    deployment = meter.deployment
    spans = run.scaled(load.spans)
    traffic = [f"--spans={spans}", f"--batch={load.batch}", "--flush-delay=0", "--history=50m", f"--seed={seed}"]
    usage = meter.usage(partial(ingest, deployment, load, payloads.generated_requests(deployment, *traffic)))
    run.table("CPU per span in µs").set(load.name, column, figure(usage.cpu / spans * 1e6))
    if deployment.is_cluster:
        run.table("Network bytes per span").set(load.name, column, figure((usage.sent + usage.received) / spans))


def measure_queries(run: Run, meter: Meter, column: str, time_range: queries.TimeRange) -> None:
    deployment = meter.deployment
    cpu_table = run.table(f"CPU per query over {run.scaled(QUERIED_SPANS):,} spans in ms: all nodes / select node")
    paths = {
        "Rate by service": queries.rate_by_service(time_range),
        "Rate by span name": time_range.path("tempo/api/metrics/query_range", q="{} | rate() by (name)", step="1m"),
        "p95 by service": queries.p95_by_service(time_range),
        "Service graph": queries.service_graph(time_range),
        "Search by service, 20 traces": queries.search(time_range, '{resource.service.name="checkout"}'),
    }
    for name, path in paths.items():
        # The first request opens connections and fills caches.
        deployment.query(path)
        usage = meter.usage(partial(repeat_query, deployment, path))
        cpu = figure(usage.cpu / QUERY_REPETITIONS * 1e3)
        if deployment.is_cluster:
            cpu += f" / {figure(usage.frontend_cpu / QUERY_REPETITIONS * 1e3)}"
            run.table("kB per query into the select node").set(name, column, figure(usage.received / QUERY_REPETITIONS / 1e3))
        cpu_table.set(name, column, cpu)
    cpu_table.set("Spans that rollups cover", column, rollup_coverage(deployment, time_range))


def measure(run: Run) -> None:
    for nodes in (0, 3, 30):
        column = f"{nodes} nodes" if nodes else "`vtsingle`"
        with run.servers(nodes) as deployment:
            loads.wait_until_idle(deployment)
            meter = Meter(deployment, "vtinsert")
            # Each load needs its own seed, because the servers would store repeated spans only once.
            for seed, load in enumerate(LOADS):
                measure_load(run, meter, column, load, seed)
        with run.servers(nodes) as deployment:
            time_range = queries.aligned_range(3600, 60)
            loads.fill(deployment, run.scaled(QUERIED_SPANS), 50 * 60, *loads.WHOLE_TRACES)
            measure_queries(run, Meter(deployment, "vtselect"), column, time_range)
