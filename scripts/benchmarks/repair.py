"""The cost of verifying replicas, and of replacing a lost disk while clients write and query."""

import json
import shutil
import time
from collections.abc import Callable
from functools import partial

from . import loads, payloads
from .clients import BenchmarkError, Tally, repeating, request
from .memory import BUDGET_FLAG
from .queries import COUNT
from .report import figure
from .run import Run
from .servers import Deployment

SPANS = 20_000_000
CLIENT_RATE = 5_000
BASELINE_SECONDS = 15
SPANS_PER_EXPORT = 500
# Clients write to their own tenant, so that the count of the stored spans does not change.
CLIENT_TENANT = 1


def usage_of(deployment: Deployment, action: Callable[[], object], baseline_cores: float = 0) -> tuple[float, float]:
    """Returns the duration of an action, and its CPU seconds beyond the baseline."""
    cpu_before = deployment.cpu_seconds(("vtinsert", "vtstorage"))
    started = time.monotonic()
    action()
    seconds = time.monotonic() - started
    return seconds, deployment.cpu_seconds(("vtinsert", "vtstorage")) - cpu_before - baseline_cores * seconds


def measure_baseline(deployment: Deployment) -> float:
    seconds, cpu = usage_of(deployment, partial(time.sleep, BASELINE_SECONDS))
    return cpu / seconds


def ingest(run: Run, deployment: Deployment) -> None:
    # Spans of a day that has ended would start a verification by themselves.
    seconds_today = max(int(time.time()) % 86_400 - 60, 1)
    # Large requests are the cheapest to ingest, which makes the comparison with verification strict.
    loads.fill(deployment, run.scaled(SPANS), min(seconds_today, 3_600), "--flush-delay=0", "--batch=2000")


def verify(deployment: Deployment) -> None:
    result = json.loads(deployment.run_tool("vtctl", "verify", "--json", "--addr", deployment.storage[0]))
    if result["added_spans"] > 0:
        raise BenchmarkError(f"the replicas differed: {result}")


def wait_for_repair(deployment: Deployment) -> None:
    deployment.wait_for_zero(("vt_cluster_slots_to_copy", "vt_transfers"))


def replace_disk(deployment: Deployment) -> None:
    """Restarts the last storage node with an empty disk, and returns when its repair begins."""
    index = len(deployment.storage) - 1
    deployment.stop_process(f"vtstorage-{index}")
    shutil.rmtree(deployment.folder / f"data-{index}")
    deployment.spawn_storage(index)
    deployment.wait_until(deployment.is_healthy)
    deployment.wait_until(
        lambda: deployment.node_metric(deployment.storage[index], "vt_transfers", "vt_transfer_bytes_total") > 0
    )


def measure_repair(run: Run, deployment: Deployment) -> tuple[float, float]:
    template = payloads.generated_request(deployment, SPANS_PER_EXPORT)
    exports = Tally("exports")
    counts = Tally("counts")
    results = {deployment.query(COUNT)}

    def export() -> bool:
        return exports.add(request(deployment.insert, "/v1/traces", template.render(), CLIENT_TENANT))

    def count() -> bool:
        response = request(deployment.select, COUNT)
        results.add(response.body)
        return counts.add(response)

    with repeating(1, export, SPANS_PER_EXPORT / CLIENT_RATE), repeating(1, count, 1):
        baseline = measure_baseline(deployment)
        replace_disk(deployment)
        usage = usage_of(deployment, partial(wait_for_repair, deployment), baseline)
        verify(deployment)
    run.check_requests("Repair", exports, counts)
    run.check_limit("Different results of the same count", len(results), 1)
    return usage


def measure(run: Run) -> None:
    table = run.table("Measure")
    with run.servers(3, flags=[BUDGET_FLAG]) as deployment:
        idle = measure_baseline(deployment)
        _, ingestion_cpu = usage_of(deployment, partial(ingest, run, deployment), idle)
        table.set("Ingestion, CPU seconds", "Result", figure(ingestion_cpu))
        idle = measure_baseline(deployment)
        for name in ["Verification", "Verification without new spans"]:
            _, cpu = usage_of(deployment, partial(verify, deployment), idle)
            table.set(f"{name}, % of that", "Result", figure(100 * max(cpu, 0) / ingestion_cpu))
        seconds, cpu = measure_repair(run, deployment)
        megabytes = deployment.metric("vt_transfer_bytes_total") / 1e6
        table.set("Repair, MB", "Result", figure(megabytes))
        table.set("Repair, MB per second", "Result", figure(megabytes / seconds))
        table.set("Repair, MB per CPU second", "Result", figure(megabytes / cpu))
        table.set("Peak memory of a process, MiB", "Result", figure(max(deployment.peak_mib().values())))
