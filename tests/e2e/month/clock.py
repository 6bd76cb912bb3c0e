"""The realtime clock that all processes of a run share. Times are Unix nanoseconds, and days are counted from the start of the run."""

import mmap
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

MILLISECOND = 10**6
SECOND = 10**9
MINUTE = 60 * SECOND
HOUR = 60 * MINUTE
DAY = 24 * HOUR

# The start of day 0. It is fixed, so that a seed always produces the same spans. The month crosses the end of a year.
ORIGIN = int(datetime(2030, 12, 15, tzinfo=UTC).timestamp()) * SECOND


def start_of(day: int) -> int:
    return ORIGIN + day * DAY


def day_of(timestamp: int) -> int:
    return (timestamp - ORIGIN) // DAY


def parse_day(date: str) -> int:
    return (datetime.fromisoformat(date[:10]).date() - datetime.fromtimestamp(ORIGIN // SECOND, UTC).date()).days


class SharedClock:
    """Runs at normal speed between steps. It affects only the processes that have `environment`."""

    def __init__(self, directory: Path) -> None:
        library = directory / "clock.so"
        source = Path(__file__).with_suffix(".c")
        subprocess.run(["gcc", "-shared", "-fPIC", "-O2", "-Wall", "-o", library, source, "-ldl"], check=True)
        offset_file = directory / "clock.offset"
        offset_file.write_bytes(bytes(8))
        with offset_file.open("r+b") as file:
            self._offset = memoryview(mmap.mmap(file.fileno(), 8)).cast("q")
        self.environment = {"LD_PRELOAD": str(library), "CLOCK_OFFSET_FILE": str(offset_file)}
        self.step_to(ORIGIN)

    def step_to(self, timestamp: int) -> None:
        self._offset[0] = timestamp // SECOND - int(time.time())
        self.last_step = timestamp

    @property
    def today(self) -> int:
        return day_of(self.last_step)
