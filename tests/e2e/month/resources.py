"""Records the resource usage of each day, and checks that it stops growing once retention is reached."""

import os
import statistics
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from deployment import Deployment, LimitedPod
from settings import BACKUPS_KEPT, MEMORY_BYTES, MIB, RETENTION_DAYS

# From this day on, the deployment and its backups lose as many spans as they gain.
FIRST_STEADY_DAY = RETENTION_DAYS + BACKUPS_KEPT
WINDOW_DAYS = 6
# For comparison, a value that grows in proportion to the deployment's age gains 50 % between the windows of a month.
MAX_GROWTH = 1.2

# These files grow until they are rotated or truncated, which can take more than a month. Each file has a fixed limit instead.
FILE_SIZE_LIMITS = {
    "reserve": 32 * MIB,  # Space for the recovery from a full disk.
    "*/LOG*": 1.25 * MIB,  # RocksDB's info logs are rotated at 1 MiB.
    "*/MANIFEST-*": 4.25 * MIB,  # Its manifests are rotated at 4 MiB.
    "meta/*": 4 * MIB,  # The Raft log is truncated every 1,000 entries, and its WAL at 2 MiB.
}
# The bucket and the backup location each have a pool of up to 32 threads, plus workers. They shrink only after idle seconds.
POOL_THREAD = "vt-bucket-io"
MAX_POOL_THREADS = 2 * (32 + max(2, (os.cpu_count() or 1) // 4))
# This thread polls the memory usage, so its reads depend only on the elapsed time.
POLLING_THREAD = "vt-memory"


class ResourceHistory:
    def __init__(self, deployment: Deployment, days: int) -> None:
        self._days = days
        self._deployment = deployment
        self._series: dict[str, dict[int, int]] = defaultdict(dict)
        self._peak_disk_bytes = 0
        # The latest violation of each fixed limit.
        self.exceeded_limits: dict[str, str] = {}

    @contextmanager
    def measure_reads(self) -> Iterator[None]:
        before = self._read_counters()
        yield
        reads = self._read_counters() - before
        nodes = len(self._deployment.live_storage)
        self._record("read calls per node", reads["syscr"] / nodes)
        self._record("read KiB per node", reads["rchar"] / 1024 / nodes)

    def record_usage(self) -> None:
        deployment = self._deployment
        for pod in deployment.pods:
            if pod.is_up:
                self._record_process(pod)
        self._peak_disk_bytes = max(self._peak_disk_bytes, sum(self._record_disk(pod) for pod in deployment.storage))

        # Each node writes its own objects, so a join adds some.
        nodes = len(deployment.storage)
        bucket = _file_sizes(deployment.bucket)
        self._record("bucket KiB", sum(bucket.values()) / 1024)
        self._record("bucket files per node", len(bucket) / nodes)
        backups = _file_sizes(deployment.backups)
        self._record("backup files per node", len(backups) / nodes)
        # Backups contain the files that have fixed limits.
        self._check_limit("bytes of backups", sum(backups.values()), BACKUPS_KEPT * self._peak_disk_bytes)

    def find_growth(self) -> Iterator[str]:
        """Compares the median of the last days with the maximum up to the first steady days, which a restart cannot lower."""
        baseline_end = FIRST_STEADY_DAY + WINDOW_DAYS
        if self._days < baseline_end + WINDOW_DAYS:
            print(f"Growth is not checked in fewer than {baseline_end + WINDOW_DAYS} days.")
            return
        for name, values in self._series.items():
            baseline = max(value for day, value in values.items() if day < baseline_end)
            final = statistics.median(value for day, value in values.items() if day >= self._days - WINDOW_DAYS)
            if final > baseline * MAX_GROWTH:
                yield f"{name} keeps growing: from at most {baseline} before day {baseline_end} to {final:.0f}"

    def format_table(self) -> str:
        rows = {"day": {day: day for day in range(self._days)}, **self._series}
        return "\n".join(
            f"{name:22}" + "".join(f" {values.get(day, '-'):>6}" for day in range(self._days)) for name, values in rows.items()
        )

    def _record(self, name: str, value: float) -> None:
        """Keeps the day's highest value among the nodes."""
        today = self._deployment.clock.today
        self._series[name][today] = max(round(value), self._series[name].get(today, 0))

    def _check_limit(self, name: str, value: float, limit: float) -> None:
        if value > limit:
            self.exceeded_limits[name] = f"day {self._deployment.clock.today}: {name}: {value:.0f} exceeds {limit:.0f}"

    def _record_process(self, pod: LimitedPod) -> None:
        metrics = pod.metrics()
        self._check_limit(f"peak memory of {pod.name}", metrics["process_resident_memory_peak_bytes"], MEMORY_BYTES)
        self._record(f"{pod.component} memory MiB", metrics["process_resident_memory_bytes"] / MIB)
        self._record(f"{pod.component} open files", metrics["process_open_fds"])
        threads = _threads(pod)
        self._check_limit(f"{POOL_THREAD} threads of {pod.name}", len(threads.pop(POOL_THREAD, [])), MAX_POOL_THREADS)
        self._record(f"{pod.component} threads", sum(map(len, threads.values())))

    def _record_disk(self, pod: LimitedPod) -> int:
        """Returns the size of the files without the reserve."""
        sizes = _file_sizes(pod.disk)
        data_bytes = 0
        for path, size in sizes.items():
            if pattern := next(filter(path.match, FILE_SIZE_LIMITS), None):
                self._check_limit(f"bytes of {path} on {pod.name}", size, FILE_SIZE_LIMITS[pattern])
            else:
                data_bytes += size
        self._record("disk KiB", data_bytes / 1024)
        self._record("disk files", len(sizes))
        return sum(size for path, size in sizes.items() if path.name != "reserve")

    def _read_counters(self) -> Counter:
        """The bucket is a folder, so these include its reads."""
        counters: Counter = Counter()
        for pod in self._deployment.live_storage:
            counters.update(_io_counters(Path(f"/proc/{pod.process.pid}")))
            for thread in _threads(pod)[POLLING_THREAD]:
                counters.subtract(_io_counters(thread))
        return counters


def _io_counters(task: Path) -> dict[str, int]:
    lines = (line.split(":") for line in (task / "io").read_text().splitlines())
    return {name: int(value) for name, value in lines}


def _threads(pod: LimitedPod) -> dict[str, list[Path]]:
    """Returns the threads' directories in /proc, by thread name."""
    threads = defaultdict(list)
    for task in Path(f"/proc/{pod.process.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            threads[(task / "comm").read_text().strip()].append(task)
    return threads


def _file_sizes(directory: Path) -> dict[Path, int]:
    sizes = {}
    for parent, _, files in os.walk(directory):
        for file in files:
            path = Path(parent, file)
            with suppress(FileNotFoundError):
                sizes[path.relative_to(directory)] = path.stat().st_size
    return sizes
