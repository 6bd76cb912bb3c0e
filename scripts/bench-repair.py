#!/usr/bin/env python3
"""Measures the verification of replicas, and the replacement of a lost disk while clients write and query. Linux only.

    VT_BIN_DIR="$(make -s print-bin-dir)" scripts/bench-repair.py [--spans 20000000] [--rate 5000] [--memory 512MiB]

The cluster has three storage nodes and two replicas. CPU times are those of the insert and storage nodes, beyond what they use
without the measured work. It fails if a client gets an error or a wrong count, or if replicas differ afterward.
Progress goes to stderr, and a Markdown table goes to stdout.
"""

import argparse
import json
import shutil
import sys
import time
from collections.abc import Callable
from functools import partial
from urllib.parse import urlencode

from benchmarks import costs, payloads
from benchmarks.clients import Tally, repeating, request
from benchmarks.costs import Table, figure
from benchmarks.servers import BenchmarkError, Deployment

BASELINE_SECONDS = 15
SPANS_PER_EXPORT = 500
# Clients write to their own tenant, so that the count of the stored spans does not change.
CLIENT_TENANT = 1
COUNT = "/select/logsql/query?" + urlencode({"query": "* | stats count() n"})


def cpu_seconds(deployment: Deployment) -> float:
    return deployment.cpu_seconds("vtstorage") + deployment.cpu_seconds("vtinsert")


def measure(deployment: Deployment, action: Callable[[], object], baseline_cores: float = 0) -> tuple[float, float]:
    """Returns the duration of an action, and its CPU seconds beyond the baseline."""
    cpu_before = cpu_seconds(deployment)
    started = time.monotonic()
    action()
    seconds = time.monotonic() - started
    return seconds, cpu_seconds(deployment) - cpu_before - baseline_cores * seconds


def measure_baseline(deployment: Deployment) -> float:
    seconds, cpu = measure(deployment, partial(time.sleep, BASELINE_SECONDS))
    return cpu / seconds


def run_tool(deployment: Deployment, name: str, *arguments: str) -> str:
    result = deployment.run_tool(name, *arguments)
    if result.returncode != 0:
        raise BenchmarkError(f"{name}: {result.stdout}{result.stderr}")
    return result.stdout


def ingest(deployment: Deployment, spans: int) -> None:
    # Spans of a day that has ended would start a verification by themselves.
    seconds_today = max(int(time.time()) % 86_400 - 60, 1)
    history = f"--history={min(seconds_today, 3_600)}s"
    urls = [f"--insert=http://{deployment.insert}", f"--select=http://{deployment.select}"]
    # Large requests are the cheapest to ingest, which makes the comparison with verification strict.
    batches = ["--flush-delay=0", "--batch=2000"]
    run_tool(deployment, "vtgen", *urls, *batches, history, f"--spans={spans}", "--sample=100000")
    deployment.flush()
    costs.wait_for_background_work(deployment)


def verify(deployment: Deployment) -> None:
    result = json.loads(run_tool(deployment, "vtctl", "verify", "--json", "--addr", deployment.storage[0]))
    if result["added_spans"] > 0:
        raise BenchmarkError(f"the replicas differed: {result}")


def wait_for_repair(deployment: Deployment) -> None:
    costs.wait_for_zero(deployment, ("vt_cluster_slots_to_copy", "vt_transfers"))


def replace_disk(deployment: Deployment) -> None:
    """Restarts the last storage node with an empty disk, and returns when its repair begins."""
    index = len(deployment.storage) - 1
    process = deployment.processes[f"vtstorage-{index}"]
    process.kill()
    process.wait()
    shutil.rmtree(deployment.folder / f"data-{index}")
    deployment.spawn_storage(index)
    deployment.wait_until(lambda: request(deployment.storage[index], "/health").status == 200)
    deployment.wait_until(lambda: deployment.metric("vt_transfers") > 0)


def measure_repair(deployment: Deployment, rate: int) -> tuple[float, float]:
    template = payloads.generated_request(deployment, SPANS_PER_EXPORT)
    exports = Tally("exports")
    counts = Tally("counts")
    results = {costs.get(deployment, COUNT)}

    def export() -> bool:
        return exports.add(request(deployment.insert, "/v1/traces", template.render(), CLIENT_TENANT))

    def count() -> bool:
        response = request(deployment.select, COUNT)
        results.add(response.body)
        return counts.add(response)

    with repeating(1, export, SPANS_PER_EXPORT / rate), repeating(1, count, 1):
        baseline = measure_baseline(deployment)
        replace_disk(deployment)
        print("repairing", file=sys.stderr)
        usage = measure(deployment, partial(wait_for_repair, deployment), baseline)
        verify(deployment)
    print(exports, counts, sep="\n", file=sys.stderr)
    if not exports.has_passed() or not counts.has_passed() or len(results) > 1:
        raise BenchmarkError(f"clients saw errors or different counts: {results}")
    return usage


def run(deployment: Deployment, spans: int, rate: int) -> Table:
    table = Table("Measure")
    idle = measure_baseline(deployment)
    print("ingesting", file=sys.stderr)
    _, ingestion_cpu = measure(deployment, partial(ingest, deployment, spans), idle)
    table.set("Ingestion, CPU seconds", "Result", figure(ingestion_cpu))
    print("verifying", file=sys.stderr)
    idle = measure_baseline(deployment)
    for name in ["Verification", "Verification without new spans"]:
        _, cpu = measure(deployment, partial(verify, deployment), idle)
        table.set(f"{name}, % of that", "Result", figure(100 * max(cpu, 0) / ingestion_cpu))
    seconds, cpu = measure_repair(deployment, rate)
    megabytes = deployment.metric("vt_transfer_bytes_total") / 1e6
    table.set("Repair, MB", "Result", figure(megabytes))
    table.set("Repair, MB per second", "Result", figure(megabytes / seconds))
    table.set("Repair, MB per CPU second", "Result", figure(megabytes / cpu))
    table.set("Peak memory of a process, MiB", "Result", figure(max(deployment.peak_mib().values())))
    return table


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--spans", type=costs.positive, default=20_000_000, help="spans that are stored before the disk is lost")
    parser.add_argument("--rate", type=costs.positive, default=5_000, help="spans per second that clients send at most meanwhile")
    parser.add_argument("--memory", default="512MiB", help="memory budget of each process")
    options = parser.parse_args()
    try:
        with costs.running(3, f"--memory.allowedBytes={options.memory}") as deployment:
            print(run(deployment, options.spans, options.rate))
    except BenchmarkError as error:
        sys.exit(f"bench-repair: {error}")


if __name__ == "__main__":
    main()
