"""Checks the exported metrics and the dashboard queries with promtool."""

import re
import shutil
import subprocess

import pytest
import yaml
from test_metrics import dashboard

pytestmark = pytest.mark.skipif(not shutil.which("promtool"), reason="no promtool (Debian package prometheus)")
SERIES = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$")


def promtool(*arguments, text=None):
    done = subprocess.run(["promtool", *arguments], input=text, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_the_metrics_of_a_single_node_are_well_formed(single):
    assert promtool("check", "metrics", text=single.metrics()) == (0, "")


def test_the_metrics_of_a_clusters_nodes_are_well_formed(cluster):
    assert {
        node.log.name: said for node in cluster if (said := promtool("check", "metrics", text=node.metrics())) != (0, "")
    } == {}


def scraped(node):
    """Returns a node's series as if Prometheus had scraped them for a few minutes."""
    for line in node.metrics_when_well.splitlines():
        if found := SERIES.match(line):
            name, labels, value = found.groups()
            target = f'job="{node.program}", instance="{node.addr}"'
            yield {"series": f"{name}{{{', '.join(filter(None, [labels, target]))}}}", "values": f"{value}x10"}


def empty_expressions(nodes, expressions, directory):
    """Returns the expressions that give no series on healthy nodes."""
    tests = [
        {
            "interval": "1m",
            "input_series": [series for node in nodes for series in scraped(node)],
            "promql_expr_test": [
                {"expr": f"count({one}) > bool 0", "eval_time": "10m", "exp_samples": [{"labels": "{}", "value": 1}]}
                for one in expressions
            ],
        }
    ]
    file = directory / "panels.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [], "evaluation_interval": "1m", "tests": tests}, width=10_000))
    status, said = promtool("test", "rules", str(file))
    failed = re.findall(r'expr: "(.*)", time: ', said)
    assert bool(failed) == (status != 0), said
    return failed


def shown(name):
    """Returns the panels' queries with Grafana's variables filled in."""
    variables = {"$job": ".*", "$instance": ".*", "$__rate_interval": "5m"}
    for panel in dashboard(name)["panels"]:
        for target in panel.get("targets", []):
            yield re.sub(r"\$\w+", lambda variable: variables[variable[0]], target["expr"])


def test_no_panel_of_a_healthy_single_node_is_empty(single, tmp_path):
    assert empty_expressions([single], shown("vt-single"), tmp_path) == []


def test_no_panel_of_a_healthy_cluster_is_empty(cluster, tmp_path):
    assert empty_expressions(cluster, shown("vt-cluster"), tmp_path) == []


def test_an_empty_panel_is_noticed(single, tmp_path):
    assert len(empty_expressions([single], ["vt_app_version", "vt_no_such_total"], tmp_path)) == 1
