"""vtctl's settings in pods, confirmations, zones, certificates, alerts, dashboards and `helm test`."""

import fnmatch
import json
import pathlib

import pytest
import yaml
from rendered import HELM, find, template

CHARTS = [("vt-cluster", "vtstorage"), ("vt-single", "server")]


def pod_specs(objects):
    """Yields the spec of each pod, whichever object creates it."""
    for o in objects:
        spec = o.get("spec", {})
        spec = spec.get("jobTemplate", {}).get("spec", spec)
        spec = spec.get("template", {}).get("spec", spec)
        if "containers" in spec:
            yield spec


def container(objects, component, kind="StatefulSet"):
    (spec,) = pod_specs([find(objects, kind, component)])
    return spec["containers"][0]


def vtctl_settings(container):
    if container["command"] == ["/usr/local/bin/vtctl"]:
        flags = (arg.removeprefix("--").partition("=") for arg in container["args"] if arg.startswith("--"))
        return {name.upper(): value for name, _, value in flags}
    entries = [entry for entry in container.get("env", []) if entry["name"].startswith("VTCTL_")]
    return {entry["name"].removeprefix("VTCTL_"): entry["value"] for entry in entries}


@pytest.mark.parametrize(
    "chart, component, values, expected",
    [
        ("vt-cluster", "vtstorage", None, {"ADDR": "127.0.0.1:10491", "CLUSTER_SECRETFILE": "/etc/vt/cluster/secret"}),
        ("vt-single", "server", None, {"ADDR": "127.0.0.1:10428"}),
        (
            "vt-cluster",
            "vtstorage",
            "options.yaml",
            {
                "ADDR": "$(POD_NAME).traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491",
                "TLSCAFILE": "/etc/vt/tls/ca.crt",
                "BEARERTOKENFILE": "/etc/vt/operator/token",
            },
        ),
        (
            "vt-single",
            "server",
            "options.yaml",
            {
                "ADDR": "127.0.0.1:10428",
                "TLSSERVERNAME": "traces-vt-single-server.tracing.svc.cluster.local",
                "TLSCAFILE": "/etc/vt/tls/ca.crt",
                "BEARERTOKENFILE": "/etc/vt/operator/token",
            },
        ),
    ],
)
def test_vtctl_gets_the_address_and_the_credentials_of_its_pod(chart, component, values, expected):
    assert vtctl_settings(container(template(chart, values), component)) == expected


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
@pytest.mark.parametrize("values", [None, "options.yaml"])
def test_every_file_that_vtctl_reads_is_mounted(chart, values):
    for spec in pod_specs(template(chart, values)):
        (only,) = spec["containers"]
        mounted = {mount["mountPath"] for mount in only.get("volumeMounts", [])}
        for name, path in vtctl_settings(only).items():
            assert not name.endswith("FILE") or str(pathlib.Path(path).parent) in mounted, (only["name"], name)


@pytest.mark.parametrize("name", ["VTCTL_ADDR", "VT_addr"])
def test_a_variable_in_the_values_replaces_that_of_the_chart(name):
    objects = template("vt-single", None, "--set", f"server.env[0].name={name},server.env[0].value=other:1")
    assert container(objects, "server")["env"] == [{"name": name, "value": "other:1"}]


def test_confirmations_become_one_flag():
    values = "replicationFactor=1,vtstorage.retentionPeriod=2,vtstorage.retentionDiskSpaceUsage=50"
    confirm = "confirm.replicationFactor=1,confirm.retentionPeriod=2,confirm.retentionDiskSpaceUsage=50"
    flags = container(template("vt-cluster", None, "--set", f"{values},{confirm}"), "vtstorage")["args"]
    assert "--settings.confirm=replication_factor=1,max_disk_space_usage_bytes=50GiB,retention=2" in flags
    assert "--retention.maxDiskSpaceUsageBytes=50GiB" in flags


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
@pytest.mark.parametrize(
    "value, error",
    [
        ("confirm.retentionPeriod=3d", "confirm.retentionPeriod is 3d, but retentionPeriod is 7d"),
        ("confirm.retentionDiskSpaceUsage=5GB", "but retentionDiskSpaceUsage is not set"),
        ("confirm.retention=7d", "retention"),
        ("tls.certManager.issuerRef.name=ours", "no effect without tls.certManager.enabled"),
        ("tls.certManager.enabled=true,tls.certManager.issuerRef.kind=Issuer", "needs the name of the issuer"),
    ],
)
def test_ineffective_options_are_rejected(chart, value, error):
    with pytest.raises(AssertionError, match=error):
        template(chart, None, "--set", value)


def test_pods_are_spread_over_zones_and_hosts():
    objects = template("vt-cluster", None, "--set", "zoneSpread.enabled=true")
    for kind, component, expected in [
        ("StatefulSet", "vtstorage", {"kubernetes.io/hostname": "DoNotSchedule", "topology.kubernetes.io/zone": "DoNotSchedule"}),
        ("Deployment", "vtinsert", {"topology.kubernetes.io/zone": "ScheduleAnyway"}),
    ]:
        workload = find(objects, kind, component)["spec"]
        rules = workload["template"]["spec"]["topologySpreadConstraints"]
        assert {rule["topologyKey"]: rule["whenUnsatisfiable"] for rule in rules} == expected
        assert all(rule["labelSelector"] == workload["selector"] for rule in rules)


