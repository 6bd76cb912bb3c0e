"""Restarts, outages, joins and erasures, on random days."""

import json
import random
from collections.abc import Callable

import lifecycle
from deployment import Deployment
from ledger import Ledger
from settings import DAYS, RETENTION_DAYS, STEP_HOURS
from waiting import eventually
from workload import LARGE_TENANT


class EventSchedule:
    """Every kind of event occurs in a run, if it has enough days."""

    def __init__(self, deployment: Deployment, ledger: Ledger, seed: int) -> None:
        self._deployment = deployment
        self._ledger = ledger
        self._random = random.Random(f"events {seed}")
        self._events: dict[tuple[int, int], Callable[[], str]] = {}
        events = [self._begin_outage, self._erase, self._crash, self._restart, self._erase]
        if deployment.is_cluster:
            events.insert(1, self._join)
        # Every second day is free for the end of an outage.
        days = list(range(2, DAYS - 1, 2))
        self._random.shuffle(days)
        for day, event in zip(days, events):
            if event == self._begin_outage:
                self._events[day, self._random.choice(STEP_HOURS[-4:])] = event
                self._events[day + 1, self._random.choice(STEP_HOURS[3:-1])] = self._end_outage
            else:
                self._events[day, self._random.choice(STEP_HOURS)] = event

    def first_day_without_moved_partitions(self) -> int:
        """Repairs and rebalancing make queries read more. That must have ended when the partitions of their time expire."""
        if not self._deployment.is_cluster:
            return 0
        days = (day for (day, _), event in self._events.items() if event in (self._end_outage, self._join))
        return max((day + RETENTION_DAYS + 1 for day in days), default=0)

    def run_due_event(self, day: int, hour: int) -> None:
        if event := self._events.get((day, hour)):
            print(f"day {day}, {hour:02}:00: {event()}")

    def _restart(self) -> str:
        pod = self._random.choice(self._deployment.storage)
        pod.stop()
        pod.start()
        pod.wait_until_ready()
        return f"restarted {pod.name}"

    def _crash(self) -> str:
        pod = self._random.choice(self._deployment.storage)
        pod.kill()
        pod.start()
        pod.wait_until_ready()
        return f"killed and restarted {pod.name}"

    def _begin_outage(self) -> str:
        # Downsampling waits for a node that is down, so the day's queries would have no defined result otherwise.
        lifecycle.settle(self._deployment, self._ledger)
        pod = self._random.choice(self._deployment.storage)
        pod.kill()
        return f"{pod.name} is down"

    def _end_outage(self) -> str:
        def assert_repaired() -> None:
            status = self._deployment.live_storage[0].get_json("/cluster/status")
            assert status["fully_replicated"], status

        if self._deployment.is_cluster:
            eventually(assert_repaired)
        [pod] = [pod for pod in self._deployment.storage if not pod.is_up]
        pod.start()
        pod.wait_until_ready()
        return f"{pod.name} is back"

    def _join(self) -> str:
        pod = self._deployment.add_storage_node()
        pod.wait_until_ready()
        return f"{pod.name} joined"

    def _erase(self) -> str:
        """Erases the traces of one customer, which are spread over partitions in all states."""
        # The filter also counts the trash and the full copies of downsampled partitions.
        lifecycle.settle(self._deployment, self._ledger)
        orders = [span for span in self._ledger.weights if span.tenant == LARGE_TENANT and span.attributes]
        customer = self._random.choice(orders).attributes["customer.id"]
        trace_ids = {span.trace_id for span in orders if span.attributes["customer.id"] == customer}
        self._vtctl_erase("traces", f'--traceql={{ span.customer.id = "{customer}" }}', f"--count={len(trace_ids)}", "--yes")

        def assert_done() -> None:
            records = json.loads(self._vtctl_erase("list", "--json"))
            assert all(record["state"] == "done" for record in records["orders"]), records

        eventually(assert_done)
        self._ledger.erase(trace_ids)
        return f"erased {len(trace_ids)} traces of {customer}"

    def _vtctl_erase(self, *arguments: str) -> str:
        return self._deployment.vtctl(self._deployment.select, "erase", *arguments, f"--tenant={LARGE_TENANT}:0")
