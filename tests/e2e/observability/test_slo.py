"""The SLO examples agree with their generated rules, and the SLO and RED dashboards compute the right numbers."""

import json
import re
import time

import pytest
import yaml
from conftest import Node, free_ports, get
from test_metrics import DEPLOY, dashboard
from test_prometheus import instant_query

SLO = DEPLOY / "slo"
DAY = 86_400


def rules(path):
    return [rule for group in yaml.safe_load(path.read_text())["groups"] for rule in group["rules"]]


def send_requests(node, service, count, failed=0, slow=0, seconds_ago=0):
    """Sends server spans, of which `failed` have an error and `slow` exceed the latency threshold."""
    start = time.time_ns() - seconds_ago * 10**9
    spans = [
        {
            "traceId": f"{start:016x}{n:016x}",
            "spanId": f"{n + 1:016x}",
            "name": "order",
            "kind": 2,
            "startTimeUnixNano": str(start),
            "endTimeUnixNano": str(start + (513 if n < slow else 512) * 10**6),
            "status": {"code": 2 if n < failed else 0},
        }
        for n in range(count)
    ]
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]}
    request = {"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}
    status, body = get(node.addr, "/v1/traces", json.dumps(request).encode(), "application/json")
    assert status == 200, body


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("slo")
    (port,) = free_ports(1)
    node = Node(
        "vtsingle", directory, port, "--otlpGRPCListenAddr=", f"--storageDataPath={directory}/data", "--retentionPeriod=40d"
    )
    try:
        node.wait_until_ready()
        send_requests(node, "checkout", 100, failed=100, slow=100, seconds_ago=31 * DAY)
        send_requests(node, "checkout", 1500, slow=20, seconds_ago=29 * DAY)
        send_requests(node, "checkout", 500, failed=1, slow=10, seconds_ago=120)
        send_requests(node, "healthy", 10, seconds_ago=120)
        yield node
    finally:
        node.kill()


def panel_values(node, name, variables):
    """Returns the value of each panel's first query, which must return one series."""
    found = {}
    for panel in dashboard(name)["panels"]:
        query = re.sub(r"\$(\w+)", lambda variable: variables[variable[1]], panel["targets"][0]["expr"])
        (found[panel["title"]],) = instant_query(f"{node.addr}/select/prometheus", query).values()
    return found


def slo_panel_values(node, service):
    variables = dashboard("vt-slo")["templating"]["list"]
    defaults = {variable["name"]: variable["current"]["value"] for variable in variables if "current" in variable}
    return panel_values(node, "vt-slo", defaults | {"service": service})


def test_the_error_budget_covers_30_days(node):
    assert slo_panel_values(node, "checkout") == pytest.approx(
        {
            "Availability: last 30 days": 0.9995,
            "Availability: error budget left": 0.5,
            "Availability: error budget over time": 0.5,
            "Availability: burn rate": 2,
            "Latency: last 30 days": 0.985,
            "Latency: error budget left": -0.5,
            "Latency: error budget over time": -0.5,
            "Latency: burn rate": 2,
        }
    )


def test_a_service_without_errors_has_its_whole_budget(node):
    values = slo_panel_values(node, "healthy")
    assert values == {title: 0 if "burn rate" in title else 1 for title in values}


def test_red_charts_use_the_step_as_their_window(node):
    values = panel_values(node, "vt-red", {"service": "checkout", "__interval": "5m", "__range": "1h"})
    assert values["Requests"] == pytest.approx(500 / 300)


def test_the_generated_rules_have_the_queries_and_objectives_of_the_example():
    """Fails if sloth.yaml was edited without running generate.sh."""
    recorded = rules(SLO / "vmalert-rules.yaml")
    derived = rules(SLO / "prometheus-rules.yaml")
    for slo in yaml.safe_load((SLO / "sloth.yaml").read_text())["slos"]:
        events = slo["sli"]["events"]
        ratio = f"({events['error_query']})\n/\n({events['total_query']})\n"
        windows = {
            rule["labels"]["sloth_window"]: rule["expr"] for rule in recorded if rule["labels"]["sloth_slo"] == slo["name"]
        }
        assert "30d" in windows
        assert windows == {window: ratio.replace("{{.window}}", window) for window in windows}
        assert any(
            rule["labels"].get("sloth_slo") == slo["name"] and rule["labels"].get("sloth_objective") == str(slo["objective"])
            for rule in derived
        )
