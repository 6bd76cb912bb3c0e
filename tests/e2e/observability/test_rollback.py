"""The previous release runs on the data directories and the bucket of the current binaries, which then take over again.

A control deployment gets the same spans and commands, but always runs the previous release.
"""

import contextlib
import json
import os
import pathlib
import random
import re

import pytest
from conftest import BINARIES, get, until
from differential.deployment import Deployment
from differential.outcomes import differences, has_results
from differential.workload import MINUTES, START, Call, generate_calls, to_otlp

CALLS = generate_calls(random.Random(0))
# The workload reaches its second day in this minute. The first day moves to the bucket.
MIDNIGHT_MINUTE = 130
COLD = [call for call in CALLS if call.minute < MIDNIGHT_MINUTE]
LOCAL = [call for call in CALLS if call.minute >= MIDNIGHT_MINUTE]
FLAGS = ("--rollups.minSpans=1", "--rollups.delay=0s")
TIERING_FLAGS = (*FLAGS, "--bucket.after=1d")
RANGE = f"start={START}&end={START + MINUTES * 60}"
REQUESTS = (
    f"logsql/query?query=* | sort by (trace_id, span_id)&{RANGE}",
    f"logsql/query?query=* | stats by (_time:5m, name, status_code) count() spans | sort by (_time, name, status_code)&{RANGE}",
    f"jaeger/api/dependencies?endTs={(START + MINUTES * 60) * 1000}&lookback={MINUTES * 60_000}",
    f"prometheus/api/v1/query_range?query=sum by (client, server) (increase(traces_service_graph_request_total[5m]))&{RANGE}&step=5m",
    f"tempo/api/metrics/query_range?q={{kind = client}} > {{}} | count_over_time() by (name)&{RANGE}&step=5m&exemplars=0",
    f"tempo/api/metrics/query_range?q={{}} | count_over_time() by (rootServiceName)&{RANGE}&step=5m&exemplars=0",
    f"jaeger/api/traces/{COLD[-1].trace_id}",
    "jaeger/api/services",
)


def spans_of_kind(calls: list[Call], kind: int) -> bytes:
    request = json.loads(to_otlp(calls))
    for resource in request["resourceSpans"]:
        scope = resource["scopeSpans"][0]
        scope["spans"] = [span for span in scope["spans"] if span["kind"] == kind]
    return json.dumps(request).encode()


def gauge(deployment: Deployment, name: str) -> float:
    lines = "".join(node.metrics() for node in deployment.storage)
    return sum(float(value) for value in re.findall(rf"^{name}(?:{{.*}})? (\S+)$", lines, re.MULTILINE))


def wait_for_background_work(deployment: Deployment) -> None:
    pending = ("vt_rollup_pending_blocks", "vt_trace_join_pending_blocks", "vt_bucket_partitions_waiting", "vt_erasures_pending")
    finished = ("vt_rollup_bytes", "vt_bucket_partitions")
    until(
        lambda: not any(gauge(deployment, name) for name in pending) and all(gauge(deployment, name) for name in finished),
        lambda: {name: gauge(deployment, name) for name in pending + finished},
    )


def run_command(deployment: Deployment, command: str) -> None:
    outcome = deployment.send(f"vtctl {command}")
    assert outcome.status == 0, (command, outcome)


def erase(deployment: Deployment, call: Call) -> None:
    run_command(deployment, f"erase traces --trace {call.trace_id} --count 1 --yes")


def write_before_rollback(deployment: Deployment, binaries: pathlib.Path) -> None:
    deployment.start(binaries, *FLAGS)
    deployment.write(COLD)
    deployment.write(LOCAL[0::4])
    deployment.write_otlp(spans_of_kind(LOCAL[1::4], kind=3))
    deployment.flush()
    deployment.kill()
    deployment.start(binaries, *TIERING_FLAGS)
    wait_for_background_work(deployment)
    erase(deployment, COLD[0])
    run_command(deployment, "backup create before-rollback")
    wait_for_background_work(deployment)
    # These stay in the WAL.
    deployment.write(LOCAL[2::4])


def write_during_rollback(deployment: Deployment) -> None:
    """Outdates what the current binaries have derived from the blocks."""
    deployment.write_otlp(spans_of_kind(LOCAL[1::4], kind=2))
    deployment.write([*LOCAL[3::4], *LOCAL[0::4]])
    deployment.flush()
    erase(deployment, LOCAL[0])
    erase(deployment, COLD[1])
    for node in deployment.storage:
        assert get(node.addr, "/internal/force_merge", b"")[0] == 200
    wait_for_background_work(deployment)


def assert_same_results(control: Deployment, subject: Deployment, spans: int) -> None:
    for request in REQUESTS:
        expected = control.send(request)
        assert expected.status == 200 and has_results(expected.content), request
        if request.startswith("tempo/"):
            # The number of scanned blocks depends on the placement, which differs between clusters.
            del expected.content["metrics"]
        assert differences(expected, subject.send(request)) == [], request
    assert len(subject.send(REQUESTS[0]).content) == spans


@pytest.mark.parametrize("topology", ["single", "cluster"])
def test_a_rollback_and_another_upgrade_change_no_result(topology: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    previous = pathlib.Path(os.environ["PREVIOUS_RELEASE_BIN_DIR"])
    # A cluster cannot erase without a secret.
    secret = tmp_path_factory.mktemp("secret") / "secret"
    secret.write_text(os.urandom(32).hex())
    common_flags = [f"--cluster.secretFile={secret}"] if topology == "cluster" else []
    with contextlib.ExitStack() as cleanup:
        deployments = []
        for binaries in (previous, BINARIES):
            deployment = Deployment(topology, tmp_path_factory.mktemp(topology), *common_flags)
            cleanup.callback(deployment.kill)
            write_before_rollback(deployment, binaries)
            deployment.kill()
            deployment.start(previous, *TIERING_FLAGS)
            deployments.append(deployment)
        control, subject = deployments
        assert_same_results(control, subject, 2 * (len(CALLS) - len(LOCAL[3::4]) - 1) - len(LOCAL[1::4]))
        run_command(subject, "backup verify latest")

        for deployment in deployments:
            write_during_rollback(deployment)
        assert_same_results(control, subject, 2 * (len(CALLS) - 3))

        subject.kill()
        subject.start(BINARIES, *TIERING_FLAGS)
        assert_same_results(control, subject, 2 * (len(CALLS) - 3))
        wait_for_background_work(subject)
        assert_same_results(control, subject, 2 * (len(CALLS) - 3))
