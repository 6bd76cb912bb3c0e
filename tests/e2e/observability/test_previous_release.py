"""The previous release and the current binaries get the same spans and requests. A difference is an addition or a correction."""

import contextlib
import itertools
import os
import pathlib
import random
import re
import time
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest
from conftest import BINARIES
from differential.deployment import PARAMETER_VALUE, Deployment
from differential.forms import FORMS
from differential.logsql_endpoints import with_empty_steps, with_ordered_ties, without_zero_fractions
from differential.outcomes import Outcome, Row, differences, has_results, parse_output, parse_response
from differential.selectors import SelectorGenerator, SeriesScope
from differential.unset_status import with_unset_status
from differential.workload import MINUTES, START, generate_calls

SEED = int(os.environ.get("PREVIOUS_RELEASE_SEED", "0"))
REQUESTS_PER_API = int(os.environ.get("PREVIOUS_RELEASE_REQUESTS", "400"))
GRAMMAR = tomllib.loads((pathlib.Path(__file__).parent / "differential/requests.toml").read_text())
CALLS = generate_calls(random.Random(SEED))


@dataclass(frozen=True)
class Correction:
    reason: str
    # Matches the start of the affected requests.
    pattern: str
    # A request with this difference, so that the entry is checked with any seed.
    example: str
    # Returns the correct outcome of a request. It may query the previous release.
    expect: Callable[[Deployment, str], Outcome]


CORRECTIONS: tuple[Correction, ...] = (
    Correction(
        "an unset status is 0",
        r"logsql/",
        "logsql/stats_query?query=* | stats by (status_code) count() as x&start=$start&end=$end&time=$end",
        with_unset_status,
    ),
    Correction(
        "hits includes empty steps",
        r"logsql/hits\?",
        "logsql/hits?query=*&field=duration&start=$start&end=$end&step=1m",
        with_empty_steps,
    ),
    Correction(
        "query_time_range omits trailing zeros",
        r"logsql/query_time_range\?",
        "logsql/query_time_range?query=*&start=$start&end=$end",
        without_zero_fractions,
    ),
    Correction(
        "values with equal hits are in the order of VictoriaTraces",
        r"logsql/(facets|field_names|field_values|streams|stream_\w+)\?",
        "logsql/stream_ids?query=*&start=$start&end=$end",
        with_ordered_ties,
    ),
)


def expand(template: str, rng: random.Random) -> str:
    start, end = (START + minute * 60 for minute in (rng.randrange(80, 120), rng.randrange(125, MINUTES - 3)))
    supplied = {
        "start": lambda: str(start),
        "end": lambda: str(end),
        "from": lambda: time.strftime("%FT%TZ", time.gmtime(start)),
        "until": lambda: time.strftime("%FT%TZ", time.gmtime(end)),
        "trace": lambda: rng.choice(CALLS).trace_id,
        "unique": lambda: f"name-{rng.getrandbits(32)}",
        "promql": lambda: rng.choice(FORMS).generate(SelectorGenerator(rng)).vt,
        "selector": lambda: SelectorGenerator(rng).selector(SeriesScope.ALL).vt,
    }
    while term := re.search(r"\$(\w+)|\$\{(\w+)\}", template):
        name = term[1] or term[2]
        template = template.replace(term[0], supplied[name]() if name in supplied else rng.choice(GRAMMAR["terms"][name]), 1)
    return template


def corrupt(request: str, rng: random.Random) -> str:
    """Replaces or extends the value of a parameter, or adds a parameter that not all APIs support."""
    values = list(PARAMETER_VALUE.finditer(request))
    if not values or rng.random() < 0.2:
        return request + ("&" if "?" in request else "?") + expand("$restriction", rng)
    value = rng.choice(values)
    return request[: value.start()] + rng.choice(("", value[0])) + expand("$invalid", rng) + request[value.end() :]


@pytest.fixture(scope="module", params=("single", "cluster"))
def releases(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Deployment]]:
    with contextlib.ExitStack() as cleanup:
        deployments = []
        for binaries in (pathlib.Path(os.environ["PREVIOUS_RELEASE_BIN_DIR"]), BINARIES):
            deployment = Deployment(request.param, tmp_path_factory.mktemp(request.param))
            cleanup.callback(deployment.kill)
            deployment.start(binaries)
            # Half of the spans are in blocks, and half in memory.
            deployment.write(CALLS[::2])
            deployment.flush()
            deployment.write(CALLS[1::2])
            deployments.append(deployment)
        yield deployments


