"""VictoriaTraces values keep their meaning. Security settings are never ignored, and misspelled values are reported."""

import subprocess

import kubernetes_validate
import pytest
import yaml
from rendered import HELM, RELEASE, find, template

CUSTOM_RESOURCES = {"VMServiceScrape", "ServiceMonitor", "HTTPRoute"}


def render_object(scratch, chart, values, kind, component):
    """Renders an object with the complete VictoriaTraces values, overridden by `values`."""
    changed = scratch / "values.yaml"
    changed.write_text(yaml.safe_dump(values))
    found = find(template(chart, f"{chart.removeprefix('vt-')}-victoriatraces.yaml", "--values", changed), kind, component)
    if kind not in CUSTOM_RESOURCES:
        kubernetes_validate.validate(found, "1.31", strict=True)
    return found


def get_path(value, path):
    """Returns the value at a path. Numbers are list indexes."""
    for key in path.split("/"):
        value = value[int(key)] if isinstance(value, list) else value.get(key)
    return value


POD = "spec/template/spec"
CONTAINER = f"{POD}/containers/0"


@pytest.mark.parametrize(
    "chart, component, values, kind, path, wanted",
    [
        # Pods
        ("vt-cluster", "vtinsert", {"strategy": {"type": "Recreate"}}, "Deployment", "spec/strategy", {"type": "Recreate"}),
        ("vt-cluster", "vtinsert", {"command": ["/x"]}, "Deployment", f"{CONTAINER}/command", ["/x"]),
        ("vt-cluster", "vtinsert", {"containerWorkingDir": "/x"}, "Deployment", f"{CONTAINER}/workingDir", "/x"),
        ("vt-cluster", "vtselect", {"annotations": {"a": "b"}}, "Deployment", "metadata/annotations/a", "b"),
        ("vt-cluster", "vtselect", {"extraLabels": {"a": "b"}}, "Deployment", "metadata/labels/a", "b"),
        ("vt-cluster", "vtselect", {"podAnnotations": {"port": 8080}}, "Deployment", "spec/template/metadata/annotations/port", "8080"),
        ("vt-cluster", "vtselect", {"name": "x"}, "Deployment", "spec/template/metadata/labels/app", "x"),
        ("vt-cluster", "vtselect", {"runtimeClassName": "gvisor"}, "Deployment", f"{POD}/runtimeClassName", "gvisor"),
        ("vt-cluster", "vtstorage", {"podSecurityContext": {"enabled": False}}, "StatefulSet", f"{POD}/securityContext", None),
        ("vt-cluster", "vtstorage", {"securityContext": {"enabled": False}}, "StatefulSet", f"{CONTAINER}/securityContext", None),
        ("vt-single", "server", {"schedulerName": "x"}, "StatefulSet", f"{POD}/schedulerName", "x"),
        ("vt-single", "server", {"imagePullSecrets": [{"name": "x"}]}, "StatefulSet", f"{POD}/imagePullSecrets", [{"name": "x"}]),
        ("vt-single", "server", {"extraArgs": {"http.pathPrefix": "/x"}}, "StatefulSet", f"{CONTAINER}/readinessProbe/httpGet/path", "/x/-/ready"),
        ("vt-cluster", "vtinsert", {"extraArgs": {"otlpGRPCListenAddr": ":14317"}}, "Service", "spec/ports/1/port", 14317),
        ("vt-single", "server", {"extraArgs": {"httpListenAddr": ":8080"}}, "StatefulSet", f"{CONTAINER}/ports/0/containerPort", 8080),
        ("vt-cluster", "vtinsert", {"probe": {"readiness": {"tcpSocket": {}}}}, "Deployment", f"{CONTAINER}/readinessProbe/httpGet", None),
        ("vt-cluster", "vtinsert", {"probe": {"liveness": {"httpGet": {}}}}, "Deployment", f"{CONTAINER}/livenessProbe/httpGet/path", "/health"),
        ("vt-cluster", "vtstorage", {"probe": {"startup": {"httpGet": {}}}}, "StatefulSet", f"{CONTAINER}/startupProbe/httpGet/path", "/health"),
        ("vt-cluster", "vtinsert", {"extraArgs": {"a": 80000000}}, "Deployment", f"{CONTAINER}/args/0", "--a=80000000"),
        # Volumes
        ("vt-single", "server", {"persistentVolume": {"existingClaim": "x"}}, "StatefulSet", f"{POD}/volumes/0/persistentVolumeClaim/claimName", "x"),
        ("vt-single", "server", {"persistentVolume": {"existingClaim": "x"}}, "StatefulSet", "spec/volumeClaimTemplates", None),
        ("vt-single", "server", {"persistentVolume": {"enabled": False}, "emptyDir": {"medium": "Memory"}}, "StatefulSet", f"{POD}/volumes/0/emptyDir/medium", "Memory"),
        ("vt-cluster", "vtstorage", {"persistentVolume": {"extraLabels": {"a": "b"}}}, "StatefulSet", "spec/volumeClaimTemplates/0/metadata/labels/a", "b"),
        # Services
        ("vt-cluster", "vtinsert", {"service": {"type": "NodePort", "nodePort": 30000}}, "Service", "spec/ports/0/nodePort", 30000),
        ("vt-cluster", "vtinsert", {"service": {"servicePort": 80}}, "Service", "spec/ports/0", {"name": "http", "port": 80, "targetPort": "http", "appProtocol": "kubernetes.io/h2c"}),
        ("vt-cluster", "vtinsert", {"service": {"servicePort": 80}}, "Deployment", f"{CONTAINER}/ports/0/containerPort", 10481),
        ("vt-cluster", "vtinsert", {"service": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]}}, "Service", "spec/loadBalancerSourceRanges", ["10.0.0.0/8"]),
        ("vt-single", "server", {"service": {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}}, "Service", "spec/externalTrafficPolicy", "Local"),
        ("vt-cluster", "vtselect", {"ingress": {"enabled": True, "ingressClassName": "nginx"}}, "Ingress", "spec/ingressClassName", "nginx"),
        ("vt-cluster", "vtselect", {"route": {"enabled": True}}, "HTTPRoute", "spec/rules/0/matches/0/path/value", "/select"),
        # Security and availability
        ("vt-cluster", "vtinsert", {"networkPolicy": {"enabled": True, "ingress": [{"from": [{"podSelector": {}}]}]}}, "NetworkPolicy", "spec/ingress", [{"from": [{"podSelector": {}}]}]),
        ("vt-cluster", "vtselect", {"networkPolicy": {"enabled": True}}, "NetworkPolicy", "spec/ingress", []),
        ("vt-cluster", "vtselect", {"networkPolicy": {"enabled": True, "egress": [{"ports": [{"port": 53}]}]}}, "NetworkPolicy", "spec/policyTypes", ["Ingress", "Egress"]),
        ("vt-cluster", "vtinsert", {"podDisruptionBudget": {"enabled": True, "minAvailable": 1}}, "PodDisruptionBudget", "spec/minAvailable", 1),
        ("vt-cluster", "vtselect", {"podDisruptionBudget": {"enabled": True}}, "PodDisruptionBudget", "spec/maxUnavailable", 1),
        ("vt-cluster", "vtstorage", {}, "PodDisruptionBudget", "spec/maxUnavailable", 1),
        ("vt-single", "server", {"podDisruptionBudget": {"enabled": True, "maxUnavailable": 0}}, "PodDisruptionBudget", "spec/maxUnavailable", 0),
        # Metrics
        ("vt-cluster", "vtinsert", {"vmServiceScrape": {"enabled": True, "namespace": "x"}}, "VMServiceScrape", "metadata/namespace", "x"),
        ("vt-single", "server", {"serviceMonitor": {"enabled": True, "basicAuth": {"username": {"name": "x"}}}}, "ServiceMonitor", "spec/endpoints/0/basicAuth/username/name", "x"),
        ("vt-cluster", "vtstorage", {"serviceMonitor": {"enabled": True, "interval": "5s"}}, "ServiceMonitor", "spec/endpoints/0/interval", "5s"),
        ("vt-single", "server", {"serviceMonitor": {"enabled": True}, "vmServiceScrape": {"enabled": True, "useServiceMonitor": True}}, "ServiceMonitor", "kind", "ServiceMonitor"),
        ("vt-single", "server", {"vmServiceScrape": {"enabled": True, "relabelings": [{"action": "drop"}]}}, "VMServiceScrape", "spec/endpoints/0/relabelConfigs", [{"action": "drop"}]),
    ],
)  # fmt: skip
def test_component_values_reach_the_objects(tmp_path, chart, component, values, kind, path, wanted):
    assert get_path(render_object(tmp_path, chart, {component: values}, kind, component), path) == wanted


