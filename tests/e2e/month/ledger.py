"""The expected contents of the deployment: all acknowledged spans, after retention, downsampling and erasure."""

import math
from collections import defaultdict

from clock import day_of
from settings import SAMPLE_ONE_IN
from workload import Span


class Ledger:
    def __init__(self) -> None:
        # The visible spans. A span that is not a key has the weight 0.
        self.weights: dict[Span, int] = {}
        self.downsampled_days: set[int] = set()
        self.first_day = 0
        # By cause, the spans of the latest deletion.
        self.deleted: dict[str, list[Span]] = {}
        self._traces: dict[str, list[Span]] = defaultdict(list)
        self._erased_traces: set[str] = set()

    def add(self, spans: list[Span]) -> None:
        for span in spans:
            # Tombstones drop the late spans of an erased trace.
            if span.trace_id not in self._erased_traces:
                self.weights[span] = 1
                self._traces[span.trace_id].append(span)

    def spans(self, tenant: int, start: int, end: int) -> list[Span]:
        return [span for span in self.weights if span.tenant == tenant and start <= span.start < end]

    def trace(self, trace_id: str) -> list[Span]:
        return [span for span in self._traces[trace_id] if span in self.weights]

    def expire_before(self, day: int) -> None:
        self.first_day = max(0, day)
        self._delete("expired", [span for span in self.weights if day_of(span.start) < day])

    def erase(self, trace_ids: set[str]) -> None:
        self._erased_traces |= trace_ids
        self._delete("erased", [span for span in self.weights if span.trace_id in trace_ids])

    def downsample(self, day: int, sample: set[str]) -> None:
        """Applies the retention rules. The manual does not define the hash, so the caller reads `sample` from vt, once."""
        spans = [span for span in self.weights if day_of(span.start) == day and not self._is_always_kept(span.trace_id)]
        candidates = {span.trace_id for span in spans}
        assert sample <= candidates, f"day {day}: these traces must not have a weight: {sample - candidates}"
        mean = len(candidates) / SAMPLE_ONE_IN
        assert abs(len(sample) - mean) <= 5 * math.sqrt(mean), f"day {day}: sampled {len(sample)} of {len(candidates)} traces"
        self.weights.update((span, SAMPLE_ONE_IN) for span in spans)
        self._delete("downsampled", [span for span in spans if span.trace_id not in sample])
        self.downsampled_days.add(day)

    def _is_always_kept(self, trace_id: str) -> bool:
        spans = self._traces[trace_id]
        crosses_midnight = len({day_of(span.start) for span in spans}) > 1
        return crosses_midnight or any(span.error for span in spans)

    def _delete(self, cause: str, spans: list[Span]) -> None:
        for span in spans:
            del self.weights[span]
        if spans:
            self.deleted[cause] = spans
