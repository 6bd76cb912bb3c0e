"""Starts a vtsingle or a cluster on loopback ports, and reads the CPU time, memory and metrics of its processes."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from .clients import request

START_SECONDS = 180
# The binaries would parse these variables as flags.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("VT_", "VTCTL_"))}


class BenchmarkError(Exception):
    """A benchmark cannot continue."""


class Deployment:
    """The servers under test. `insert`, `select` and `storage` are their addresses. 0 storage nodes mean vtsingle."""

    def __init__(
        self, binaries: Path, folder: Path, storage_nodes: int, flags: list[str], storage_flags: Sequence[str] = ()
    ) -> None:
        self.binaries = binaries
        self.folder = folder
        self.flags = flags
        self.storage_flags = ["--retentionPeriod=20y", f"--backup.url=file://{folder}/backups", *storage_flags]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.is_cluster = storage_nodes > 0
        if self.is_cluster:
            self.insert, self.select, *self.storage = free_addresses(2 + storage_nodes)
        else:
            self.storage = free_addresses(1)
            self.insert = self.select = self.storage[0]
        (folder / "backups").mkdir()

    def start(self) -> None:
        insert = ["--otlpGRPCListenAddr=", "--insert.maxNewPartitionsPerMinute=0"]
        if not self.is_cluster:
            self.spawn("vtsingle", self.insert, *insert, f"--storageDataPath={self.folder}/data", *self.storage_flags)
        else:
            peers = ",".join(self.storage)
            for index in range(len(self.storage)):
                self.spawn_storage(index)
            self.spawn("vtinsert", self.insert, *insert, f"--storageNode={peers}")
            self.spawn("vtselect", self.select, f"--storageNode={peers}")
        addresses = {self.insert, self.select, *self.storage}
        self.wait_until(lambda: all(request(address, "/health").status == 200 for address in addresses))
        if self.is_cluster:
            self.wait_until(self.is_in_sync)

    def stop(self, stop_signal: signal.Signals = signal.SIGKILL) -> None:
        for process in self.processes.values():
            process.send_signal(stop_signal)
            process.wait()
        self.processes.clear()

    def restart(self) -> None:
        """Replaces the processes, so that the next peak does not include earlier work."""
        self.flush()
        self.stop()
        self.start()

    def flush(self) -> None:
        for address in self.storage:
            request(address, "/internal/force_flush", body=b"")

    def spawn_storage(self, index: int) -> None:
        address = self.storage[index]
        cluster = [f"--cluster.peers={','.join(self.storage)}", f"--cluster.advertiseAddr={address}", "--replicationFactor=2"]
        self.spawn(f"vtstorage-{index}", address, f"--storageDataPath={self.folder}/data-{index}", *cluster, *self.storage_flags)

    def spawn(self, name: str, address: str, *flags: str) -> None:
        command = [str(self.binaries / name.split("-")[0]), f"--httpListenAddr={address}", *flags, *self.flags]
        with (self.folder / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log, env=ENVIRONMENT)

    def run_tool(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([str(self.binaries / name), *arguments], capture_output=True, text=True, env=ENVIRONMENT)

    def is_in_sync(self) -> bool:
        response = request(self.storage[0], "/cluster/members")
        members = json.loads(response.body)["members"] if response.status == 200 else []
        return sum(1 for member in members if member["live"] and member["in_sync"]) == len(self.storage)

    def wait_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not condition():
            self.require_running()
            if time.monotonic() > deadline:
                raise BenchmarkError(f"the servers were not ready after {START_SECONDS} s")
            time.sleep(0.1)

    def require_running(self) -> None:
        for name, process in self.processes.items():
            if process.poll() is not None:
                log = (self.folder / f"{name}.log").read_text(errors="replace")
                raise BenchmarkError(f"{name} exited with status {process.returncode}:\n{log[-1000:]}")

    def metric(self, *names: str) -> float:
        """Returns the sum of these metrics or series over the storage nodes. A missing metric counts as 0."""
        total = 0.0
        for address in self.storage:
            response = request(address, "/metrics")
            if response.status != 200:
                raise BenchmarkError(f"{address}/metrics: status {response.status}: {response.body[:300]!r}")
            for line in response.body.decode().splitlines():
                series, _, value = line.rpartition(" ")
                if series in names or series.partition("{")[0] in names:
                    total += float(value)
        return total

    def cpu_seconds(self, role: str = "") -> float:
        """Returns the CPU time so far of all processes, or of those of one binary."""
        self.require_running()
        return sum(process_cpu_seconds(process.pid) for name, process in self.processes.items() if name.startswith(role))

    def read_calls(self) -> int:
        """Returns the number of reads from files so far, whether or not the kernel had cached them."""
        total = 0
        for process in self.processes.values():
            counters = dict(line.split(": ") for line in Path(f"/proc/{process.pid}/io").read_text().splitlines())
            total += int(counters["syscr"])
        return total

    def thread_cpu_seconds(self, prefix: str) -> float:
        """Returns the CPU time so far of the running threads whose names start with `prefix`."""
        nanoseconds = 0
        for process in self.processes.values():
            for thread in Path(f"/proc/{process.pid}/task").iterdir():
                # Other threads come and go.
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if (thread / "comm").read_text().startswith(prefix):
                        nanoseconds += int((thread / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9

    def peak_mib(self) -> dict[str, float]:
        return self.resident_mib("VmHWM")

    def current_mib(self) -> dict[str, float]:
        return self.resident_mib("VmRSS")

    def resident_mib(self, field: str) -> dict[str, float]:
        """Returns a size for each process, without the pages of mapped files, which the kernel can reclaim."""
        self.require_running()
        sizes = {}
        for name, process in self.processes.items():
            lines = Path(f"/proc/{process.pid}/status").read_text().splitlines()
            kib = {line.split(":")[0]: int(line.split()[1]) for line in lines if line.endswith(" kB")}
            sizes[name] = (kib[field] - kib["RssFile"]) / 1024
        return sizes


def process_cpu_seconds(pid: int) -> float:
    """Reads the CPU clock of a process, because /proc counts only in steps of 10 ms."""
    # Python has no clock_getcpuclockid(3). This is the id that it returns on Linux.
    return time.clock_gettime((~pid << 3) | 2)


def free_addresses(count: int) -> list[str]:
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