@pytest.mark.parametrize(
    "chart, component, kind", [("vt-cluster", "vtinsert", "Deployment"), ("vt-single", "server", "StatefulSet")]
)
def test_a_listener_may_have_any_name(tmp_path, chart, component, kind):
    """References to the port by that name keep working. If no listener is marked primary, the first one is."""
    values = {
        "http": [{"name": "web", "value": ":8480"}, {"name": "admin", "value": ":9999"}],
        "ingress": {"enabled": True, "hosts": [{"name": "x", "port": "web"}]},
        "vmServiceScrape": {"enabled": True, "spec": {"endpoints": [{"port": "web"}]}},
        "probe": {"readiness": {"httpGet": {"port": "web"}}, "liveness": {"tcpSocket": {"port": "web"}}},
    }
    container = get_path(render_object(tmp_path, chart, {component: values}, kind, component), CONTAINER)
    assert "--httpListenAddr=:8480" in container["args"]
    own = container["ports"][0]
    assert own["containerPort"] == 8480
    service = get_path(render_object(tmp_path, chart, {component: values}, "Service", component), "spec/ports/0")
    assert service == {"name": own["name"], "port": 8480, "targetPort": own["name"], "appProtocol": "kubernetes.io/h2c"}
    assert (
        get_path(container, "readinessProbe/httpGet/port") == get_path(container, "livenessProbe/tcpSocket/port") == own["name"]
    )
    ingress = render_object(tmp_path, chart, {component: values}, "Ingress", component)
    assert get_path(ingress, "spec/rules/0/http/paths/0/backend/service/port/name") == service["name"]
    assert (
        get_path(render_object(tmp_path, chart, {component: values}, "VMServiceScrape", component), "spec/endpoints/0/port")
        == service["name"]
    )


