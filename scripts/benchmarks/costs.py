"""What bench-nodes.py and bench-ranges.py share: servers with finished background work, and the table of results."""

import argparse
import contextlib
import json
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from .clients import request
from .queries import TimeRange
from .servers import BenchmarkError, Deployment

ROLLUP_THREAD = "vt-rollup"
ROLLUP_DELAY_SECONDS = 2
# The benchmarks send hours of spans in seconds, and a node's share of them can be small.
STORAGE_FLAGS = [f"--rollups.delay={ROLLUP_DELAY_SECONDS}s", "--rollups.minSpans=1000"]
MERGES = ("vt_active_merges", "vt_pending_merges")
DERIVED_DATA = ("vt_rollup_pending_blocks", "vt_group_filter_pending_blocks")
POLL_SECONDS = 0.5
WAIT_SECONDS = 1800


class Table:
    """A Markdown table that is filled column by column."""

    def __init__(self, title: str) -> None:
        self.title = title
        self.rows: dict[str, dict[str, str]] = {}

    def set(self, row: str, column: str, text: str) -> None:
        self.rows.setdefault(row, {})[column] = text
        print(f"{column}: {row}: {text}", file=sys.stderr, flush=True)

    def __str__(self) -> str:
        columns = list(dict.fromkeys(column for cells in self.rows.values() for column in cells))
        lines = [f"| {self.title} | {' | '.join(columns)} |", "|---|" + "--:|" * len(columns)]
        for row, cells in self.rows.items():
            lines.append(f"| {row} | {' | '.join(cells.get(column, '') for column in columns)} |")
        return "\n".join(lines)


def figure(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 10 else f"{value:.1f}"


def positive(text: str) -> int:
    """Parses an option."""
    if int(text) <= 0:
        raise argparse.ArgumentTypeError(f"{text} is not positive")
    return int(text)


@contextlib.contextmanager
def running(storage_nodes: int, *flags: str) -> Iterator[Deployment]:
    """Runs new servers until the block ends. It looks for the binaries as nodes.sh does."""
    binaries = Path(os.environ.get("VT_BIN_DIR") or Path(os.environ.get("CARGO_TARGET_DIR") or "target") / "release")
    for name in ["vtgen", *(["vtstorage", "vtinsert", "vtselect"] if storage_nodes else ["vtsingle"])]:
        if not (binaries / name).is_file():
            raise BenchmarkError(f"no {binaries / name}: run make build, and set VT_BIN_DIR")
    with tempfile.TemporaryDirectory(prefix="vt-bench-") as folder:
        deployment = Deployment(binaries.resolve(), Path(folder), storage_nodes, list(flags), STORAGE_FLAGS)
        try:
            deployment.start()
            yield deployment
        finally:
            deployment.stop()


def wait_for_zero(deployment: Deployment, gauges: tuple[str, ...], seconds: float = 0) -> None:
    """Waits until the gauges have been 0 for `seconds`."""
    started = last_busy = time.monotonic()
    while True:
        if deployment.metric(*gauges) > 0:
            last_busy = time.monotonic()
        elif time.monotonic() - last_busy >= seconds:
            return
        if time.monotonic() - started > WAIT_SECONDS:
            raise BenchmarkError(f"{', '.join(gauges)} did not reach 0 in {WAIT_SECONDS} s")
        time.sleep(POLL_SECONDS)


def wait_for_background_work(deployment: Deployment) -> None:
    # The gauges of derived data change only once per round of work, so a single 0 may predate the last flush.
    wait_for_zero(deployment, MERGES + DERIVED_DATA, 2 * ROLLUP_DELAY_SECONDS)


def get(deployment: Deployment, path: str) -> bytes:
    response = request(deployment.select, path)
    if response.status != 200:
        raise BenchmarkError(f"{path}: status {response.status}: {response.body[:300]!r}")
    return response.body


def rollup_coverage(deployment: Deployment, time_range: TimeRange) -> str:
    """Returns the share of the spans that a count by name takes from rollups."""
    query = "* | stats by (name) count() spans"
    rows = get(deployment, time_range.path("logsql/query", query=query)).splitlines()
    spans = sum(int(json.loads(row)["spans"]) for row in rows)
    explanation = json.loads(get(deployment, time_range.path("logsql/query", query=query, explain=1)))
    return f"{100 * explanation['rows_from_rollups'] / spans:.0f} %"
