"""The values in the Kubernetes guide have the effect that it describes."""

import json
import re
from typing import Any

import pytest
import yaml
from rendered import HELM, find, template

Json = dict[str, Any]
DOCS = HELM.parents[1] / "docs"
PAGE_BY_HEADING = {
    "Monitoring": "operate/kubernetes.md",
    "Test a restore": "operate/kubernetes-restore.md",
    "Job pods": "reference/charts.md",
}
BACKUPS = "--set=backup.url=s3://ours/vt,auth.operatorSecretName=our-token"


def guide_values(heading: str, chart: str) -> Json:
    """The first YAML block after a heading. For vt-single, `server` replaces the components."""
    section = (DOCS / PAGE_BY_HEADING[heading]).read_text().partition(f"\n## {heading}\n")[2]
    values = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", section, re.DOTALL)[0])
    if chart == "vt-single":
        return {"server" if key.startswith("vt") else key: value for key, value in values.items()}
    return values


def as_flags(values: Json) -> list[str]:
    return [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]


def of_kinds(objects: list[Json], *kinds: str) -> list[Json]:
    return [o for o in objects if o["kind"] in kinds]


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_kube_prometheus_stack_scrapes_every_component(chart: str) -> None:
    """By default, it selects the rules and ServiceMonitors in all namespaces that are labeled with its release name."""
    objects = template(chart, None, *as_flags(guide_values("Monitoring", chart)))
    selected = [o for o in objects if o["metadata"]["labels"].get("release") == "prometheus"]
    find(selected, "PrometheusRule", "alerts")
    for workload in of_kinds(objects, "Deployment", "StatefulSet"):
        monitor = find(selected, "ServiceMonitor", workload["metadata"]["name"])["spec"]
        selector = monitor["selector"]["matchLabels"].items()
        (service,) = [o["spec"] for o in of_kinds(objects, "Service") if selector <= o["metadata"]["labels"].items()]
        assert service["selector"].items() <= workload["spec"]["template"]["metadata"]["labels"].items()
        assert monitor["endpoints"][0]["port"] in [port["name"] for port in service["ports"]]


@pytest.mark.parametrize("labels", ["global.extraLabels", "server.vmServiceScrape.extraLabels"])
def test_the_labels_of_alerts_replace_no_label_of_a_scrape_object(labels: str) -> None:
    objects = template("vt-single", None, *as_flags(guide_values("Monitoring", "vt-single")), f"--set={labels}.release=own")
    assert find(objects, "ServiceMonitor", "server")["metadata"]["labels"]["release"] == "own"


@pytest.mark.parametrize("chart, count", [("vt-cluster", 6), ("vt-single", 2)])
def test_every_job_pod_gets_the_resources_labels_and_annotations(chart: str, count: int) -> None:
    values = guide_values("Job pods", chart)
    objects = template(chart, "options.yaml", BACKUPS, *as_flags(values))
    jobs = of_kinds(objects, "Job") + [o["spec"]["jobTemplate"] for o in of_kinds(objects, "CronJob")]
    pods = of_kinds(objects, "Pod") + [job["spec"]["template"] for job in jobs]
    assert len(pods) == count
    for pod in pods:
        assert [container["resources"] for container in pod["spec"]["containers"]] == [values["jobs"]["resources"]]
        assert values["jobs"]["podLabels"].items() <= pod["metadata"]["labels"].items()
        assert values["jobs"]["podAnnotations"].items() <= pod["metadata"]["annotations"].items()


@pytest.mark.parametrize("chart, original", [("vt-cluster", "cluster-everything.yaml"), ("vt-single", "single-everything.yaml")])
def test_a_restore_test_shares_no_address_with_the_original(chart: str, original: str) -> None:
    assert of_kinds(template(chart, original), "Ingress")
    objects = template(chart, original, "--namespace=restored", *as_flags(guide_values("Test a restore", chart)))
    assert {o["metadata"]["namespace"] for o in objects} == {"restored"}
    assert not of_kinds(objects, "Ingress", "HTTPRoute", "CronJob", "PrometheusRule")
    assert "--storage.restoreFrom=" in str(objects) and ".tracing.svc" not in str(objects)
