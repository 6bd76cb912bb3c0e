"""Measures the time that each phase of a day takes."""

import os
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from deployment import Deployment


class PhaseTimer:
    def __init__(self, deployment: Deployment) -> None:
        self._deployment = deployment
        self._wall_seconds: dict[str, float] = defaultdict(float)
        self._cpu_seconds: dict[str, float] = defaultdict(float)

    @contextmanager
    def measure(self, phase: str) -> Iterator[None]:
        wall_start = time.monotonic()
        cpu_start = self._total_cpu_seconds()
        yield
        self._wall_seconds[phase] += time.monotonic() - wall_start
        self._cpu_seconds[phase] += self._total_cpu_seconds() - cpu_start

    def format_totals(self) -> str:
        return ", ".join(
            f"{phase}: {seconds:.0f} s ({self._cpu_seconds[phase]:.0f} s of CPU)" for phase, seconds in self._wall_seconds.items()
        )

    def _total_cpu_seconds(self) -> float:
        """Covers the test and all its child processes. `os.times` includes a child only after it has been waited for."""
        times = os.times()
        running = [pod.process.pid for pod in self._deployment.pods if pod.process.returncode is None]
        return times.user + times.system + times.children_user + times.children_system + sum(map(_process_cpu_seconds, running))


def _process_cpu_seconds(pid: int) -> float:
    fields_after_name = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    user_ticks, system_ticks = fields_after_name[11:13]
    return (int(user_ticks) + int(system_ticks)) / os.sysconf("SC_CLK_TCK")
