"""Random requests get the same answer from vt as from VictoriaTraces, except as the migration guide says."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from answers import Answer, ask
from comparison import ERROR, Difference, compare, shrink
from endpoints import generate_request
from fields import span_fields
from known_differences import KNOWN_DIFFERENCES, NOT_COMPARED, first_cells_of_the_table, matching_row
from report import describe
from request import Request
from servers import Server, run_victoriatraces, run_vt
from settings import QUERY_NUMBERS, SEED
from spans import SPAN_COUNTS, generate_spans

# Otherwise, the test could pass by comparing only errors or empty results.
MIN_SHARE_ANSWERED = 0.93
MIN_SHARE_WITH_ROWS = 0.65
MIN_COUNT_FOR_SHARES = 200


@dataclass(frozen=True)
class Case:
    number: int
    request: Request
    expected: Answer


@pytest.fixture(scope="module")
def reference(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with run_victoriatraces(tmp_path_factory.mktemp("reference"), with_index_rows=False) as server:
        for tenant in SPAN_COUNTS:
            server.load(tenant, generate_spans(SEED, tenant))
        yield server


@pytest.fixture(scope="module")
def cases(reference: Server) -> list[Case]:
    fields = {tenant: span_fields(reference.rows(tenant, "*")) for tenant in SPAN_COUNTS}
    requests = {number: generate_request(SEED, number, fields) for number in QUERY_NUMBERS}
    return [Case(number, request, ask(reference, request)) for number, request in requests.items()]


def find_differences(cases: list[Case], reference: Server, candidate: Server) -> Iterator[tuple[int, Difference]]:
    # In another order, the spans form other blocks.
    for tenant in SPAN_COUNTS:
        candidate.load(tenant, generate_spans(SEED, tenant)[::-1])
    for case in cases:
        if difference := compare(case.request, case.expected, ask(candidate, case.request)):
            yield case.number, shrink(difference, reference, candidate)


def excuse(difference: Difference) -> str | None:
    if difference.kind == ERROR and difference.actual.startswith("4") and "VictoriaTraces" in difference.actual:
        return "an error that names VictoriaTraces"
    return matching_row(difference.request, difference.expected, difference.actual)


@pytest.mark.parametrize("row", [*(known.row for known in KNOWN_DIFFERENCES), *NOT_COMPARED])
def test_the_guide_lists_each_allowed_difference(row: str) -> None:
    assert any(row in cell for cell in first_cells_of_the_table())


def test_most_requests_return_rows(cases: list[Case]) -> None:
    rejected = [case for case in cases if case.expected.error]
    with_rows = sum(bool(case.expected.rows) for case in cases)
    print(f"\nOf {len(cases)} requests, VictoriaTraces rejects {len(rejected)}, and returns rows for {with_rows}.")
    if len(cases) >= MIN_COUNT_FOR_SHARES:
        errors = "\n".join(f"{case.request}\n    {case.expected.error}" for case in rejected)
        assert 1 - len(rejected) / len(cases) >= MIN_SHARE_ANSWERED, errors
        assert with_rows / len(cases) >= MIN_SHARE_WITH_ROWS


def test_victoriatraces_agrees_with_itself(cases: list[Case], reference: Server, tmp_path: Path) -> None:
    """A failure means that the generator made a request whose answer depends on chance."""
    with run_victoriatraces(tmp_path, with_index_rows=False) as second:
        differences = dict(find_differences(cases, reference, second))
    if differences:
        pytest.fail(f"{len(differences)} answers vary with seed {SEED}:\n{describe(differences)}", pytrace=False)


def test_vt_agrees_with_victoriatraces(cases: list[Case], reference: Server, tmp_path: Path) -> None:
    with run_vt(tmp_path) as vt:
        differences = dict(find_differences(cases, reference, vt))
    if len(cases) == 1:
        print(f"\nBefore shrinking: {cases[0].request}")
    for reason, count in Counter(filter(None, map(excuse, differences.values()))).most_common():
        print(f"\n{count} allowed differences: {reason}", end="")
    faults = {number: difference for number, difference in differences.items() if not excuse(difference)}
    if faults:
        pytest.fail(f"{len(faults)} of {len(cases)} answers differ with seed {SEED}:\n{describe(faults)}", pytrace=False)
