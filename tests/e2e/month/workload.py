"""Generates the spans of a shop, each with the time at which it arrives."""

import random
from dataclasses import dataclass, field
from enum import IntEnum

from clock import DAY, HOUR, MILLISECOND, MINUTE, SECOND, start_of
from settings import TRAFFIC_SCALE

LARGE_TENANT = 1
ORDERS_PER_DAY = {LARGE_TENANT: 400, 2: 20, 3: 1}
CUSTOMERS = 100
ERROR_WORDS = ("declined", "expired", "unreachable")


class SpanKind(IntEnum):
    INTERNAL = 1
    SERVER = 2
    CLIENT = 3
    PRODUCER = 4
    CONSUMER = 5


@dataclass(eq=False, slots=True)
class Span:
    tenant: int
    trace_id: str
    span_id: str
    service: str
    name: str
    kind: SpanKind
    start: int
    duration: int
    parent: "Span | None" = None
    link: "Span | None" = None
    attributes: dict[str, str | int] = field(default_factory=dict)
    # The status message. Only failed spans have one.
    error: str = ""
    export_delay: int = 5 * SECOND

    @property
    def arrival(self) -> int:
        return self.start + self.duration + self.export_delay


class ShopWorkload:
    """The traffic of one tenant. Every day has the same volume, and new ids."""

    def __init__(self, seed: int, tenant: int) -> None:
        self._random = random.Random(f"workload {seed} {tenant}")
        self._tenant = tenant

    def generate_day(self, day: int) -> list[Span]:
        """Returns the spans of the orders and jobs that begin on this day. Some of these spans start on the next day."""
        orders = max(1, round(ORDERS_PER_DAY[self._tenant] * TRAFFIC_SCALE))
        spans = []
        for _ in range(orders):
            spans += self._order(start_of(day) + self._random.randrange(DAY))
        for _ in range(orders // 100):
            spans += self._job(start_of(day) + self._random.randrange(DAY), service=f"batch-{day}")
        return spans

    def _order(self, start: int) -> list[Span]:
        number = self._random.randrange(10**9, 10**10)
        duration = self._random.randrange(20 * MILLISECOND, 2 * SECOND)
        request = self._root("gateway", f"POST /orders/{number}", SpanKind.SERVER, start, duration)
        request.attributes = {
            "order.id": f"order-{number}",
            "order.number": number,
            "customer.id": f"customer-{self._random.randrange(CUSTOMERS)}",
        }
        call = self._child(request, "gateway", "POST", SpanKind.CLIENT)
        payment = self._child(call, "payment", "POST /charge", SpanKind.SERVER)
        spans = [request, call, payment, self._child(payment, "payment", "validate", SpanKind.INTERNAL)]
        if self._random.random() < 0.08:
            payment.error = f"card {self._random.choice(ERROR_WORDS)} for order {number}"
        if self._random.random() < 0.4:
            spans += self._message(payment)
        if self._random.random() < 0.03:
            self._random.choice(spans).export_delay = self._random.randrange(10 * MINUTE, 8 * HOUR)
        return spans

    def _message(self, parent: Span) -> list[Span]:
        """The consumer starts its own trace, and links to the producer."""
        producer = self._child(parent, parent.service, "publish receipts", SpanKind.PRODUCER)
        start = producer.start + self._random.randrange(SECOND, 30 * MINUTE)
        duration = self._random.randrange(MILLISECOND, SECOND)
        consumer = self._root("mailer", "process receipts", SpanKind.CONSUMER, start, duration)
        consumer.link = producer
        return [producer, consumer]

    def _job(self, start: int, service: str) -> list[Span]:
        """The root arrives hours after the first steps."""
        job = self._root(service, "reconcile", SpanKind.INTERNAL, start, self._random.randrange(HOUR, 10 * HOUR))
        steps = [self._child(job, service, f"step {index}", SpanKind.INTERNAL) for index in range(10)]
        for index, step in enumerate(steps):
            step.start += index * job.duration // len(steps)
            step.duration = self._random.randrange(SECOND, 5 * MINUTE)
        return [job, *steps]

    def _root(self, service: str, name: str, kind: SpanKind, start: int, duration: int) -> Span:
        return Span(self._tenant, self._id(16), self._id(8), service, name, kind, start, duration)

    def _child(self, parent: Span, service: str, name: str, kind: SpanKind) -> Span:
        start = parent.start + MILLISECOND
        return Span(self._tenant, parent.trace_id, self._id(8), service, name, kind, start, parent.duration // 2, parent)

    def _id(self, size: int) -> str:
        return self._random.randbytes(size).hex()
