"""Values of VictoriaTraces' charts do here what they do there. One that guards access is never ignored, and a misspelt one is named."""

import subprocess

import kubernetes_validate
import pytest
import yaml
from rendered import HELM, HERE, RELEASE, find, template

FOREIGN = {"VMServiceScrape", "ServiceMonitor", "HTTPRoute"}


def made(scratch, chart, values, kind, component):
    """An object with complete values of theirs, and `values` changed."""
    changed = scratch / "values.yaml"
    changed.write_text(yaml.safe_dump(values))
    found = find(template(chart, f"{chart.removeprefix('vt-')}-brought.yaml", "--values", changed), kind, component)
    if kind not in FOREIGN:
        kubernetes_validate.validate(found, "1.31", strict=True)
    return found


def at(value, path):
    """What lies at a path; numbers are places in lists."""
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
        ("vt-cluster", "vtinsert", {"service": {"servicePort": 80}}, "Service", "spec/ports/0", {"name": "http", "port": 80, "targetPort": "http"}),
        ("vt-cluster", "vtinsert", {"service": {"servicePort": 80}}, "Deployment", f"{CONTAINER}/ports/0/containerPort", 10481),
        ("vt-cluster", "vtinsert", {"service": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]}}, "Service", "spec/loadBalancerSourceRanges", ["10.0.0.0/8"]),
        ("vt-single", "server", {"service": {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}}, "Service", "spec/externalTrafficPolicy", "Local"),
        ("vt-cluster", "vtselect", {"ingress": {"enabled": True, "ingressClassName": "nginx"}}, "Ingress", "spec/ingressClassName", "nginx"),
        ("vt-cluster", "vtselect", {"route": {"enabled": True}}, "HTTPRoute", "spec/rules/0/matches/0/path/value", "/select"),
        # Guards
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
def test_values_of_a_component_do_what_they_say(tmp_path, chart, component, values, kind, path, wanted):
    assert at(made(tmp_path, chart, {component: values}, kind, component), path) == wanted


@pytest.mark.parametrize(
    "chart, component, kind", [("vt-cluster", "vtinsert", "Deployment"), ("vt-single", "server", "StatefulSet")]
)
def test_a_listener_may_have_any_name(tmp_path, chart, component, kind):
    """Who asks for its port by that name reaches it. Of several that say nothing of it, the first is the primary one."""
    values = {
        "http": [{"name": "web", "value": ":8480"}, {"name": "admin", "value": ":9999"}],
        "ingress": {"enabled": True, "hosts": [{"name": "x", "port": "web"}]},
        "vmServiceScrape": {"enabled": True, "spec": {"endpoints": [{"port": "web"}]}},
        "probe": {"readiness": {"httpGet": {"port": "web"}}, "liveness": {"tcpSocket": {"port": "web"}}},
    }
    container = at(made(tmp_path, chart, {component: values}, kind, component), CONTAINER)
    assert "--httpListenAddr=:8480" in container["args"]
    own = container["ports"][0]
    assert own["containerPort"] == 8480
    service = at(made(tmp_path, chart, {component: values}, "Service", component), "spec/ports/0")
    assert service == {"name": own["name"], "port": 8480, "targetPort": own["name"]}
    assert at(container, "readinessProbe/httpGet/port") == at(container, "livenessProbe/tcpSocket/port") == own["name"]
    ingress = made(tmp_path, chart, {component: values}, "Ingress", component)
    assert at(ingress, "spec/rules/0/http/paths/0/backend/service/port/name") == service["name"]
    assert (
        at(made(tmp_path, chart, {component: values}, "VMServiceScrape", component), "spec/endpoints/0/port") == service["name"]
    )


@pytest.mark.parametrize("prefix", ["/vt", "vt/"])
@pytest.mark.parametrize("chart, component, inner", [("vt-cluster", "vtselect", "/select"), ("vt-single", "server", "/")])
def test_what_is_routed_is_where_the_program_answers(tmp_path, chart, component, inner, prefix):
    outside = {"ingress": {"enabled": True, "hosts": [{"name": "x"}]}, "route": {"enabled": True}}
    changed = tmp_path / "values.yaml"
    changed.write_text(yaml.safe_dump({component: {**outside, "extraArgs": {"http.pathPrefix": prefix}}}))
    objects = template(chart, None, "--values", changed)
    assert at(find(objects, "Ingress", component), "spec/rules/0/http/paths/0/path") == f"/vt{inner}"
    assert at(find(objects, "HTTPRoute", component), "spec/rules/0/matches/0/path/value") == f"/vt{inner}"


@pytest.mark.parametrize("theirs", ["victoria-traces", "victoria-logs", "vmselect"])
def test_an_image_that_lacks_the_programs_is_not_run(theirs):
    """Nor is its tag taken for one of ours."""
    image = f"vtselect.image.repository=victoriametrics/{theirs},vtselect.image.tag=v9"
    assert template("vt-cluster", None, "--set", image) == template("vt-cluster")


