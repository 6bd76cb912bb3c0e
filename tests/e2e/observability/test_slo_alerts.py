"""Real rule evaluators run the burn-rate rules of Sloth and Pyrra. Services that burn their error budget page, and a healthy one does not."""

import contextlib
import datetime
import json
import pathlib
import shutil
import subprocess

import pytest
import yaml
from conftest import HOST, Node, free_ports, get, until
from test_prometheus import Prometheus, instant_query
from test_slo import SLO, send_requests

pytestmark = pytest.mark.skipif(not shutil.which("prometheus"), reason="no server of Prometheus (Debian package prometheus)")
PYRRA_RULES = pathlib.Path(__file__).with_name("pyrra-rules.yaml")
# The healthy service has no failure, and therefore no error series. Its slow requests stay within the budget.
SERVICES = {"failing": {"failed": 20}, "slow": {"slow": 50}, "healthy": {"slow": 1}}
EXPECTED_PAGES = {"failing-availability", "slow-latency"}


def rules_for_all_services(source, directory):
    """Writes a copy of the example's rules for each service. The expressions stay as generated, but the rules do not wait."""
    groups = []
    for service in SERVICES:
        groups += yaml.safe_load(source.read_text().replace("checkout", service))["groups"]
    for group in groups:
        group["interval"] = "1s"
        for rule in group["rules"]:
            rule.pop("for", None)
    copy = directory / source.name
    copy.write_text(yaml.safe_dump({"groups": groups}))
    return copy


@pytest.fixture
def cleanup():
    with contextlib.ExitStack() as stack:
        yield stack


def start_prometheus(cleanup, directory, rules):
    (port,) = free_ports(1)
    prometheus = Prometheus(directory, port, yaml.safe_dump({"rule_files": [str(rules_for_all_services(rules, directory))]}))
    cleanup.callback(prometheus.stop)
    return prometheus


def start_vt(cleanup, directory, *flags):
    (port,) = free_ports(1)
    node = Node("vtsingle", directory, port, "--otlpGRPCListenAddr=", f"--storageDataPath={directory}/data", *flags)
    cleanup.callback(node.kill)
    node.wait_until_ready()
    return node


def rule_groups(addr):
    status, body = get(addr, "/api/v1/rules")
    assert status == 200, body
    return json.loads(body)["data"]["groups"]


def alerts_after_next_evaluation(prometheus):
    """Returns the labels of the firing alerts, once every rule has seen the series that exist now."""
    now = datetime.datetime.now(datetime.UTC)

    def is_evaluated():
        return all(datetime.datetime.fromisoformat(group["lastEvaluation"]) > now for group in rule_groups(prometheus.addr))

    until(is_evaluated, prometheus.log.read_text)
    rules = [rule for group in rule_groups(prometheus.addr) for rule in group["rules"]]
    assert [rule for rule in rules if rule["health"] != "ok"] == []
    return [alert["labels"] for rule in rules for alert in rule.get("alerts", []) if alert["state"] == "firing"]


def values_by(label, prometheus, query):
    return {dict(labels)[label]: value for labels, value in instant_query(prometheus.addr, query).items()}


@pytest.mark.skipif(not shutil.which("vmalert"), reason="no vmalert (Debian package victoria-metrics)")
def test_sloth_rules_page_with_vmalert_reading_vt(tmp_path, cleanup):
    node = start_vt(cleanup, tmp_path)
    for service, problems in SERVICES.items():
        send_requests(node, service, 200, seconds_ago=120, **problems)
    prometheus = start_prometheus(cleanup, tmp_path, SLO / "prometheus-rules.yaml")
    log = tmp_path / "vmalert.log"
    command = [
        "vmalert",
        f"-rule={rules_for_all_services(SLO / 'vmalert-rules.yaml', tmp_path)}",
        f"-datasource.url=http://{node.addr}/select/prometheus",
        f"-remoteWrite.url=http://{prometheus.addr}",
        "-remoteWrite.flushInterval=1s",
        f"-httpListenAddr={HOST}:0",
    ]
    vmalert = cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=log.open("w")))
    cleanup.callback(vmalert.kill)

    def budgets():
        return values_by("sloth_id", prometheus, "slo:period_error_budget_remaining:ratio")

    # The 30-day ratio is the last rule of its group, so all other windows have been recorded by then.
    until(lambda: len(budgets()) == 2 * len(SERVICES), lambda: (budgets(), log.read_text()))
    assert budgets() == pytest.approx(
        {
            "failing-availability": -99,
            "failing-latency": 1,
            "slow-availability": 1,
            "slow-latency": -24,
            "healthy-availability": 1,
            "healthy-latency": 0.5,
        }
    )
    alerts = alerts_after_next_evaluation(prometheus)
    assert {(alert["sloth_id"], alert["sloth_severity"]) for alert in alerts} == {
        (slo, severity) for slo in EXPECTED_PAGES for severity in ("page", "ticket")
    }


def test_pyrra_rules_page_with_prometheus_receiving_remote_write(tmp_path, cleanup):
    prometheus = start_prometheus(cleanup, tmp_path, PYRRA_RULES)
    node = start_vt(
        cleanup,
        tmp_path,
        f"--remoteWrite.url=http://{prometheus.addr}/api/v1/write",
        f"--remoteWrite.queuePath={tmp_path}/queue",
        "--remoteWrite.interval=2s",
        "--remoteWrite.delay=1s",
    )
    # Counters show only the increases after their first sample, so wait until vt writes.
    send_requests(node, "first", 1)
    until(lambda: instant_query(prometheus.addr, "traces_spanmetrics_calls_total"), node.log.read_text)
    for service, problems in SERVICES.items():
        send_requests(node, service, 200, **problems)

    def recorded():
        return values_by("slo", prometheus, '{__name__=~".*:burnrate5m"}').keys()

    expected = EXPECTED_PAGES | {f"{service}-latency" for service in SERVICES}
    until(lambda: recorded() >= expected, lambda: (recorded(), node.log.read_text()))
    alerts = alerts_after_next_evaluation(prometheus)
    assert {(alert["alertname"], alert["slo"], alert["severity"]) for alert in alerts} == {
        ("ErrorBudgetBurn", slo, severity) for slo in EXPECTED_PAGES for severity in ("critical", "warning")
    }
