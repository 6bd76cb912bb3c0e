"""Reads the kernel's byte counts of the connections to storage nodes, with `ss` from iproute2."""

import re
import subprocess
from dataclasses import dataclass

from .clients import BenchmarkError
from .servers import Deployment


@dataclass
class ByteCounts:
    """TCP payload, without packet headers."""

    sent: int = 0
    received: int = 0


def storage_connections(deployment: Deployment, process: str) -> dict[tuple[str, str], ByteCounts]:
    """Returns the open connections from a process to the storage nodes, by local and remote address."""
    if not deployment.is_cluster:
        return {}
    destinations = " or ".join(f"dst {address}" for address in deployment.storage)
    command = ["ss", "--tcp", "--info", "--numeric", "--processes", "--no-header", "--oneline", destinations]
    try:
        output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise BenchmarkError(f"cannot run ss (Debian package: iproute2): {error}") from error
    connections = {}
    for line in output.splitlines():
        if f"pid={deployment.processes[process].pid}," in line:
            local, remote = line.split()[3:5]
            # ss omits the counts that are 0.
            counts = dict(re.findall(r"bytes_(acked|received):(\d+)", line))
            connections[local, remote] = ByteCounts(int(counts.get("acked", 0)), int(counts.get("received", 0)))
    return connections


def bytes_between(before: dict[tuple[str, str], ByteCounts], after: dict[tuple[str, str], ByteCounts]) -> ByteCounts:
    if closed := before.keys() - after.keys():
        raise BenchmarkError(f"{len(closed)} connections to storage nodes were closed, so their byte counts are lost")
    return ByteCounts(
        sum(counts.sent for counts in after.values()) - sum(counts.sent for counts in before.values()),
        sum(counts.received for counts in after.values()) - sum(counts.received for counts in before.values()),
    )