@pytest.mark.parametrize("prefix", ["/vt", "vt/"])
@pytest.mark.parametrize("chart, component, inner", [("vt-cluster", "vtselect", "/select"), ("vt-single", "server", "/")])
def test_routes_include_the_path_prefix(tmp_path, chart, component, inner, prefix):
    outside = {"ingress": {"enabled": True, "hosts": [{"name": "x"}]}, "route": {"enabled": True}}
    changed = tmp_path / "values.yaml"
    changed.write_text(yaml.safe_dump({component: {**outside, "extraArgs": {"http.pathPrefix": prefix}}}))
    objects = template(chart, None, "--values", changed)
    assert get_path(find(objects, "Ingress", component), "spec/rules/0/http/paths/0/path") == f"/vt{inner}"
    assert get_path(find(objects, "HTTPRoute", component), "spec/rules/0/matches/0/path/value") == f"/vt{inner}"


@pytest.mark.parametrize("theirs", ["victoria-traces", "victoria-logs", "vmselect"])
def test_upstream_images_are_replaced(theirs):
    """Their tag is ignored too."""
    image = f"vtselect.image.repository=victoriametrics/{theirs},vtselect.image.tag=v9"
    assert template("vt-cluster", None, "--set", image) == template("vt-cluster")


def image_of(*given, chart="vt-cluster"):
    """Returns the storage image and its pull policy."""
    node = find(template(chart, None, *given), "StatefulSet", "vtstorage" if chart == "vt-cluster" else "server")
    return get_path(node, f"{CONTAINER}/image").rpartition(":")[0], get_path(node, f"{CONTAINER}/imagePullPolicy")


@pytest.mark.parametrize("chart, component", [("vt-cluster", "vtstorage"), ("vt-single", "server")])
@pytest.mark.parametrize(
    "given, image",
    [
        # Anyone could own this name on Docker Hub. A preloaded image still runs.
        ("{}.image.tag=x", ("vt/vt", "Never")),
        ("{}.image.pullPolicy=Always", ("vt/vt", "Never")),
        ("{}.image.repository=victoriametrics/victoria-traces,{}.image.registry=docker.io", ("vt/vt", "Never")),
        ("{}.image.repository=quay.io/victoriametrics/victoria-traces", ("vt/vt", "Never")),
        ("global.image.registry=registry.example", ("registry.example/vt/vt", "IfNotPresent")),
        ("{}.image.registry=registry.example,{}.image.pullPolicy=Always", ("registry.example/vt/vt", "Always")),
        ("{}.image.repository=registry.example/traces", ("registry.example/traces", "IfNotPresent")),
        ("{}.image.repository=ours/vt", ("ours/vt", "IfNotPresent")),
    ],
)
def test_an_image_without_a_registry_is_never_pulled(chart, component, given, image):
    assert image_of("--set", given.replace("{}", component), chart=chart) == image