def assert_compatible(releases: list[Deployment], requests: list[str]) -> list[Outcome]:
    """Returns the outcomes of the previous release."""
    previous, current = releases
    outcomes = []
    failures = []
    for request in requests:
        old = previous.send(request)
        new = current.send(request)
        outcomes.append(old)
        candidates = [old, *(entry.expect(previous, request) for entry in CORRECTIONS if re.match(entry.pattern, request))]
        if all(differences(candidate, new) for candidate in candidates):
            failures.append("\n    ".join([request, *differences(candidates[-1], new)[:5]]))
    if failures:
        pytest.fail(
            "\n".join([f"{len(failures)} of {len(requests)} requests differ with seed {SEED}:", *failures]), pytrace=False
        )
    return outcomes


@pytest.mark.parametrize("api", GRAMMAR["queries"])
def test_queries_return_the_same_results(releases: list[Deployment], api: str) -> None:
    rng = random.Random(f"{SEED} {api} {releases[0].topology}")
    templates = itertools.islice(itertools.cycle(GRAMMAR["queries"][api].splitlines()), REQUESTS_PER_API)
    valid = [expand(f"{api}/{template}", rng) for template in templates]
    invalid = [corrupt(request, rng) for request in rng.sample(valid, len(valid) // 3)]
    outcomes = assert_compatible(releases, valid + invalid)
    with_results = sum(has_results(outcome.content) for outcome in outcomes[: len(valid)])
    rejected = sum(outcome.status != 200 for outcome in outcomes[len(valid) :])
    print(f"{api}: {with_results} of {len(valid)} requests have results, {rejected} of {len(invalid)} corrupted ones fail")
    assert with_results > len(valid) / 2
    assert rejected


def test_each_correction_matches_a_difference(releases: list[Deployment]) -> None:
    previous, current = releases
    for correction in CORRECTIONS:
        request = expand(correction.example, random.Random(SEED))
        new = current.send(request)
        assert re.match(correction.pattern, request), correction.reason
        assert differences(previous.send(request), new), f"obsolete correction: {correction.reason}"
        assert not differences(correction.expect(previous, request), new), correction.reason


def test_commands_print_the_same_output(releases: list[Deployment]) -> None:
    rng = random.Random(SEED)
    for deployment in releases:
        deployment.flush()
    templates = (GRAMMAR["commands"][releases[0].topology] + GRAMMAR["commands"]["common"]).splitlines()
    commands = [expand(f"vtctl {template}{flag}", rng) for template in templates for flag in ("", " --json")]
    outcomes = assert_compatible(releases, commands)
    assert sum(outcome.status == 0 or "dry_run" in outcome.content for outcome in outcomes) > 0.7 * len(commands)


@pytest.mark.parametrize(
    ("old", "new", "is_compatible"),
    [
        (Outcome(200, {"a": [{"b": "1.5"}]}), Outcome(200, {"a": [{"b": "1.5", "c": 2}]}), True),
        (Outcome(200, {"a": [{"b": "1.5"}]}), Outcome(200, {"a": [{"b": "1.5001"}]}), False),
        (Outcome(200, {"a": None}), Outcome(200, {}), False),
        (Outcome(200, [1]), Outcome(200, [1, 2]), False),
        (Outcome(200, [Row("ab")]), Outcome(200, [Row("abc")]), True),
        (Outcome(200, [Row("ab")]), Outcome(200, [Row("acb")]), False),
        (Outcome(404), Outcome(200, []), True),
        (Outcome(200, []), Outcome(400), False),
        (Outcome(400), Outcome(500), False),
        (parse_output(0, "live  3", ""), parse_output(0, "new  1\nlive  3", ""), True),
        (parse_output(0, "live  3", ""), parse_output(0, "live  2", ""), False),
        (parse_output(1, "", "Run again with --yes"), parse_output(0, "", ""), False),
    ],
)
def test_the_comparison_accepts_only_additions(old: Outcome, new: Outcome, is_compatible: bool) -> None:
    assert (not differences(old, new)) == is_compatible


@pytest.mark.parametrize(
    ("route", "metrics", "is_compatible"),
    [
        ("search", '{"totalJobs": 1}', True),
        ("metrics/query_range", '{"totalJobs": 1}', True),
        ("search", '{"totalJobs": 1, "inspectedBytes": 7}', False),
        ("search", '{"inspectedBytes": "7"}', False),
        ("search/tags", '{"totalJobs": 1}', False),
    ],
)
def test_an_omitted_scan_counter_is_zero(route: str, metrics: str, is_compatible: bool) -> None:
    request = f"tempo/api/{route}?limit=1"
    old = parse_response(request, 200, '{"metrics": {"totalJobs": 1, "inspectedBytes": "7"}}')
    new = parse_response(request, 200, f'{{"metrics": {metrics}}}')
    assert (not differences(old, new)) == is_compatible