def image_of(*given, chart="vt-cluster"):
    """The image of a chart's storage, and when it is pulled."""
    node = find(template(chart, None, *given), "StatefulSet", "vtstorage" if chart == "vt-cluster" else "server")
    return at(node, f"{CONTAINER}/image").rpartition(":")[0], at(node, f"{CONTAINER}/imagePullPolicy")


@pytest.mark.parametrize("chart, component", [("vt-cluster", "vtstorage"), ("vt-single", "server")])
@pytest.mark.parametrize(
    "given, image",
    [
        # Docker Hub may have an image of this name, whoever has made it. One that was loaded by hand runs.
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
def test_no_strangers_image_is_pulled(chart, component, given, image):
    assert image_of("--set", given.replace("{}", component), chart=chart) == image


def test_a_flag_without_a_value_is_not_given():
    """As where a values file takes back what another one has set."""
    for flag in ("search\\.maxQueryDuration", "httpListenAddr"):
        assert template("vt-cluster", None, "--set", f"vtselect.extraArgs.{flag}=null") == template("vt-cluster")


def test_openshift_chooses_users_and_groups_itself():
    (node,) = [o for o in template("vt-single", None, "--api-versions", "security.openshift.io/v1") if o["kind"] == "StatefulSet"]
    assert not {"runAsUser", "runAsGroup", "fsGroup"} & set(at(node, f"{POD}/securityContext"))


def test_the_policy_of_a_single_node_is_not_ignored(tmp_path):
    """It stands at the top of the values there."""
    policy = {"networkPolicy": {"enabled": True, "ingress": [{"from": [{"podSelector": {}}]}]}}
    found = made(tmp_path, "vt-single", policy, "NetworkPolicy", "server")
    assert found["spec"]["ingress"] == policy["networkPolicy"]["ingress"]


def test_a_budget_that_says_no_number_lets_the_only_pod_go():
    """Or its host could not be emptied."""
    (budget,) = [
        o for o in template("vt-single", None, "--set", "podDisruptionBudget.enabled=true") if o["kind"] == "PodDisruptionBudget"
    ]
    assert budget["spec"]["maxUnavailable"] == 1


def test_annotations_of_all_objects_are_on_pods_too():
    """Labels are, and policies of a Kubernetes cluster look there."""
    objects = template("vt-cluster", None, "--set", "global.extraAnnotations.owner=x,vtselect.podAnnotations.owner=y")
    owners = {
        name: at(find(objects, "Deployment", name), "spec/template/metadata/annotations/owner")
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
    (rule,) = made(tmp_path, "vt-cluster", {"vtinsert": values}, "NetworkPolicy", "vtinsert")["spec"]["ingress"]
    assert rule["from"] == peers
    assert rule["ports"][2:] == [{"port": 14250, "protocol": "TCP"}, {"port": 6831, "protocol": "UDP"}]


def test_a_policy_for_storage_nodes_lets_the_cluster_in(tmp_path):
    found = made(tmp_path, "vt-cluster", {"vtstorage": {"networkPolicy": {"enabled": True}}}, "NetworkPolicy", "vtstorage")
    (rule,) = found["spec"]["ingress"]
    own = {"app.kubernetes.io/instance": RELEASE, "app.kubernetes.io/name": "vt-cluster"}
    assert rule["from"] == [{"podSelector": {"matchLabels": own}}]


@pytest.mark.parametrize("given, flag", [("100GB", "100GB"), (50, "50GiB"), ("50", "50GiB")])
def test_a_bound_of_the_disk_space_may_have_a_unit(tmp_path, given, flag):
    for chart, component in (("vt-cluster", "vtstorage"), ("vt-single", "server")):
        node = made(tmp_path, chart, {component: {"retentionDiskSpaceUsage": given}}, "StatefulSet", component)
        flags = [flag for flag in at(node, f"{CONTAINER}/args") if flag.startswith("--retention.")]
        assert flags == [f"--retention.maxDiskSpaceUsageBytes={flag}"]


def test_a_bound_of_the_disk_can_be_switched_off():
    for given in ("retentionMaxDiskUsagePercent=0", "extraArgs.retention\\.maxDiskSpaceUsageBytes=1GB"):
        node = find(template("vt-single", None, "--set", f"server.{given}"), "StatefulSet", "server")
        assert "--retention.maxDiskUsagePercent=90" not in at(node, f"{CONTAINER}/args")


def groups(values):
    """The values of a chart that are groups of others, but for those that somebody may want to be empty."""
    free = {"affinity", "extraArgs", "podSecurityContext", "probe", "resources", "securityContext"}
    return {key: of for key, of in values.items() if isinstance(of, dict) and key not in free}


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
@pytest.mark.parametrize("depth", [1, 2])
def test_a_key_below_which_all_is_commented_out_changes_nothing(tmp_path, chart, depth):
    """Helm then drops the chart's own values, too."""
    outer = groups(yaml.safe_load((HELM / chart / "values.yaml").read_text()))
    changed = tmp_path / "values.yaml"
    changed.write_text(yaml.safe_dump({key: None if depth == 1 else dict.fromkeys(groups(of)) for key, of in outer.items()}))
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
def test_what_an_object_needs_has_a_default_when_it_is_commented_out(tmp_path, chart, component, values, kind):
    assert "<nil>" not in str(made(tmp_path, chart, {component: values}, kind, component))


def refusal(chart, *given):
    """Why values are refused."""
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
def test_a_guard_that_does_not_exist_here_is_refused(chart, value, remedy):
    why = refusal(chart, value)
    assert value.partition("[")[0].partition("=")[0] in why and remedy in why, why


def test_nodes_that_would_find_no_storage_nodes_are_refused():
    without = "vtstorage.enabled=false"
    why = refusal("vt-cluster", without, "vtselect.extraArgs.storageNode=s1:10491")
    assert "vtinsert.extraArgs.storageNode" in why and "vtselect" not in why, why
    for told in ("vtinsert.extraArgs.storageNode=s1:10491", "vtinsert.env[0].name=VT_STORAGENODE", "fullnameOverride=shared"):
        template("vt-cluster", None, "--set", f"{without},vtselect.enabled=false,{told}")


@pytest.mark.parametrize("chart, component", [("vt-cluster", "vtstorage"), ("vt-single", "server")])
def test_a_name_is_refused_that_kubernetes_makes_no_pods_for(chart, component):
    """They get a label of the StatefulSet's name and eleven letters, and labels have 63 at most."""
    longest = "x" * (63 - 11 - len(f"-{component}"))
    template(chart, None, "--set", f"fullnameOverride={longest}")
    assert f"set fullnameOverride to at most {len(longest)}" in refusal(chart, f"fullnameOverride={longest}x")


AUTH = ["secretName", "operatorSecretName", "users", "providers", "grants", "publicUrl", "openMetrics"]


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
        # Without effect, they would leave access open.
        ("vt-cluster", "networkPolicy", "vtinsert.networkPolicy or vtselect.networkPolicy or vtstorage.networkPolicy"),
        ("vt-cluster", "vtinsert.tls", "tls"),
        ("vt-cluster", "vtstorage.cluster", "cluster"),
        ("vt-single", "server.auth", "auth"),
        ("vt-single", "tls.enabled", "tls.secretName"),
        ("vt-cluster", "auth.existingSecret", " or ".join(f"auth.{key}" for key in AUTH)),
        ("vt-single", "audit.enabled", "audit.log or audit.trustedProxies"),
        ("vt-cluster", "vtselect.networkPolicy.namespaces", "vtselect.networkPolicy.enabled or vtselect.networkPolicy.from"),
        ("vt-single", "server.loadBalancerSourceRanges", "server.service.loadBalancerSourceRanges"),
    ],
)
def test_a_misspelt_value_is_refused_with_the_right_one(chart, wrong, right):
    assert f"{wrong} is not a value of this chart: did you mean {right}?" in refusal(chart, f"{wrong}=5")


def test_what_has_no_effect_is_not_offered_as_the_right_spelling():
    template("vt-single", None, "--set", "server.horizontalPodAutoscaler.enabled=true")


@pytest.mark.parametrize(
    "host, found", [("host=x", "host"), ("name=x,vtselect.ingress.hosts[0].paths[0]=/", "paths"), ("path=/", "no name")]
)
def test_a_host_of_an_ingress_has_a_name_and_a_path(host, found):
    """Other charts call them otherwise. Without its path, more than was meant would be open."""
    why = refusal("vt-cluster", "vtselect.ingress.enabled=true", f"vtselect.ingress.hosts[0].{host}")
    assert f"vtselect.ingress.hosts[0] has {found}: use the keys name, path" in why


def test_a_host_of_an_ingress_may_have_what_other_charts_need():
    host = "vtselect.ingress.hosts[0]"
    for more in (f"{host}.pathType=Prefix", f"{host}.path=/x,{host}.serviceName=y"):
        template("vt-cluster", None, "--set", f"vtselect.ingress.enabled=true,{host}.name=x,{more}")


def test_all_misspelt_values_are_named_at_once():
    why = refusal("vt-cluster", "vtstorage.replicaCout=5", "vtselect.replicaCout=5")
    assert "vtstorage.replicaCout" in why and "vtselect.replicaCout" in why


def test_values_of_a_parent_chart_are_let_pass():
    """As where this chart is a dependency: its parent's globals, and the switch that it is installed by."""
    template("vt-cluster", None, "--set", "global.storageClass=x", "--set", "enabled=true", "--set", "tags.tracing=true")


@pytest.mark.parametrize("version", ["0.1.0", "0.2.0", "0.3.0"])
@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_values_of_releases_still_fit(tmp_path, chart, version):
    """Who keeps them in a file keeps what they request, too."""
    file = HERE / "released" / version / f"{chart}-values.yaml"
    values = yaml.safe_load(file.read_text())
    parts = {name: of for name, of in values.items() if isinstance(of, dict) and "resources" in of}
    requested = {name: {"resources": of["resources"]} for name, of in parts.items()}
    assert requested
    changed = tmp_path / "values.yaml"
    changed.write_text(yaml.safe_dump(requested))
    assert template(chart, file) == template(chart, None, "--values", changed)