def test_a_null_flag_is_omitted():
    """A values file can unset a flag that another file sets."""
    for flag in ("search\\.maxQueryDuration", "httpListenAddr"):
        assert template("vt-cluster", None, "--set", f"vtselect.extraArgs.{flag}=null") == template("vt-cluster")


def test_openshift_chooses_users_and_groups_itself():
    (node,) = [o for o in template("vt-single", None, "--api-versions", "security.openshift.io/v1") if o["kind"] == "StatefulSet"]
    assert not {"runAsUser", "runAsGroup", "fsGroup"} & set(get_path(node, f"{POD}/securityContext"))


def test_the_policy_of_a_single_node_is_not_ignored(tmp_path):
    """The VictoriaTraces chart has it at the top level of its values."""
    policy = {"networkPolicy": {"enabled": True, "ingress": [{"from": [{"podSelector": {}}]}]}}
    found = render_object(tmp_path, "vt-single", policy, "NetworkPolicy", "server")
    assert found["spec"]["ingress"] == policy["networkPolicy"]["ingress"]


def test_the_default_budget_allows_evicting_the_only_pod():
    """Otherwise its host could not be drained."""
    (budget,) = [
        o for o in template("vt-single", None, "--set", "podDisruptionBudget.enabled=true") if o["kind"] == "PodDisruptionBudget"
    ]
    assert budget["spec"]["maxUnavailable"] == 1


def test_global_annotations_apply_to_pods():
    """Labels do too, and cluster policies look there."""
    objects = template("vt-cluster", None, "--set", "global.extraAnnotations.owner=x,vtselect.podAnnotations.owner=y")
    owners = {
        name: get_path(find(objects, "Deployment", name), "spec/template/metadata/annotations/owner")
        for name in ("vtinsert", "vtselect")
    }
    assert owners == {"vtinsert": "x", "vtselect": "y"}


def test_a_policy_lets_its_peers_reach_all_ports_of_the_service(tmp_path):
    peers = [{"podSelector": {}}]
    values = {
        "networkPolicy": {"enabled": True, "from": peers},
        "service": {
            "extraPorts": [
                {"name": "jaeger", "port": 80, "targetPort": 14250},
                {"name": "compact", "port": 6831, "protocol": "UDP"},
            ]
        },
    }
    (rule,) = render_object(tmp_path, "vt-cluster", {"vtinsert": values}, "NetworkPolicy", "vtinsert")["spec"]["ingress"]
    assert rule["from"] == peers
    assert rule["ports"][3:] == [{"port": 14250, "protocol": "TCP"}, {"port": 6831, "protocol": "UDP"}]


def test_a_policy_for_storage_nodes_lets_the_cluster_in(tmp_path):
    found = render_object(
        tmp_path, "vt-cluster", {"vtstorage": {"networkPolicy": {"enabled": True}}}, "NetworkPolicy", "vtstorage"
    )
    (rule,) = found["spec"]["ingress"]
    own = {"app.kubernetes.io/instance": RELEASE, "app.kubernetes.io/name": "vt-cluster"}
    assert rule["from"] == [{"podSelector": {"matchLabels": own}}]


@pytest.mark.parametrize("given, flag", [("100GB", "100GB"), (50, "50GiB"), ("50", "50GiB")])
def test_the_disk_space_limit_may_have_a_unit(tmp_path, given, flag):
    for chart, component in (("vt-cluster", "vtstorage"), ("vt-single", "server")):
        node = render_object(tmp_path, chart, {component: {"retentionDiskSpaceUsage": given}}, "StatefulSet", component)
        flags = [flag for flag in get_path(node, f"{CONTAINER}/args") if flag.startswith("--retention.")]
        assert flags == [f"--retention.maxDiskSpaceUsageBytes={flag}"]


@pytest.mark.parametrize(
    "values, expected",
    [
        ({}, []),
        ({"retentionMaxDiskUsagePercent": 80}, ["--retention.maxDiskUsagePercent=80"]),
        (
            {"retentionMaxDiskUsagePercent": 80, "extraArgs": {"retention.maxDiskSpaceUsageBytes": "1GB"}},
            ["--retention.maxDiskSpaceUsageBytes=1GB"],
        ),
    ],
)
def test_only_the_user_sets_a_disk_limit(tmp_path, values, expected):
    for chart, component in (("vt-cluster", "vtstorage"), ("vt-single", "server")):
        node = render_object(tmp_path, chart, {component: values}, "StatefulSet", component)
        assert [flag for flag in get_path(node, f"{CONTAINER}/args") if flag.startswith("--retention.")] == expected


