"""Configures downsampling and backups, waits for each day's background work, and applies its effects to the ledger."""

from functools import partial

import settings
from client import QueryClient
from clock import parse_day, start_of
from deployment import Deployment
from ledger import Ledger
from waiting import eventually
from workload import LARGE_TENANT, ORDERS_PER_DAY

# The states in /select/retention, by whether a partition is downsampled and whether it is tiered.
PARTITION_STATES = {
    (False, False): "whole",
    (True, False): "thinned",
    (False, True): "bucket",
    (True, True): "thinned_in_bucket",
}
BACKLOG_METRICS = ("vt_bin_spans", "vt_erasures_pending", "vt_background_job_failing")


def set_retention_rules(deployment: Deployment) -> None:
    rules = deployment.directory / "rules.toml"
    rules.write_text(deployment.policy.retention_rules())
    # Without --force, the command stops because there are no spans to test the rules on.
    eventually(lambda: deployment.vtctl(deployment.select, "downsampling", "set", str(rules), "--yes", "--force"))


def back_up(deployment: Deployment) -> None:
    node = deployment.storage[0]
    output = deployment.vtctl(node, "backup", "create", f"--keep-last={settings.BACKUPS_KEPT}")
    assert not any(pod.metrics().get("vt_backup_degraded") for pod in deployment.storage), output
    if deployment.clock.today % 7 == 0:
        deployment.vtctl(node, "backup", "verify")


def settle(deployment: Deployment, ledger: Ledger) -> None:
    """Waits until every partition is in the state that its age requires."""
    today = deployment.clock.today
    # A cluster keeps one more day: see docs/data/retention.md.
    ledger.expire_before(today - settings.RETENTION_DAYS - (1 if deployment.is_cluster else 0))
    eventually(lambda: _assert_settled(deployment, ledger.first_day))
    for day in range(ledger.first_day, today - deployment.policy.downsample_after):
        if day not in ledger.downsampled_days:
            ledger.downsample(day, _read_sample(deployment, day))


def wait_for_rollups(deployment: Deployment) -> None:
    """Waits until rollups serve every finished day of the large tenant, so that the day's queries test them."""

    def assert_uses_rollups(day: int) -> None:
        client = QueryClient(deployment.select, LARGE_TENANT, start_of(day), start_of(day + 1))
        [plan] = client.logsql('* | stats by ("resource_attr:service.name") count()', explain=1)
        assert plan["rows_from_rollups"] > 0, f"day {day} has no rollups: {plan}"

    today = deployment.clock.today
    for day in range(max(0, today - settings.RETENTION_DAYS), today):
        eventually(partial(assert_uses_rollups, day))


def _assert_settled(deployment: Deployment, first_day: int) -> None:
    today = deployment.clock.today
    policy = deployment.policy
    status = deployment.live_storage[0].get_json("/cluster/status")
    assert status["in_sync" if deployment.is_cluster else "healthy"], status

    partitions = deployment.select.get_json("/select/retention")["days"]
    expected = {
        day: PARTITION_STATES[today - day > policy.downsample_after, today - day > policy.tier_after]
        for day in range(first_day, today + 1)
    }
    assert {parse_day(partition["day"]): partition["kept"] for partition in partitions} == expected, (expected, partitions)
    assert not any(partition["undo_until"] for partition in partitions), partitions

    for pod in deployment.live_storage:
        assert parse_day(pod.get_json("/cluster/settings")["today"]) == today, f"{pod.name} does not follow the clock"
        metrics = pod.metrics()
        for name in BACKLOG_METRICS:
            assert metrics[name] == 0, f"{pod.name}: {name} is {metrics[name]}"


def _read_sample(deployment: Deployment, day: int) -> set[str]:
    sample: set[str] = set()
    for tenant in ORDERS_PER_DAY:
        client = QueryClient(deployment.select, tenant, start_of(day), start_of(day + 1))
        sample.update(row["trace_id"] for row in client.logsql('"span_attr:vt.stands_for":* | uniq by (trace_id)'))
    return sample
