"""A container's limits for a process: a memory cgroup and a small file system. Both need root."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest


@contextmanager
def small_disk(path: Path, size: int) -> Iterator[None]:
    path.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], capture_output=True).returncode != 0:
        pytest.skip("needs root to mount a small file system")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


@contextmanager
def memory_cgroup(name: str, size: int) -> Iterator[list[str]]:
    """Yields the command prefix that runs a process in a child of the current cgroup. It is empty if none can be created."""
    parent, limit_file = _current_cgroup()
    group = parent / name
    try:
        group.mkdir()
        # This mode does not create the file, so it fails without the memory controller.
        with (group / limit_file).open("r+") as limit:
            limit.write(str(size))
        prefix = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group / "cgroup.procs")]
    except OSError:
        prefix = []
    try:
        yield prefix
    finally:
        with suppress(OSError):
            group.rmdir()


def _current_cgroup() -> tuple[Path, str]:
    """Returns the cgroup's directory and the name of its memory limit, in cgroup v1 or v2."""
    paths = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in paths:
        return Path(f"/sys/fs/cgroup/memory{paths['memory']}"), "memory.limit_in_bytes"
    return Path(f"/sys/fs/cgroup{paths.get('', '')}"), "memory.max"