def groups(values):
    """Returns the values that are maps, except those that a user may want to be empty."""
    free = {"affinity", "extraArgs", "podSecurityContext", "probe", "resources", "securityContext"}
    return {key: child for key, child in values.items() if isinstance(child, dict) and key not in free}


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
@pytest.mark.parametrize("depth", [1, 2])
def test_a_null_section_changes_nothing(tmp_path, chart, depth):
    """YAML gives null if all keys of a section are commented out, and Helm then drops the chart's defaults too."""
    outer = groups(yaml.safe_load((HELM / chart / "values.yaml").read_text()))
    changed = tmp_path / "values.yaml"
    changed.write_text(
        yaml.safe_dump({key: None if depth == 1 else dict.fromkeys(groups(child)) for key, child in outer.items()})
    )
    assert template(chart, None, "--values", changed) == template(chart)


@pytest.mark.parametrize(
    "chart, component, values, kind",
    [
        ("vt-cluster", "vtselect", {"ingress": {"enabled": True, "pathType": None}}, "Ingress"),
        (
            "vt-cluster",
            "vtselect",
            {"horizontalPodAutoscaler": {"enabled": True, "maxReplicas": None}},
            "HorizontalPodAutoscaler",
        ),
        ("vt-single", "server", {"persistentVolume": {"mountPath": None, "size": None}}, "StatefulSet"),
    ],
)
def test_required_values_keep_their_default_when_null(tmp_path, chart, component, values, kind):
    assert "<nil>" not in str(render_object(tmp_path, chart, {component: values}, kind, component))


def render_error(chart, *given):
    """Returns the error for invalid values."""
    arguments = [part for value in given for part in ("--set", value)]
    done = subprocess.run(["helm", "template", RELEASE, HELM / chart, *arguments], capture_output=True, text=True)
    assert done.returncode != 0, given
    return done.stderr


@pytest.mark.parametrize(
    "chart, value, remedy",
    [
        ("vt-cluster", "vmauth.enabled=true", "auth.secretName"),
        ("vt-cluster", "vtinsert.http[0].tls=true", "tls.secretName"),
        ("vt-cluster", "vtstorage.http[0].mtls=true", "tls.secretName"),
        ("vt-single", "server.http[0].tls=true", "tls.secretName"),
    ],
)
def test_unsupported_security_settings_are_rejected(chart, value, remedy):
    error = render_error(chart, value)
    assert value.partition("[")[0].partition("=")[0] in error and remedy in error, error


def test_components_without_storage_nodes_are_rejected():
    without = "vtstorage.enabled=false,cluster.secretName=own"
    error = render_error("vt-cluster", without, "vtselect.extraArgs.storageNode=s1:10491")
    assert "vtinsert.extraArgs.storageNode" in error and "vtselect" not in error, error
    for setting in ("vtinsert.extraArgs.storageNode=s1:10491", "vtinsert.env[0].name=VT_STORAGENODE", "fullnameOverride=shared"):
        template("vt-cluster", None, "--set", f"{without},vtselect.enabled=false,{setting}")


@pytest.mark.parametrize("chart, component", [("vt-cluster", "vtstorage"), ("vt-single", "server")])
def test_a_name_too_long_for_pods_is_rejected(chart, component):
    """Pods get a label with the StatefulSet's name plus 11 characters, and labels are limited to 63."""
    longest = "x" * (63 - 11 - len(f"-{component}"))
    template(chart, None, "--set", f"fullnameOverride={longest}")
    assert f"set fullnameOverride to at most {len(longest)}" in render_error(chart, f"fullnameOverride={longest}x")


AUTH = [
    "secretName",
    "queryTokenSecretName",
    "anonymousQueries",
    "operatorSecretName",
    "users",
    "providers",
    "grants",
    "publicUrl",
    "openMetrics",
]


