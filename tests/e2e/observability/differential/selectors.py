"""Generates selectors, and the rates and sums that expressions are built from."""

import enum
import random
from dataclasses import dataclass

from .counters import ATTRIBUTE_LABEL, COLLECTOR, GRAPH_CLIENT, GRAPH_SERVER, TEMPO
from .workload import LATE_SERVICES, MINUTES, OPERATIONS, START, STEADY_SERVICES

SERVERS = [operation.server for operation in OPERATIONS]
CLIENTS = [operation.client for operation in OPERATIONS]
LABEL_VALUES = {
    "service": [*SERVERS, "gateway"],
    "service_name": [*SERVERS, "gateway"],
    "server": SERVERS,
    "client": CLIENTS,
    "span_name": [operation.name for operation in OPERATIONS],
    "span_kind": ["SPAN_KIND_SERVER", "SPAN_KIND_CLIENT"],
    "status_code": ["STATUS_CODE_ERROR", "STATUS_CODE_UNSET"],
    ATTRIBUTE_LABEL: [operation.route for operation in OPERATIONS],
}


@dataclass(frozen=True)
class Expression:
    """The same query for both servers. The texts differ only where the manual says that vt differs."""

    vt: str
    prometheus: str


def compose(template: str, *parts: Expression | str | float) -> Expression:
    return Expression(
        template.format(*(part.vt if isinstance(part, Expression) else part for part in parts)),
        template.format(*(part.prometheus if isinstance(part, Expression) else part for part in parts)),
    )


class SeriesScope(enum.Enum):
    """The series that a selector may match. See "When traffic stops" in docs/reference/span-metrics.md."""

    ALL = enum.auto()
    # No attribute labels, and no series that starts late.
    ESTABLISHED = enum.auto()
    # Also no series that pauses for an hour. Both servers then have the same series at every step.
    STEADY = enum.auto()


class SelectorGenerator:
    """Makes the random choices for one expression. All its selectors are of one metric family."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.family = rng.choice((TEMPO, TEMPO, COLLECTOR, COLLECTOR, GRAPH_SERVER, GRAPH_CLIENT))
        self.counter = Expression(rng.choice(self.family.counters), self.family.counters[0])
        self.histogram = Expression(rng.choice(self.family.histograms), self.family.histograms[0])

    def pick(self, *choices: str) -> str:
        return self.rng.choice(choices)

    def labels(self, scope: SeriesScope) -> tuple[str, ...]:
        has_attributes = scope is SeriesScope.ALL and self.family in (TEMPO, COLLECTOR)
        return (*self.family.labels, ATTRIBUTE_LABEL) if has_attributes else self.family.labels

    def grouping(self, scope: SeriesScope, *required: str) -> str:
        return ", ".join([*self.rng.sample(self.labels(scope), self.rng.randrange(3)), *required])

    def matchers(self, scope: SeriesScope, *required: str) -> str:
        matchers = list(required)
        for label in self.rng.choices(self.labels(scope), k=self.rng.choice((0, 0, 1, 1, 2))):
            one, other = self.rng.choices(LABEL_VALUES[label], k=2)
            pattern = self.pick(f"{one}|{other}", f"{one}|", f".*{one[-3:]}", f"(?i){one.swapcase()}")
            matchers.append(label + self.pick(f'="{one}"', f'!="{one}"', f'=~"{pattern}"', f'!~"{pattern}"', '=~".+"'))
        if scope is SeriesScope.ESTABLISHED:
            matchers.append(f'{self.family.labels[0]}!~"{LATE_SERVICES}"')
        if scope is SeriesScope.STEADY:
            matchers.append(f'{self.family.labels[0]}=~"{STEADY_SERVICES}"')
        return ", ".join(matchers)

    def bucket_matcher(self) -> str:
        one, other = (self.family.bound(millis) for millis in self.rng.sample(self.family.bounds_ms, 2))
        escaped = one.replace(".", "[.]")
        pattern = self.pick(f"{escaped}|{other.replace('.', '[.]')}", f"{escaped}([.]0)?", f"{one[0]}.*", f"{escaped}|.Inf")
        return "le" + self.pick(f'="{one}"', f'!="{one}"', '="+Inf"', '!="+Inf"', f'=~"{pattern}"', f'!~"{pattern}"')

    def selector(self, scope: SeriesScope) -> Expression:
        name = self.rng.choice((self.counter, compose("{}{}", self.histogram, self.pick("_count", "_sum"))))
        template = self.pick("{}{{{}}}", "{}{{{}}}", '{{__name__="{}", {}}}')
        return compose(template, name, self.matchers(scope))

    def window(self) -> str:
        return self.pick("1m", "2m", "5m", "13m", "30m", "1h")

    def left_open_window(self) -> Expression:
        """As in Prometheus 3, a range of samples excludes its start."""
        seconds = self.rng.choice((600, 1020, 1800))
        return Expression(f"{seconds}s", f"{seconds - 1}s")

    def modifier(self) -> str:
        at = f" @ {START + self.rng.randrange(100, MINUTES - 5) * 60}"
        return self.pick(
            "", self.pick(" offset 7m", " offset 30m", " offset -3m", at, f"{at} offset 5m", " @ start()", " @ end()")
        )

    def rate_template(self) -> str:
        """Returns a call of `rate` or `increase` with a placeholder for the selector."""
        return f"{self.pick('rate', 'increase')}({{}}[{self.window()}]{self.modifier()})"

    def rate(self, scope: SeriesScope) -> Expression:
        return compose(self.rate_template(), self.selector(scope))

    def operand(self, grouping: str) -> Expression:
        """Returns a sum that has the same series on both servers, for operators to which a zero differs from no series."""
        if self.rng.random() < 0.5:
            return compose("sum by ({}) ({})", grouping, self.rate(SeriesScope.STEADY))
        return self.positive_operand(grouping)

    def positive_operand(self, grouping: str) -> Expression:
        return compose("(sum by ({}) ({}) > 0)", grouping, self.rate(SeriesScope.ALL))

    def threshold(self) -> str:
        """Returns a number that no result equals, so that rounding cannot decide a comparison."""
        return self.pick("0.0123457", "0.3456789", "7.654321")