def test_select_nodes_get_their_zone_from_a_pod_label():
    def container(*args):
        return find(template("vt-cluster", None, *args), "Deployment", "vtselect")["spec"]["template"]["spec"]["containers"][0]

    zoned = container("--set", "vtselect.zoneLabel=example.com/zone")
    assert "--cluster.zone=$(ZONE)" in zoned["args"]
    assert {"name": "ZONE", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['example.com/zone']"}}} in zoned["env"]
    assert not any(arg.startswith("--cluster.zone") for arg in container("--set", "vtstorage.zoneLabel=example.com/zone")["args"])


def test_a_zone_constraint_in_the_values_is_not_duplicated():
    objects = template("vt-cluster", "cluster-everything.yaml", "--set", "zoneSpread.enabled=true")
    assert len(find(objects, "Deployment", "vtselect")["spec"]["template"]["spec"]["topologySpreadConstraints"]) == 1


@pytest.mark.parametrize("chart, component", CHARTS)
def test_the_certificate_has_every_name_that_pods_call(chart, component):
    objects = template(chart, "options.yaml")
    certificate = find(objects, "Certificate", "-tls")["spec"]
    called = set()
    for spec in pod_specs(objects):
        settings = vtctl_settings(spec["containers"][0])
        called |= set(settings.get("TLSSERVERNAME", settings.get("ADDR", "")).split(","))
        for flag, _, value in (arg.partition("=") for arg in spec["containers"][0]["args"]):
            if flag in ("--storageNode", "--selectNode", "--cluster.peers", "--cluster.advertiseAddr"):
                called.add(value)
    hosts = {addr.partition(":")[0] for addr in called if addr}
    assert hosts and all(any(fnmatch.fnmatch(host, name) for name in certificate["dnsNames"]) for host in hosts), hosts
    assert {"server auth", "client auth"} <= set(certificate["usages"])
    volumes = find(objects, "StatefulSet", component)["spec"]["template"]["spec"]["volumes"]
    assert {"name": "tls", "secret": {"secretName": certificate["secretName"]}} in volumes
    ca = find(objects, "Issuer", certificate["issuerRef"]["name"])["spec"]["ca"]
    assert find(objects, "Certificate", "-ca")["spec"]["secretName"] == ca["secretName"]


def test_an_existing_issuer_replaces_the_self_signed_ca():
    values = "tls.secretName=own,tls.certManager.issuerRef.name=ours,tls.certManager.extraDnsNames[0]=traces.example"
    objects = template("vt-cluster", "options.yaml", "--set", values)
    (certificate,) = [o["spec"] for o in objects if o["apiVersion"] == "cert-manager.io/v1"]
    assert (certificate["secretName"], certificate["issuerRef"]) == ("own", {"name": "ours"})
    assert "traces.example" in certificate["dnsNames"]


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_alerts_and_the_dashboard_are_installed_unchanged(chart):
    """Both contain {{ }}, which Helm must not expand."""
    objects = template(chart, "options.yaml", "--set", "alerts.kind=VMRule")
    rules = find(objects, "VMRule", "alerts")
    assert rules["spec"] == yaml.safe_load((HELM.parent / "alerts/rules.yaml").read_text())
    assert (rules["apiVersion"], rules["metadata"]["labels"]["release"]) == ("operator.victoriametrics.com/v1beta1", "prometheus")
    dashboard = find(objects, "ConfigMap", "dashboard")["data"][f"{chart}.json"]
    assert json.loads(dashboard) == json.loads((HELM.parent / f"grafana/dashboards/{chart}.json").read_text())


@pytest.mark.parametrize(
    "values, tested",
    [
        ("vtselect.networkPolicy.enabled=true", {"vtinsert", "vtselect", "vtstorage"}),
        (
            "vtselect.networkPolicy.enabled=true,vtselect.networkPolicy.from[0].ipBlock.cidr=192.0.2.0/24",
            {"vtinsert", "vtstorage"},
        ),
        ("vtinsert.enabled=false,cluster.secretName=own", {"vtselect", "vtstorage"}),
    ],
)
def test_helm_test_calls_each_component_that_it_can_reach(values, tested):
    objects = template("vt-cluster", None, "--set", values)
    pods = [o["metadata"] for o in objects if o["kind"] == "Pod"]
    assert {pod["name"] for pod in pods} == {f"traces-vt-cluster-{name}-test" for name in tested}
    selectors = [o["spec"]["selector"] for o in objects if o["kind"] == "Service"]
    for pod in pods:
        assert pod["annotations"]["helm.sh/hook"] == "test"
        assert not any(selector.items() <= pod["labels"].items() for selector in selectors)


def test_storage_pods_get_their_weights_and_further_pods_the_last_one():
    args = container(template("vt-cluster", None, "--set=vtstorage.weights={1,3,2}"), "vtstorage")["args"]
    assert [arg for arg in args if arg.startswith("--cluster.weight")] == [
        "--cluster.weight=2",
        "--cluster.weightByHost=traces-vt-cluster-vtstorage-0=1",
        "--cluster.weightByHost=traces-vt-cluster-vtstorage-1=3",
    ]