@pytest.mark.parametrize(
    "chart, wrong, right",
    [
        ("vt-cluster", "vtstorage.replicaCout", "vtstorage.replicaCount"),
        ("vt-cluster", "vtstorage.replicas", "vtstorage.replicaCount"),
        ("vt-cluster", "vtstorage.persistentVolume.storageClass", "vtstorage.persistentVolume.storageClassName"),
        ("vt-cluster", "vtinsert.ingress.enabeld", "vtinsert.ingress.enabled"),
        ("vt-cluster", "vtstorag", "vtstorage"),
        ("vt-cluster", "vtstorage.persistentVolume.szie", "vtstorage.persistentVolume.size"),
        ("vt-cluster", "vtstorage.services", "vtstorage.service"),
        ("vt-cluster", "vtstorage.replicationFactor", "replicationFactor"),
        ("vt-single", "retentionPeriod", "server.retentionPeriod"),
        # Ignoring these would leave access open.
        ("vt-cluster", "networkPolicy", "vtinsert.networkPolicy or vtselect.networkPolicy or vtstorage.networkPolicy"),
        ("vt-cluster", "vtinsert.tls", "tls"),
        ("vt-cluster", "vtstorage.cluster", "cluster"),
        ("vt-single", "server.auth", "auth"),
        ("vt-single", "tls.enabled", "tls.secretName or tls.certManager"),
        ("vt-cluster", "auth.existingSecret", " or ".join(f"auth.{key}" for key in AUTH)),
        ("vt-single", "audit.enabled", "audit.log or audit.trustedProxies"),
        ("vt-cluster", "vtselect.networkPolicy.namespaces", "vtselect.networkPolicy.enabled or vtselect.networkPolicy.from"),
        ("vt-single", "server.loadBalancerSourceRanges", "server.service.loadBalancerSourceRanges"),
    ],
)
def test_a_misspelled_value_is_rejected_with_a_suggestion(chart, wrong, right):
    assert f"{wrong} is not a value of this chart: did you mean {right}?" in render_error(chart, f"{wrong}=5")


@pytest.mark.parametrize(
    "chart, key", [("vt-single", "victoria-traces-single"), ("vt-cluster", "victoria-traces-cluster"), ("vt-single", "vt-single")]
)
def test_values_written_for_a_parent_chart_are_rejected(chart, key):
    """All of them would be ignored, including the retention."""
    assert f"the values under {key} are meant for a parent chart" in render_error(chart, f"{key}.server.retentionPeriod=30d")


def test_values_without_effect_are_not_suggested():
    template("vt-single", None, "--set", "server.horizontalPodAutoscaler.enabled=true")


@pytest.mark.parametrize(
    "host, found", [("host=x", "host"), ("name=x,vtselect.ingress.hosts[0].paths[0]=/", "paths"), ("path=/", "no name")]
)
def test_a_host_of_an_ingress_has_a_name_and_a_path(host, found):
    """Other charts use other keys. Without its path, a host would expose more than intended."""
    error = render_error("vt-cluster", "vtselect.ingress.enabled=true", f"vtselect.ingress.hosts[0].{host}")
    assert f"vtselect.ingress.hosts[0] has {found}: use the keys name, path" in error


def test_a_host_of_an_ingress_may_have_what_other_charts_need():
    host = "vtselect.ingress.hosts[0]"
    for more in (f"{host}.pathType=Prefix", f"{host}.path=/x,{host}.serviceName=y"):
        template("vt-cluster", None, "--set", f"vtselect.ingress.enabled=true,{host}.name=x,{more}")


def test_all_misspelled_values_are_reported_together():
    error = render_error("vt-cluster", "vtstorage.replicaCout=5", "vtselect.replicaCout=5")
    assert "vtstorage.replicaCout" in error and "vtselect.replicaCout" in error


def test_values_of_a_parent_chart_are_accepted():
    """A dependency receives its parent's globals and the condition that enables it."""
    template("vt-cluster", None, "--set", "global.storageClass=x", "--set", "enabled=true", "--set", "tags.tracing=true")


@pytest.mark.parametrize(
    "values, message",
    [
        ("rbac.create=false,cluster.secretName=own", "queries need auth.queryTokenSecretName"),
        ("rbac.create=false,auth.queryTokenSecretName=own", "set cluster.secretName"),
        ("auth.anonymousQueries=true,auth.queryTokenSecretName=own", "no effect with auth.anonymousQueries"),
        ("auth.anonymousQueries=true,auth.secretName=users,auth.operatorSecretName=admin", "no effect with users"),
    ],
)
def test_missing_and_ineffective_credentials_are_rejected(values, message):
    assert message in render_error("vt-cluster", values)
