"""Derives the correct responses of LogsQL's endpoints from those of the previous release."""

import re
import time

from differential.deployment import Deployment
from differential.outcomes import Outcome
from differential.unset_status import with_unset_status


def with_empty_steps(previous: Deployment, request: str) -> Outcome:
    outcome = with_unset_status(previous, request)
    grid = re.search(r"&start=(\d+)&end=(\d+)&step=(\d+)m(&|$)", request)
    if outcome.status != 200 or not grid:
        return outcome
    start, end, step = int(grid[1]), int(grid[2]), int(grid[3]) * 60
    times = [time.strftime("%FT%TZ", time.gmtime(second)) for second in range(start - start % step, end, step)]
    for series in outcome.content["hits"]:
        counts = dict(zip(series["timestamps"], series["values"], strict=True))
        series.update(timestamps=times, values=[counts.get(moment, 0) for moment in times])
    return outcome


def without_zero_fractions(previous: Deployment, request: str) -> Outcome:
    outcome = previous.send(request)
    if outcome.status == 200:
        for bound in ("start", "end"):
            outcome.content[bound] = outcome.content[bound].replace(".000000000Z", "Z")
    return outcome


def natural_key(text: str) -> list[tuple[str, int, int]]:
    """Runs of digits compare by value and then by length, and precede other characters."""
    return [("", int(part), len(part)) if part.isdecimal() else (part, 0, 0) for part in re.findall(r"\d+|\D", text)]


def with_ordered_ties(previous: Deployment, request: str) -> Outcome:
    outcome = with_unset_status(previous, request)
    if outcome.status == 200:
        outcome.content.get("values", []).sort(key=lambda item: (-item["hits"], natural_key(item["value"])))
        for facet in outcome.content.get("facets", []):
            facet["values"].sort(key=lambda item: (-item["hits"], item["field_value"]))
    return outcome
