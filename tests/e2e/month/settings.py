"""The parameters of a run, and every setting that differs from the charts' defaults."""

import os
from dataclasses import dataclass

MIB = 1 << 20
DAYS = int(os.environ.get("MONTH_DAYS", "30"))
TRAFFIC_SCALE = float(os.environ.get("MONTH_SCALE", "1"))

MEMORY_BYTES = 512 * MIB
DISK_BYTES = 256 * MIB
RETENTION_DAYS = 10
BACKUPS_KEPT = 2
SAMPLE_ONE_IN = 4

# The clock steps to each of these hours of a day. The daily checks follow the last step.
STEP_HOURS = range(2, 24, 3)

# The notifier's default of 30s takes 2,880 queries for each day, far more than all other checks.
ALERT_INTERVAL = os.environ.get("MONTH_ALERT_INTERVAL", "30m")

# vt measures these periods on the monotonic clock, on which a day of the test takes a few seconds. The comments give the defaults.
# The test itself replaces two more timers: it flushes after a step (--storage.flushInterval), and creates the CronJob's backups.
STORAGE_PERIODS = {
    "debug.retentionInterval": "500ms",  # 30s. A node that misses a day would treat the next one as a clock jump.
    "retention.trashPeriod": "1s",  # 12h. Expired partitions and full copies must leave the disk within a day.
    "bucket.localCopyPeriod": "1s",  # 1h. So must tiered partitions.
    "bucket.leasePeriod": "3s",  # 30s. Tiering and backups wait for this long after a crash.
    "rollups.delay": "200ms",  # 30s. Rollups must be built while spans arrive.
}
CLUSTER_PERIODS = {
    "cluster.repairAfter": "10s",  # 15m. It must be longer than a restart, and shorter than an outage.
    "cluster.epochGrace": "2s",  # 20s. Rebalancing waits for it. A write that takes longer is retried.
}
COMMON_PERIODS = {
    "http.shutdownDelay": "0s",  # 5s or 15s in the charts. There is no load balancer to wait for.
}

# The default is 100,000. This value gives rollups to the large tenant on every node, but not to the smallest ones.
ROLLUP_MIN_SPANS = round(100 * TRAFFIC_SCALE)


@dataclass(frozen=True)
class LifecyclePolicy:
    """The number of days from the end of a partition until it is downsampled, and until it is tiered."""

    downsample_after: int
    tier_after: int

    @classmethod
    def from_seed(cls, seed: int) -> "LifecyclePolicy":
        """Odd seeds downsample on disk, and even seeds in the bucket."""
        return cls(downsample_after=2, tier_after=4) if seed % 2 else cls(downsample_after=6, tier_after=2)

    def retention_rules(self) -> str:
        return (
            'keep = [{ name = "errors", traceql = "{ status = error }" }]\n'
            f'rest = {{ full = "{self.downsample_after}d", one_in = {SAMPLE_ONE_IN} }}\n'
        )
