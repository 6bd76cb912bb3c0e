"""vtsingle or a cluster, started with the flags that the chart renders, on the shared clock and with limited memory and disks."""

import os
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import httpx
import settings
from clock import SharedClock
from limits import memory_cgroup, small_disk
from pods import TIMEOUT_SECONDS, Pod, container
from rendered import template

from vtctl import Vtctl

INITIAL_STORAGE_NODES = 3
INSERT_ORDINAL = 100
SELECT_ORDINAL = 101


def loopback_address(ordinal: int) -> str:
    """The charts' ports are fixed, so concurrent runs derive their addresses from their process ids."""
    high, low = divmod(os.getpid(), 256)
    return f"127.{1 + high % 254}.{low}.{1 + ordinal}"


class LimitedPod(Pod):
    """A pod with a memory limit, on the shared clock."""

    def __init__(self, deployment: "Deployment", spec: dict, ordinal: int, flags: dict) -> None:
        address = loopback_address(ordinal)
        self.component = Path(spec["command"][0]).name
        self.name = f"{self.component}-{ordinal}"
        self.disk = deployment.directory / address
        self._http = deployment.http
        cgroup = deployment.cleanup.enter_context(memory_cgroup(f"vt{os.getpid()}x{ordinal}", settings.MEMORY_BYTES))
        prefix = [*cgroup, "env", *(f"{name}={value}" for name, value in deployment.clock.environment.items())]
        flags = flags | settings.COMMON_PERIODS
        if not cgroup:
            # The default of --memory.allowedPercent.
            flags["memory.allowedBytes"] = settings.MEMORY_BYTES * 90 // 100
        rendered = dict(argument.removeprefix("--").split("=", 1) for argument in spec["args"])
        arguments = [f"--{name}={value}" for name, value in (rendered | flags).items()]
        peers = [loopback_address(peer) for peer in range(INITIAL_STORAGE_NODES)]
        super().__init__(spec | {"args": arguments}, address, deployment.directory, ordinal, peers, prefix)
        deployment.cleanup.callback(self.kill)

    def start(self) -> None:
        super().start()
        self.is_up = True

    def stop(self) -> None:
        self.is_up = False
        self.process.terminate()
        self.wait_until_stopped()

    def kill(self) -> None:
        self.is_up = False
        self.process.kill()
        self.process.wait()

    def request(self, method: str, path: str, **options) -> httpx.Response:
        assert self.process.poll() is None, f"{self.name} exited with {self.process.returncode}"
        return self._http.request(method, self.base + path, **options)

    def get_json(self, path: str) -> dict:
        return self.request("GET", path).raise_for_status().json()

    def metrics(self) -> dict[str, float]:
        """Returns each metric's sum over its labels."""
        sums: dict[str, float] = defaultdict(float)
        for line in self.request("GET", "/metrics").raise_for_status().text.splitlines():
            if line and not line.startswith("#"):
                series, value = line.rsplit(" ", 1)
                sums[series.partition("{")[0]] += float(value)
        return dict(sums)


class Deployment:
    """With vtsingle, `insert`, `select` and the only element of `storage` are the same pod."""

    def __init__(self, directory: Path, is_cluster: bool, policy: settings.LifecyclePolicy, cleanup: ExitStack) -> None:
        self.directory = directory
        self.is_cluster = is_cluster
        self.policy = policy
        self.cleanup = cleanup
        self.clock = SharedClock(directory)
        self.http = cleanup.enter_context(httpx.Client(timeout=TIMEOUT_SECONDS, trust_env=False))
        self.bucket = directory / "bucket"
        self.backups = directory / "backups"
        self.storage: list[LimitedPod] = []
        self.pods: list[LimitedPod] = []

    def start(self) -> None:
        self.bucket.mkdir()
        self.backups.mkdir()
        if self.is_cluster:
            (self.directory / "secret").write_text("the secret of all nodes")
            for _ in range(INITIAL_STORAGE_NODES):
                self.add_storage_node()
            objects = template("vt-cluster")
            self.insert = self._add_pod(container(objects, "Deployment", "vtinsert"), INSERT_ORDINAL, {})
            self.select = self._add_pod(container(objects, "Deployment", "vtselect"), SELECT_ORDINAL, {})
        else:
            self.insert = self.select = self.add_storage_node()
        for pod in self.pods:
            pod.wait_until_ready()

    def add_storage_node(self) -> LimitedPod:
        flags = settings.STORAGE_PERIODS | {
            "retentionPeriod": f"{settings.RETENTION_DAYS}d",
            "bucket.url": self.bucket.as_uri(),
            "bucket.after": f"{self.policy.tier_after}d",
            "backup.url": self.backups.as_uri(),
            "rollups.minSpans": settings.ROLLUP_MIN_SPANS,
        }
        if self.is_cluster:
            spec = container(template("vt-cluster"), "StatefulSet", "vtstorage")
            flags |= settings.CLUSTER_PERIODS | {"selectNode": f"{loopback_address(SELECT_ORDINAL)}:10471"}
        else:
            spec = container(template("vt-single"), "StatefulSet", "server")
        ordinal = len(self.storage)
        self.cleanup.enter_context(small_disk(self.directory / loopback_address(ordinal), settings.DISK_BYTES))
        self.storage.append(self._add_pod(spec, ordinal, flags))
        return self.storage[-1]

    def _add_pod(self, spec: dict, ordinal: int, flags: dict) -> LimitedPod:
        self.pods.append(LimitedPod(self, spec, ordinal, flags))
        return self.pods[-1]

    @property
    def live_storage(self) -> list[LimitedPod]:
        return [pod for pod in self.storage if pod.is_up]

    @property
    def has_outage(self) -> bool:
        return self.live_storage != self.storage

    def vtctl(self, pod: LimitedPod, *arguments: str) -> str:
        """Runs an admin command that must succeed."""
        vtctl = Vtctl(pod.base, self.directory)
        vtctl.environment |= self.clock.environment
        if self.is_cluster:
            return vtctl.run(*arguments, f"--cluster.secretFile={self.directory / 'secret'}")
        return vtctl.run(*arguments, f"--bearerTokenFile={pod.disk / 'operator.token'}")

    def flush(self) -> None:
        for pod in self.live_storage:
            pod.request("POST", "/internal/force_flush").raise_for_status()
