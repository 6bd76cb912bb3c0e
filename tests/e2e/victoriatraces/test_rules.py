"""The real vmalert writes the same series and raises the same alerts with either server as its data source."""

import json
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest
from servers import ENVIRONMENT, TIMEOUT_SECONDS, Server, run_victoriatraces, run_vt, wait_until
from settings import SEED
from spans import MIDNIGHT, SentSpan, generate_spans, rfc3339

RULES = Path(__file__).parent / "rules"
FURTHER_RULES = [Path(path) for path in os.environ.get("VICTORIATRACES_RULES", "").split(os.pathsep) if path]
VMALERT = os.environ.get("VMALERT_BIN", "vmalert")
TENANT = "0:0"
# vmalert rounds the time of an evaluation down to the interval of its group, and every usual interval divides a day.
EVALUATION_TIME = MIDNIGHT


def supports_logsql() -> bool:
    if not shutil.which(VMALERT):
        return False
    usage = subprocess.run([VMALERT, "-help"], capture_output=True, text=True)
    return "vlogs" in usage.stdout + usage.stderr


pytestmark = [
    pytest.mark.skipif(not supports_logsql(), reason="needs a vmalert that supports LogsQL"),
    pytest.mark.skipif(not shutil.which("prometheus"), reason="needs Prometheus (Debian package prometheus)"),
]


def spans_before_evaluation() -> list[SentSpan]:
    """Most spans are within the interval of any rule. The others tell a range of ten minutes from one of five."""
    moved = []
    for batch, seconds_before in enumerate([20, 15, 10, 7 * 60]):
        for number, sent in enumerate(generate_spans(SEED + batch, TENANT)):
            duration = sent.span.end_time_unix_nano - sent.span.start_time_unix_nano
            sent.span.start_time_unix_nano = (EVALUATION_TIME - seconds_before) * 10**9 + number * 10**6
            # Durations stay unique across the batches, so that one span is the slowest.
            sent.span.end_time_unix_nano = sent.span.start_time_unix_nano + duration * 4 + batch
            moved.append(sent)
    return moved


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Server]]:
    with (
        run_victoriatraces(tmp_path_factory.mktemp("victoriatraces"), with_index_rows=False) as victoriatraces,
        run_vt(tmp_path_factory.mktemp("vt")) as vt,
    ):
        for server in (victoriatraces, vt):
            server.load(TENANT, spans_before_evaluation())
        yield {"victoriatraces": victoriatraces, "vt": vt}


