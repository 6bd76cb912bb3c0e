#!/usr/bin/env python3
"""Measures the latency of light queries while heavy ones run, on a server that already has spans.

    scripts/bench-fairness.py http://127.0.0.1:10428 [--seconds 20] [--pid PID] [--heavy QUERY]... [--only-mixed]

The light queries run alone, then with each heavy query, then with four at once. Each is sent ten times per second without waiting for
responses; a heavy query restarts as soon as it ends. Each line shows the median, p95 and maximum latency in milliseconds. A p95 above three
times the baseline plus 50 ms is marked, as are rejections, and the exit status is then 1.

Finally, eight clients send a fixed mix of queries. With --pid, the server's CPU time for them is printed, to compare two builds.

The script uses /select/logsql and /select/jaeger. Time ranges shift with every query, so that no result comes from a cache.
"""

import argparse
import calendar
import json
import os
import sys
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from typing import Any

Request = Callable[[], object]
# Latencies of the light queries by kind, in milliseconds. None is a rejection.
Times = dict[str, list[float | None]]

# The first IN_MIXED, which every build supports, are also part of the mixed workload.
HEAVY = {
    "distinct": "* | stats count_uniq(trace_id)",
    "quantiles": "* | stats by (name) quantile(0.95, duration)",
    "groups": "* | stats by (span_id) count() n | stats count()",
    "longest": "* | stats by (name) row_max(duration)",
}
IN_MIXED = 2
PER_SECOND = 10
CLIENTS = 8
FACTOR, SPARE_MS = 3, 50


