"""Checks that the notifier would stay quiet. The workload has no incidents, so every day is a healthy one."""

import json
from collections.abc import Iterator

from client import QueryClient
from clock import DAY
from deployment import Deployment
from settings import ALERT_INTERVAL
from workload import LARGE_TENANT

MAX_CRITICAL_ALERTS = 1
MAX_OTHER_ALERTS = 10


class AlertHistory:
    def __init__(self, deployment: Deployment) -> None:
        self._deployment = deployment
        self._daily_totals: list[dict] = []

    def check_day(self) -> Iterator[str]:
        """Previews the alerts of the last 24 hours, and yields a description if that fails or they are too many."""
        now = self._deployment.clock.last_step
        client = QueryClient(self._deployment.select, LARGE_TENANT, now - DAY, now)
        lines = [json.loads(line) for line in client.get_in_range("alerts/preview", interval=ALERT_INTERVAL).text.splitlines()]
        if failed := [line["step"] for line in lines if line.get("step", {}).get("error")]:
            yield f"{len(failed)} evaluations of alerts failed, first: {failed[0]}"
            return
        totals = lines[-1]["totals"]
        self._daily_totals.append(totals)
        if totals["critical"] > MAX_CRITICAL_ALERTS or totals["other"] > MAX_OTHER_ALERTS:
            summaries = [line["alert"]["annotations"]["summary"] for line in lines if "alert" in line]
            yield f"too many alerts: {totals}, {summaries}"

    def format_counts(self) -> str:
        counts = " ".join(f"{totals['critical']}/{totals['other']}" for totals in self._daily_totals)
        return f"critical/other alerts of each preview: {counts}"
