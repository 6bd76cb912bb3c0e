"""A month of operation: queries stay correct, and resource usage stops growing. See docs/internals/month-test.md."""

import os
import random
from contextlib import ExitStack

import lifecycle
import pytest
from alerts import AlertHistory
from clock import HOUR, start_of
from deployment import Deployment
from events import EventSchedule
from ledger import Ledger
from phases import PhaseTimer
from queries import compare_queries
from resources import ResourceHistory
from sender import SpanSender
from settings import DAYS, STEP_HOURS, LifecyclePolicy
from workload import ORDERS_PER_DAY, ShopWorkload


class MonthRun:
    def __init__(self, deployment: Deployment, seed: int) -> None:
        self.deployment = deployment
        self.ledger = Ledger()
        self.workloads = [ShopWorkload(seed, tenant) for tenant in ORDERS_PER_DAY]
        self.sender = SpanSender(deployment, self.ledger)
        self.events = EventSchedule(deployment, self.ledger, seed)
        self.days = max(DAYS, self.events.first_day_without_moved_partitions())
        self.resources = ResourceHistory(deployment, self.days)
        self.alerts = AlertHistory(deployment)
        self.query_random = random.Random(f"queries {seed}")
        # The run continues after a wrong result, so that one fault does not hide another.
        self.failures: list[str] = []
        self.phases = PhaseTimer(deployment)

    def run(self) -> None:
        self.deployment.start()
        lifecycle.set_retention_rules(self.deployment)
        for day in range(self.days):
            self._run_day(day)
        for failure in [*self.resources.exceeded_limits.values(), *self.resources.find_growth()]:
            self._fail(failure)
        for pod in reversed(self.deployment.pods):
            pod.stop()

    def _run_day(self, day: int) -> None:
        with self.phases.measure("ingestion and events"):
            self._ingest(day)
        if not self.deployment.has_outage:
            with self.phases.measure("lifecycle"):
                lifecycle.settle(self.deployment, self.ledger)
            with self.phases.measure("backups"):
                lifecycle.back_up(self.deployment)
            with self.phases.measure("rollups"):
                lifecycle.wait_for_rollups(self.deployment)
        if self.deployment.select.is_up:
            with self.phases.measure("queries"):
                self._check(day)
            with self.phases.measure("alerts"):
                for failure in self.alerts.check_day():
                    self._fail(f"day {day}: {failure}")

    def _ingest(self, day: int) -> None:
        for workload in self.workloads:
            self.sender.queue += workload.generate_day(day)
        for hour in STEP_HOURS:
            # Flushing first leaves the newest spans in the heads during events and queries.
            self.deployment.flush()
            self.deployment.clock.step_to(start_of(day) + hour * HOUR)
            self.sender.send_due_spans()
            self.events.run_due_event(day, hour)

    def _check(self, day: int) -> None:
        with self.resources.measure_reads():
            for failure in compare_queries(self.deployment, self.ledger, self.query_random):
                self._fail(f"day {day}: {failure}")
        self.resources.record_usage()

    def _fail(self, failure: str) -> None:
        print(failure)
        self.failures.append(failure)

    def print_report(self) -> None:
        print(self.resources.format_table())
        for pod in self.deployment.pods:
            warnings = [line for line in pod.log.read_text().splitlines() if '"level":"INFO"' not in line]
            for line in warnings[-5:]:
                print(f"{pod.name}: {line}")
        print(self.alerts.format_counts())
        print(self.phases.format_totals())


@pytest.mark.parametrize("name", [os.environ.get("MONTH_RUN", "single-1")])
def test_queries_stay_correct_and_resource_usage_levels_off(name, tmp_path):
    topology, seed = name.split("-")
    assert topology in ("single", "cluster")
    with ExitStack() as cleanup:
        deployment = Deployment(tmp_path, topology == "cluster", LifecyclePolicy.from_seed(int(seed)), cleanup)
        month = MonthRun(deployment, int(seed))
        try:
            month.run()
        except KeyboardInterrupt:
            # month.sh sends SIGINT at its timeout. pytest would discard the output of an interrupted test.
            pytest.fail(f"interrupted on day {deployment.clock.today}")
        finally:
            month.print_report()
    if month.failures:
        pytest.fail(f"{len(month.failures)} checks failed, first: {month.failures[0]}", pytrace=False)