@contextmanager
def run_tool(command: Sequence[str], address_flag: str, log: Path) -> Iterator[httpx.Client]:
    """Runs Prometheus or vmalert. Both get time to shut down, during which vmalert sends its last samples."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    with log.open("w") as output:
        process = subprocess.Popen([*command, f"{address_flag}={address}"], env=ENVIRONMENT, stdout=output, stderr=output)
    try:
        with httpx.Client(base_url=f"http://{address}", timeout=TIMEOUT_SECONDS, trust_env=False) as http:

            def is_ready() -> bool:
                assert process.poll() is None, log.read_text()
                try:
                    return http.get("/-/ready").is_success
                except httpx.TransportError:
                    return False

            wait_until(is_ready, f"{command[0]} does not start")
            yield http
        process.terminate()
        process.wait(TIMEOUT_SECONDS)
    finally:
        process.kill()
        process.wait()


@contextmanager
def run_prometheus(directory: Path) -> Iterator[httpx.Client]:
    """It only receives the samples of vmalert."""
    directory.mkdir()
    command = [
        "prometheus",
        f"--config.file={os.devnull}",
        f"--storage.tsdb.path={directory}",
        "--web.enable-remote-write-receiver",
    ]
    with run_tool(command, "--web.listen-address", directory / "log") as http:
        yield http


def vmalert_command(server: Server, prometheus: httpx.Client, file: Path) -> list[str]:
    addresses = [f"-datasource.url=http://{server.address}", f"-remoteWrite.url={prometheus.base_url}"]
    return [VMALERT, *addresses, "-notifier.blackhole", f"-rule={file}"]


def written_samples(prometheus: httpx.Client, until: int) -> dict[str, Any]:
    """Omits the series whose value is the time at which an alert became active."""
    query = {"query": '{__name__=~".+", __name__!="ALERTS_FOR_STATE"}[1h]', "time": str(until)}
    series = prometheus.get("/api/v1/query", params=query).raise_for_status().json()["data"]["result"]
    return {json.dumps(one["metric"], sort_keys=True): one["values"] for one in series}


def evaluate_once(server: Server, file: Path, directory: Path) -> dict[str, Any]:
    """Returns the samples, errors and alerts of the first evaluation."""
    with run_prometheus(directory) as prometheus:
        delay = int(time.time()) - EVALUATION_TIME
        command = [*vmalert_command(server, prometheus, file), f"-rule.evalDelay={delay}s", "-group.maxStartDelay=1ms"]
        with run_tool(command, "-httpListenAddr", directory / "vmalert.log") as vmalert:

            def groups() -> list[dict[str, Any]]:
                return vmalert.get("/api/v1/rules").raise_for_status().json()["data"]["groups"]

            def is_evaluated() -> bool:
                times = [rule["lastEvaluation"] for group in groups() for rule in group["rules"]]
                return bool(times) and not any(evaluated.startswith("0001") for evaluated in times)

            wait_until(is_evaluated, "vmalert does not evaluate its rules")
            rules = {f"{group['name']}: {rule['name']}": rule for group in groups() for rule in group["rules"]}
        return {
            "samples": written_samples(prometheus, EVALUATION_TIME),
            "errors": {rule["name"]: rule["lastError"] for rule in rules.values() if rule["lastError"]},
            "alerts": {name: sorted(map(describe_alert, rule.get("alerts") or [])) for name, rule in rules.items()},
        }


def describe_alert(alert: dict[str, Any]) -> str:
    return json.dumps([alert["labels"], alert["annotations"], alert["value"]], sort_keys=True)


def replay(server: Server, file: Path, directory: Path) -> dict[str, Any]:
    with run_prometheus(directory) as prometheus:
        times = [f"-replay.timeFrom={rfc3339(EVALUATION_TIME - 20 * 60)}", f"-replay.timeTo={rfc3339(EVALUATION_TIME)}"]
        command = [*vmalert_command(server, prometheus, file), *times, "-replay.rulesDelay=0s"]
        result = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        assert result.returncode == 0, result.stderr
        return written_samples(prometheus, EVALUATION_TIME)


@pytest.mark.parametrize("file", [*sorted(RULES.iterdir()), *FURTHER_RULES], ids=lambda file: file.name)
def test_rules_give_the_same_series_and_alerts(servers: dict[str, Server], file: Path, tmp_path: Path) -> None:
    expected = evaluate_once(servers["victoriatraces"], file, tmp_path / "victoriatraces")
    assert expected["samples"], expected
    assert file in FURTHER_RULES or not expected["errors"], expected["errors"]
    found = evaluate_once(servers["vt"], file, tmp_path / "vt")
    # A rule fails with VictoriaTraces if a result is empty or text. With vt, it records the results that are numbers.
    failed = expected["errors"].keys()
    assert {name: error for name, error in found["errors"].items() if name not in failed} == {}
    samples = {labels: values for labels, values in found["samples"].items() if json.loads(labels)["__name__"] not in failed}
    assert samples == expected["samples"]
    assert found["alerts"] == expected["alerts"]


def test_a_replay_gives_the_same_series(servers: dict[str, Server], tmp_path: Path) -> None:
    expected = replay(servers["victoriatraces"], RULES / "recording.yaml", tmp_path / "victoriatraces")
    assert any(len(samples) > 1 for samples in expected.values()), expected
    assert replay(servers["vt"], RULES / "recording.yaml", tmp_path / "vt") == expected