class Server:
    """A client for the server under test."""

    def __init__(self, base: str) -> None:
        self.base = base.rstrip("/")
        self.request_count = 0
        rows = self.logsql("* | sort by (_time) desc | limit 2000 | fields _time, trace_id").splitlines()
        if not rows:
            sys.exit("bench-fairness: the server has no spans")
        self.end = calendar.timegm(time.strptime(json.loads(rows[0])["_time"][:19], "%Y-%m-%dT%H:%M:%S"))
        self.traces = sorted({json.loads(row)["trace_id"] for row in rows})
        services = json.loads(self.get("/select/jaeger/api/services"))["data"]
        self.service = sorted(services)[len(services) // 2]

    def get(self, path: str, **params: Any) -> str:
        url = self.base + path + ("?" + urllib.parse.urlencode(params) if params else "")
        with urllib.request.urlopen(url, timeout=120) as response:
            return response.read().decode()

    def logsql(self, query: str) -> str:
        """Queries all spans: the start time excludes nothing."""
        self.request_count += 1
        return self.get("/select/logsql/query", query=query, start=1_000_000_000 + self.request_count)

    def light(self) -> dict[str, Request]:
        return {
            "services": lambda: self.get("/select/jaeger/api/services"),
            "trace": self.by_id,
            "search": self.search,
            "count": self.count,
        }

    def newest(self) -> int:
        """Returns a time shortly after the newest span, in seconds."""
        self.request_count += 1
        return self.end + 1 + self.request_count % 600

    def by_id(self) -> str:
        self.request_count += 1
        return self.get(f"/select/jaeger/api/traces/{self.traces[self.request_count % len(self.traces)]}")

    def search(self) -> str:
        end = self.newest()
        times = {"start": (end - 86_400) * 1_000_000, "end": end * 1_000_000}
        return self.get("/select/jaeger/api/traces", service=self.service, limit=20, **times)

    def count(self) -> str:
        end = self.newest()
        return self.get("/select/logsql/stats_query", query="* | stats count() n", start=end - 3_600, end=end)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("base")
    parser.add_argument("--seconds", type=float, default=20, help="duration of each measurement")
    parser.add_argument("--pid", type=int, help="the server's process id")
    parser.add_argument("--heavy", action="append", help="LogsQL, instead of the default heavy queries")
    parser.add_argument("--only-mixed", action="store_true")
    arguments = parser.parse_args()
    server = Server(arguments.base)
    heavy = {str(number): query for number, query in enumerate(arguments.heavy, 1)} if arguments.heavy else HEAVY
    for request in server.light().values():
        request()
    passed = True
    if not arguments.only_mixed:
        alone, _ = measure(server, [], arguments.seconds)
        show("alone", alone, None, "")
        scenarios = [(name, [query]) for name, query in heavy.items()]
        scenarios.append(("four", (list(heavy.values()) * 4)[:4]))
        for name, queries in scenarios:
            found, ended = measure(server, queries, arguments.seconds)
            passed &= show(f"with {name}", found, alone, ended)
    mixed(server, heavy, arguments.pid)
    sys.exit(0 if passed else 1)


def measure(server: Server, heavy: list[str], seconds: float) -> tuple[Times, str]:
    """Returns the latencies of the light queries, and a summary of the heavy queries' outcomes."""
    stop = threading.Event()
    ended: list[tuple[int | str, float]] = []
    threads: list[threading.Thread] = []

    def repeat_query(query: str) -> None:
        while not stop.is_set():
            since = time.monotonic()
            outcome = status_of(lambda: server.logsql(query))
            ended.append((outcome, time.monotonic() - since))
            stop.wait(0.05 if outcome == 200 else 1)

    for query in heavy:
        threads.append(threading.Thread(target=repeat_query, args=(query,), daemon=True))
        threads[-1].start()
    if heavy:
        time.sleep(1)
    times: Times = {kind: [] for kind in server.light()}

    def send(kind: str, request: Request, due: float) -> None:
        outcome = status_of(request)
        times[kind].append((time.monotonic() - due) * 1e3 if outcome == 200 else None)

    started = time.monotonic()
    for number in range(int(seconds * PER_SECOND)):
        for index, (kind, request) in enumerate(server.light().items()):
            due = started + (number + index / len(times)) / PER_SECOND
            time.sleep(max(0, due - time.monotonic()))
            threads.append(threading.Thread(target=send, args=(kind, request, due), daemon=True))
            threads[-1].start()
    stop.set()
    for thread in threads:
        thread.join()
    outcomes = {outcome: sorted(elapsed for other, elapsed in ended if other == outcome) for outcome, _ in ended}
    return times, ", ".join(
        f"{len(elapsed)} x {outcome} in {percentile(elapsed, 0.5):.1f} s" for outcome, elapsed in outcomes.items()
    )


def status_of(request: Request) -> int | str:
    try:
        request()
        return 200
    except urllib.error.HTTPError as error:
        return error.code
    except OSError as error:
        return str(error)


def show(title: str, found: Times, alone: Times | None, note: str) -> bool:
    """Prints a line for each kind, and returns True if all are within the limit."""
    passed = True
    print(f"{title}{': ' if note else ''}{note}")
    for kind, times in found.items():
        latencies = sorted(time for time in times if time is not None)
        rejected = len(times) - len(latencies)
        baseline = sorted(time for time in (alone or {}).get(kind, []) if time is not None)
        limit = FACTOR * percentile(baseline, 0.95) + SPARE_MS
        is_late = percentile(latencies, 0.95) > limit
        marks = (f"  more than {limit:.0f}" if is_late else "") + (f"  rejected: {rejected}" if rejected else "")
        print(
            f"  {kind:9} {percentile(latencies, 0.5):8.1f} {percentile(latencies, 0.95):8.1f} {percentile(latencies, 1):8.1f}{marks}",
            flush=True,
        )
        passed &= not (is_late or rejected)
    return passed


def percentile(times: list[float], share: float) -> float:
    return times[min(len(times) - 1, int(len(times) * share))] if times else float("inf")


def mixed(server: Server, heavy: dict[str, str], pid: int | None) -> None:
    """Sends a fixed number of queries from several clients, and prints the CPU time used."""
    light = list(server.light().values())
    failed: list[bool] = []

    def send(number: int) -> None:
        for turn in range(40):
            failed.append(status_of(light[(number + turn) % len(light)]) != 200)
        query = list(heavy.values())[number % min(IN_MIXED, len(heavy))]
        for _ in range(5):
            failed.append(status_of(lambda: server.logsql(query)) != 200)

    before, since = cpu_seconds(pid), time.monotonic()
    clients = [threading.Thread(target=send, args=(number,)) for number in range(CLIENTS)]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    elapsed, used = time.monotonic() - since, cpu_seconds(pid) - before
    cpu = f", {used:.2f} s of the server's CPU" if pid else ""
    print(f"mixed: {len(failed)} queries by {CLIENTS} clients in {elapsed:.1f} s, {sum(failed)} failed{cpu}")


def cpu_seconds(pid: int | None) -> float:
    if not pid:
        return 0
    with open(f"/proc/{pid}/stat") as stat:
        fields = stat.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    main()
