"""Parses responses and the output of vtctl, and finds the differences between two releases that are not additions."""

import csv
import io
import itertools
import json
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

# Only the types of these fields are compared. Two runs of one release choose different exemplars.
# How much a limited search inspects depends on the placement.
VARYING_QUERY_FIELDS = re.compile(r"inspectedBytes|inspectedSpans|exemplars")
# These responses omit a counter that is 0, as in protobuf's JSON mapping. With some placements, all pages of a query are cached,
# and it reads no bytes.
OMITS_ZERO_COUNTERS = re.compile(r"tempo/api/(search|metrics/query|metrics/query_range)(\?|$)")
VARYING_VTCTL_FIELDS = re.compile(
    # The build, long random ids, sizes and timings.
    r"app_version|commit|cluster|deployment|incarnation|(.*[._])?(?<!max_)bytes|share|size|uploaded|objects|query_cpu.*|(node\.)?lease_ms"
    # Raft elections, and the placement, which depends on random node ids.
    r"|leader|(node\.)?is_leader|term|versions?|last_log|applied|matched.*|(?<!settings\.)slots?"
    # Each round of verification begins an epoch, whenever it runs.
    r"|epoch|sealed"
)
# Addresses, random ids, the current time and sizes in the output of vtctl. Trace ids are longer.
VARYING_VTCTL_TEXT = re.compile(r"127\.[\d.]+:\d+|\b[0-9a-f]{16}\b|T[\d:.]+Z|\b[\d.]+([kKMG]i?)?B\b|\d+(?= objects)")


@dataclass(frozen=True)
class Outcome:
    # The HTTP status or the exit status.
    status: int
    content: Any = None


class Row(list):
    """Cells, to which a release may append more."""


class Lines(list):
    """Items between which a release may insert more."""


def without_repeats(items: list) -> list:
    return [item for item, _ in itertools.groupby(items)]


def mask(value: Any, fields: re.Pattern, varies: bool = False) -> Any:
    if isinstance(value, dict):
        return {key: mask(item, fields, varies or bool(fields.fullmatch(key))) for key, item in value.items()}
    if isinstance(value, list):
        items = [mask(item, fields, varies) for item in value]
        return without_repeats(items) if varies else items
    if not varies:
        return value
    return "number" if type(value) in (int, float) else type(value).__name__


def parse_response(request: str, status: int, body: str) -> Outcome:
    if status != 200:
        return Outcome(status)
    if not request.startswith("logsql/query?"):
        content = json.loads(body)
        if OMITS_ZERO_COUNTERS.match(request):
            content["metrics"] = {"inspectedBytes": "0", "inspectedSpans": "0", **content["metrics"]}
        content = mask(content, VARYING_QUERY_FIELDS)
        if request.startswith("prometheus/"):
            # A first warning is a change of the result, not a new field.
            content["warnings"] = sorted(content.get("warnings", []))
        return Outcome(status, content)
    if "format=csv" in request:
        return Outcome(status, [Row(cells) for cells in csv.reader(io.StringIO(body))])
    lines = body.splitlines()
    return Outcome(status, [json.loads(line) for line in (lines if "sort by" in request else sorted(lines))])


def parse_text(text: str) -> Lines:
    """Splits lines into cells. A cell is named by its column in a table, and otherwise by the label of its line."""
    rows = []
    for paragraph in text.split("\n\n"):
        header: list[str] = []
        for line in paragraph.splitlines():
            cells = re.split(r" {2,}", line.strip())
            if not header and len(cells) > 2:
                header = cells
                rows.append(Row(cells))
                continue
            named = zip(itertools.chain(header or ["", cells[0]], itertools.repeat("")), cells)
            rows.append(Row("*" if VARYING_VTCTL_FIELDS.fullmatch(name) else cell for name, cell in named))
    return Lines(without_repeats(rows))


def parse_output(status: int, stdout: str, stderr: str) -> Outcome:
    stdout, stderr = (VARYING_VTCTL_TEXT.sub("*", text) for text in (stdout, stderr))
    try:
        content = {"stdout": mask(json.loads(stdout), VARYING_VTCTL_FIELDS)}
    except json.JSONDecodeError:
        content = {"stdout": parse_text(stdout)}
    if "--yes" in stderr:
        # The wording of a dry run may change, but not its counts and dates.
        content["dry_run"] = Lines(re.findall(r"\d[\d-]*", stderr))
    return Outcome(status, content)


def differs_by_rounding(old: Any, new: Any) -> bool:
    """The order of a floating-point sum varies. Integers, such as timestamps, must be equal."""
    try:
        is_fraction = float(old) != float(new) and "." in f"{old}{new}"
        return type(old) is type(new) and is_fraction and math.isclose(float(old), float(new), rel_tol=1e-13, abs_tol=1e-13)
    except (TypeError, ValueError):
        return False


def content_differences(old: Any, new: Any, path: str = "") -> Iterator[str]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            if key in new:
                yield from content_differences(value, new[key], f"{path}.{key}")
            # Exemplars are a sample, so a series may have none.
            elif key != "exemplars" or not path.startswith(".series["):
                yield f"{path}.{key} is missing"
    elif isinstance(old, Lines) and isinstance(new, Lines):
        for line in old:
            index = next((index for index, other in enumerate(new) if not any(content_differences(line, other))), None)
            if index is None:
                yield f"{path} lacks {line}, and continues with {new[:2]}"
            else:
                new = new[index + 1 :]
    elif isinstance(old, list) and isinstance(new, list) and (len(old) == len(new) or isinstance(old, Row) and new[len(old) :]):
        for index, (old_item, new_item) in enumerate(zip(old, new)):
            yield from content_differences(old_item, new_item, f"{path}[{index}]")
    elif (old != new or type(old) is not type(new)) and not differs_by_rounding(old, new):
        yield f"{path} was {old!r:.300} and is {new!r:.300}"


def differences(old: Outcome, new: Outcome) -> list[str]:
    if old.status == new.status:
        return list(content_differences(old.content, new.content))
    # A dry run and a verdict have a nonzero exit status too, but they are results.
    was_error = old.content in (None, {"stdout": []})
    return [] if was_error and new.status in (0, 200) else [f"the status was {old.status} and is {new.status}"]


def has_results(content: Any) -> bool:
    if isinstance(content, dict):
        return any(has_results(value) for key, value in content.items() if key not in ("warnings", "infos"))
    # The header of a CSV response does not count.
    return isinstance(content, list) and bool(content) and (len(content) > 1 or not isinstance(content[0], Row))
