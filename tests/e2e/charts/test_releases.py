"""Installs, upgrades and rolls back releases against a fake Kubernetes API, and checks hook order, preserved state and the notes."""

import base64
import os
import shutil
import subprocess

import pytest
import yaml
from kubernetes_api import Api
from rendered import HELM, HERE, LAST_RELEASE

STORAGE = "traces-vt-cluster-vtstorage"
SECRET = "traces-vt-cluster-cluster"
FIVE = ["--set", "vtstorage.replicaCount=5"]
OWN = ["--set", "cluster.secretName=own"]


class Release:
    """The release `traces` in the namespace `tracing`."""

    def __init__(self, scratch):
        self.api = Api()
        # These exist in every Kubernetes cluster.
        self.api.put("ServiceAccount", "default")
        self.api.put("Namespace", "default")
        config = scratch / "kubeconfig"
        config.write_text(self.api.kubeconfig())
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(scratch), "KUBECONFIG": str(config)}

    def try_helm(self, *arguments):
        command = ["helm", "--namespace", "tracing", *map(str, arguments)]
        return subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=60)

    def helm(self, verb, *arguments, chart="vt-cluster"):
        """Runs helm, marks all pods as rolled out, and returns the output."""
        self.api.calls.clear()
        done = self.try_helm(verb, "traces", *([] if verb == "rollback" else [HELM / chart]), *arguments)
        assert done.returncode == 0, done.stderr
        self.api.roll_out()
        return done.stdout

    def flags(self, kind="StatefulSet", name=STORAGE):
        return self.api.get(kind, name)["spec"]["template"]["spec"]["containers"][0]["args"]

    def jobs(self):
        """Returns the kinds of the Jobs and StatefulSets that the last command wrote, in order."""
        changes = [call for call in self.api.calls if call[1] in ("Job", "StatefulSet") and call[0] != "DELETE"]
        return [kind for _, kind, _ in changes]


@pytest.fixture
def release(tmp_path):
    made = Release(tmp_path)
    yield made
    made.api.close()


def container_of(spec):
    return spec["template"]["spec"]["containers"][0]


def chart_with_released_values(chart, scratch):
    """Builds a chart that has the default values of the last release, and no objects."""
    made = scratch / chart
    made.mkdir()
    shutil.copy(LAST_RELEASE / f"{chart}-values.yaml", made / "values.yaml")
    (made / "Chart.yaml").write_text(yaml.safe_dump({"apiVersion": "v2", "name": chart, "version": LAST_RELEASE.name}))
    return made


def install_without_secret_and_spreading(release):
    """The chart of 0.7.0 generated no secret for such a release."""
    release.helm("install", "--set", "vtselect.enabled=false,cluster.secretName=unused")
    for workload in (("StatefulSet", STORAGE), ("Deployment", "traces-vt-cluster-vtinsert")):
        pod = release.api.objects[workload]["spec"]["template"]["spec"]
        pod["volumes"] = [volume for volume in pod["volumes"] if volume["name"] != "cluster-secret"]
        container = pod["containers"][0]
        container["args"] = [flag for flag in container["args"] if not flag.startswith("--cluster.secretFile=")]
    del release.api.objects["StatefulSet", STORAGE]["spec"]["template"]["spec"]["topologySpreadConstraints"]


def test_nodes_are_drained_before_an_upgrade_or_rollback(release):
    for command in (["install"], ["upgrade", *FIVE]):
        release.helm(*command)
        assert release.jobs() == ["StatefulSet"], "there is nothing to drain"
    for command in (["upgrade", "--reset-values"], ["rollback", "2"], ["rollback", "1"]):
        release.helm(*command)
        assert release.jobs() == ["Job", "StatefulSet"], command


def test_an_atomic_rollback_drains_nodes(release):
    """With `--atomic`, Helm waits for pods that never become ready."""
    release.helm("install")
    release.api.calls.clear()
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", "--atomic", "--timeout", "2s", *FIVE)
    assert "rolling back" in done.stderr, done.stderr
    assert release.jobs() == ["StatefulSet", "Job", "StatefulSet"]
    assert release.api.get("StatefulSet", STORAGE)["spec"]["replicas"] == 3


def test_scaling_below_the_replication_factor_needs_a_separate_upgrade(release):
    """Otherwise the drain would have no target, and the upgrade would time out."""
    release.helm("install")
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", "--set", "replicationFactor=1,vtstorage.replicaCount=1")
    assert "lower replicationFactor first" in done.stderr
    release.helm("upgrade", "--set", "replicationFactor=1")
    release.helm("upgrade", "--set", "replicationFactor=1,vtstorage.replicaCount=1")


def test_the_generated_secret_is_optional_until_all_pods_have_it(release):
    install_without_secret_and_spreading(release)
    notes = release.helm("upgrade", "--reset-values")
    assert {"--cluster.secretFile=/etc/vt/cluster/secret", "--cluster.secretOptional=true"} <= set(release.flags())
    assert "Run the same upgrade once more" in notes
    secret = release.api.get("Secret", SECRET)["data"]

    notes = release.helm("upgrade")
    assert "--cluster.secretFile=/etc/vt/cluster/secret" in release.flags()
    assert "--cluster.secretOptional=true" not in release.flags(), "all pods know it now"
    assert "once more" not in notes
    assert release.api.get("Secret", SECRET)["data"] == secret


def spread_by(release):
    (rule,) = release.api.get("StatefulSet", STORAGE)["spec"]["template"]["spec"]["topologySpreadConstraints"]
    return rule["whenUnsatisfiable"]


def run_on(release, *hosts):
    """Schedules the storage pods on these hosts. None is a pending pod."""
    for number, host in enumerate(hosts):
        release.api.put("Pod", f"{STORAGE}-{number}", spec={"nodeName": host} if host else {})


@pytest.mark.parametrize("hosts", [("a", "b", "a"), ("a", "b", None)])
def test_spreading_is_relaxed_if_pods_share_a_host(release, hosts):
    """A pod's volume may be bound to that host, while the strict rule would demand a newly added host."""
    release.helm("install")
    run_on(release, *hosts)
    release.helm("upgrade")
    assert spread_by(release) == "ScheduleAnyway"
    run_on(release, "a", "b", "c")
    release.helm("upgrade")
    assert spread_by(release) == "ScheduleAnyway", "another change would restart all pods once more"


ZONES = [
    "--set",
    "vtstorage.topologySpreadConstraints[0].topologyKey=zone,vtstorage.topologySpreadConstraints[0].whenUnsatisfiable=ScheduleAnyway",
]


def rules_of(release):
    pod = release.api.get("StatefulSet", STORAGE)["spec"]["template"]["spec"]
    return [(rule["topologyKey"], rule["whenUnsatisfiable"]) for rule in pod["topologySpreadConstraints"]]


def test_zone_spreading_is_combined_with_host_spreading(release):
    for command in ("install", "upgrade"):
        release.helm(command, *ZONES)
        assert rules_of(release) == [("zone", "ScheduleAnyway"), ("kubernetes.io/hostname", "DoNotSchedule")]


def test_an_old_release_with_zones_gets_no_host_spreading(release):
    """Some pods may be bound to one host."""
    install_without_secret_and_spreading(release)
    for _ in range(2):
        release.helm("upgrade", *ZONES)
        assert rules_of(release) == [("zone", "ScheduleAnyway")]


def test_spreading_stays_strict_if_pods_share_no_host(release):
    release.helm("install")
    run_on(release, "a", "b", "c")
    before = release.api.get("StatefulSet", STORAGE)["spec"]["template"]
    release.helm("upgrade", *FIVE)
    assert spread_by(release) == "DoNotSchedule"
    assert release.api.get("StatefulSet", STORAGE)["spec"]["template"] == before, "nor is any of them restarted"


def test_the_secret_is_created_on_install_and_kept(release):
    release.helm("install")
    secret = release.api.get("Secret", SECRET)
    assert len(base64.b64decode(secret["data"]["secret"])) >= 32
    assert secret["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    for kind, name in [
        ("StatefulSet", STORAGE),
        ("Deployment", "traces-vt-cluster-vtinsert"),
        ("Deployment", "traces-vt-cluster-vtselect"),
    ]:
        assert "--cluster.secretFile=/etc/vt/cluster/secret" in release.flags(kind, name)
        volumes = release.api.get(kind, name)["spec"]["template"]["spec"]["volumes"]
        assert {"name": "cluster-secret", "secret": {"secretName": SECRET}} in volumes
    assert "--cluster.secretOptional=true" not in release.flags()
    release.helm("upgrade", "--set", "vtselect.replicaCount=3")
    assert release.api.get("Secret", SECRET)["data"] == secret["data"]


def test_the_secret_is_created_in_a_new_namespace(release):
    """The namespace has no objects that Helm could look up."""
    del release.api.objects["ServiceAccount", "default"]
    release.helm("install")
    assert release.api.get("Secret", SECRET)


def test_a_partial_release_needs_the_secret_of_its_cluster(release):
    done = release.try_helm("install", "traces", HELM / "vt-cluster", "--set", "vtselect.enabled=false")
    assert "vtinsert, vtstorage would not start without a cluster secret" in done.stderr
    release.helm("install", "--set", "vtselect.enabled=false", *OWN)
    assert not release.api.get("Secret", SECRET)


@pytest.mark.parametrize(
    "chart, kind, component", [("vt-cluster", "Deployment", "vtselect"), ("vt-single", "StatefulSet", "server")]
)
def test_the_query_token_is_created_on_install_and_kept(release, chart, kind, component):
    name = f"traces-{chart}-query"
    notes = release.helm("install", chart=chart)
    assert f"get secret {name} -o go-template='{{{{.data.token | base64decode}}}}'" in notes
    secret = release.api.get("Secret", name)
    assert len(base64.b64decode(secret["data"]["token"])) >= 32
    assert secret["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    assert "--auth.queryTokenFile=/etc/vt/query-token/token" in release.flags(kind, f"traces-{chart}-{component}")
    volumes = release.api.get(kind, f"traces-{chart}-{component}")["spec"]["template"]["spec"]["volumes"]
    assert {"name": "query-token", "secret": {"secretName": name}} in volumes
    release.helm("upgrade", chart=chart)
    assert release.api.get("Secret", name)["data"] == secret["data"]

    for values, flags in [("auth.anonymousQueries=true", ["--auth.anonymousQueries=true"]), (f"{component}.image.tag=0.7.0", [])]:
        release.helm("upgrade", "--set", values, chart=chart)
        assert [flag for flag in release.flags(kind, f"traces-{chart}-{component}") if flag.startswith("--auth.")] == flags


def test_a_custom_secret_is_introduced_without_an_outage(release):
    install_without_secret_and_spreading(release)
    release.helm("upgrade", *OWN)
    assert "--cluster.secretOptional=true" in release.flags()
    assert release.api.get("Secret", SECRET) is None
    # Some insert nodes have not been replaced yet.
    status = release.api.objects["Deployment", "traces-vt-cluster-vtinsert"]["status"]
    status["updatedReplicas"] -= 1
    release.helm("upgrade", *OWN)
    assert "--cluster.secretOptional=true" in release.flags()
    release.helm("upgrade", *OWN)
    assert "--cluster.secretOptional=true" not in release.flags()


def test_only_container_args_count_as_live_flags(release):
    """The same strings may occur elsewhere, as in the last-applied annotation of kubectl."""
    release.helm("install", "--set", "replicationFactor=1")
    running = release.api.objects["StatefulSet", STORAGE]
    running["metadata"]["annotations"] = {"a": '["--replicationFactor=3","--cluster.secretOptional=true","--tls"]'}
    running["spec"]["template"]["spec"]["containers"].append({"name": "proxy", "args": ["--tls", "--replicationFactor=3"]})
    release.helm("upgrade", "--set", "replicationFactor=1,vtstorage.replicaCount=2")
    assert "--cluster.secretOptional=true" not in release.flags()


def test_enabling_the_autoscaler_keeps_the_replica_count(release):
    """Later upgrades also keep the pods that it has added."""
    deployment = ("Deployment", "traces-vt-cluster-vtinsert")
    release.helm("install", "--set", "vtinsert.replicaCount=5")
    for count in (5, 7, 0):
        release.api.objects[deployment]["spec"]["replicas"] = count
        notes = release.helm("upgrade", "--set", "vtinsert.horizontalPodAutoscaler.enabled=true")
        assert f"stores the current number of vtinsert pods ({count})" in notes
        assert release.api.get(*deployment)["spec"]["replicas"] == count


def test_upgrades_and_rollbacks_leave_the_count_to_the_autoscaler(release):
    deployment = ("Deployment", "traces-vt-cluster-vtinsert")
    autoscaler = ["--set", "vtinsert.horizontalPodAutoscaler.enabled=true"]
    release.helm("install", *autoscaler)
    for count, command in [(2, ["upgrade", *autoscaler]), (5, ["upgrade", *autoscaler]), (8, ["rollback"])]:
        release.api.objects[deployment]["spec"]["replicas"] = count
        release.helm(*command)
        assert release.api.get(*deployment)["spec"]["replicas"] == count


def test_an_existing_service_cannot_become_headless(release):
    """Kubernetes would reject that in the middle of the upgrade."""
    headless = ["--set", "vtinsert.service.clusterIP=None"]
    release.helm("install")
    release.api.objects["Service", "traces-vt-cluster-vtinsert"]["spec"]["clusterIP"] = "10.0.0.1"
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", *headless)
    assert "kubectl -n tracing delete service traces-vt-cluster-vtinsert" in done.stderr
    del release.api.objects["Service", "traces-vt-cluster-vtinsert"]
    for _ in range(2):
        release.helm("upgrade", *headless)


@pytest.mark.parametrize("chart, runs", [("vt-cluster", STORAGE), ("vt-single", "traces-vt-single-server")])
@pytest.mark.parametrize("value", ["nameOverride", "fullnameOverride"])
def test_renaming_a_running_statefulset_is_rejected(release, chart, runs, value):
    release.helm("install", chart=chart)
    done = release.try_helm("upgrade", "traces", HELM / chart, "--set", f"{value}=x")
    assert f"{runs} holds the data of this release" in done.stderr
    release.api.objects["StatefulSet", runs]["spec"]["replicas"] = 0
    release.helm("upgrade", "--set", f"{value}=x", chart=chart)


def test_renaming_is_allowed_if_the_name_was_too_long_for_pods(release):
    release.helm("install")
    release.api.objects["StatefulSet", STORAGE]["status"]["replicas"] = 0
    release.helm("upgrade", "--set", "fullnameOverride=x")


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_install_and_upgrade_need_no_extra_read_permissions(release, chart):
    release.api.hidden = {("list", "StatefulSet"), ("get", "Pod")}
    release.helm("install", chart=chart)
    # An upgrade reads pods to see whether they share a host.
    release.api.hidden.discard(("get", "Pod"))
    release.helm("upgrade", chart=chart)


def secret_data(*secrets):
    """Returns the data of a Secret with one secret per line."""
    return {"secret": base64.b64encode("\n".join(secrets).encode()).decode()}


@pytest.mark.parametrize(
    "before, own, fits",
    [
        (["old"], ["old"], True),
        (["old"], ["new"], False),
        # During a rotation, as in docs/security/tls.md.
        (["old", "new"], ["new", "old"], True),
        (["old"], ["new", "old"], False),
        # The Secret is created externally, after the upgrade.
        (["old"], [], True),
    ],
)
def test_an_incompatible_secret_is_rejected(release, before, own, fits):
    release.helm("install")
    release.api.objects["Secret", SECRET]["data"] = secret_data(*before)
    if own:
        release.api.put("Secret", "own", data=secret_data(*own))
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", *OWN)
    assert (done.returncode == 0) == fits, done.stderr
    assert fits or "cluster.secretName differs from the secret" in done.stderr


def test_dropping_the_secret_name_is_rejected(release):
    release.api.put("Secret", "own", data=secret_data("old"))
    release.helm("install", *OWN)
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", "--reset-values")
    assert "cluster.secretName differs from the secret" in done.stderr


TLS = ["--set", "tls.secretName=tls"]
PLAIN = ["--set", "tls.secretName="]


@pytest.mark.parametrize("before, after", [(PLAIN, TLS), (TLS, PLAIN)])
def test_switching_tls_requires_stopped_storage_nodes(release, before, after):
    """Nodes with and without TLS cannot reach each other. Once all are stopped, the upgrade succeeds."""
    release.helm("install", *before)
    release.helm("upgrade", *before)
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", *after)
    assert "TLS cannot be turned on or off while several storage nodes run" in done.stderr
    release.api.objects["StatefulSet", STORAGE]["spec"]["replicas"] = 0
    release.helm("upgrade", *after)
    assert release.api.get("StatefulSet", STORAGE)["spec"]["replicas"] == 3
    assert ("--tls=true" in release.flags()) == (after == TLS)


def test_changed_volume_settings_do_not_fail_an_upgrade(release):
    """The claim templates of a StatefulSet are immutable."""
    release.helm("install")
    notes = release.helm(
        "upgrade", "--set", "vtstorage.persistentVolume.size=50Gi,vtstorage.persistentVolume.storageClassName=ssd"
    )
    assert "vtstorage.persistentVolume.size: existing volumes have 10Gi" in notes
    assert "vtstorage.persistentVolume.storageClassName: existing volumes keep their class (the default class)" in notes
    notes = release.helm("upgrade", "--reset-values", "--set", "vtstorage.persistentVolume.enabled=false")
    assert "storageClassName" not in notes and "vtstorage.persistentVolume.enabled: pods keep" in notes


@pytest.mark.parametrize("chosen", [[], ["--set", "vtstorage.retentionMaxDiskUsagePercent=90"]])
def test_an_upgrade_keeps_only_a_disk_limit_that_the_user_chose(release, chosen):
    """Up to 0.7.0, the chart gave the pods a limit although its value was empty."""
    limit = "--retention.maxDiskUsagePercent=90"
    release.helm("install", *chosen)
    if not chosen:
        release.api.objects["StatefulSet", STORAGE]["spec"]["template"]["spec"]["containers"][0]["args"].append(limit)
    notes = release.helm("upgrade", "--reuse-values")
    assert (f"no longer have the disk limit {limit}" in notes) == (not chosen)
    if chosen:
        assert limit in release.flags()


def test_recreating_the_statefulset_keeps_the_pod_settings(release):
    """Some pods may be bound to one host, and do not have the secret yet."""
    install_without_secret_and_spreading(release)
    release.api.put("Pod", f"{STORAGE}-0", spec=release.api.objects.pop(("StatefulSet", STORAGE))["spec"]["template"]["spec"])
    release.helm("upgrade", "--set", "vtstorage.persistentVolume.size=50Gi")
    made = release.api.get("StatefulSet", STORAGE)["spec"]
    assert made["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] == "50Gi"
    assert "topologySpreadConstraints" not in made["template"]["spec"]
    assert "--cluster.secretOptional=true" in release.flags()


@pytest.mark.parametrize(
    "chart, idle",
    [
        (
            "vt-cluster",
            {
                "vtinsert.excludeStorageIDs": "{1}",
                "vtselect.fullnameOverride": "x",
                "vtstorage.horizontalPodAutoscaler.enabled": "true",
            },
        ),
        ("vt-single", {"server.mode": "deployment", "server.wanted": "1"}),
    ],
)
def test_the_notes_list_values_without_effect(release, chart, idle):
    """VictoriaTraces values that keep their defaults are not listed."""
    upstream = HERE / "values" / f"{chart.removeprefix('vt-')}-victoriatraces.yaml"
    given = [part for pair in idle.items() for part in ("--set", "=".join(pair))]
    notes = release.helm("install", "--values", upstream, *given, chart=chart)
    *named, image = notes.partition("These values have no effect here:\n")[2].split("\n  ")
    assert [name.strip() for name in named] == list(idle), notes
    assert image.startswith("image.repository victoriametrics/victoria-traces: vt/vt:")


def test_the_notes_list_a_possibly_misspelled_global_value(release):
    """It is not an error, because it may belong to a parent chart."""
    notes = release.helm("install", "--set", "global.imagePullSecret=x")
    assert "global.imagePullSecret: did you mean global.imagePullSecrets?" in notes


def test_values_of_earlier_upstream_versions_are_accepted(release):
    """They occur in complete copies of earlier VictoriaTraces values files."""
    earlier = ("ports.name=http", "service.targetPort=http", "verticalPodAutoscaling.enabled=false")
    notes = release.helm("install", "--set", ",".join(f"vtselect.{value}" for value in earlier))
    assert "no effect" not in notes
    assert "vtselect.verticalPodAutoscaling" in release.helm("upgrade", "--set", "vtselect.verticalPodAutoscaling.enabled=true")


def test_the_notes_list_an_ignored_second_listener(release):
    notes = release.helm("install", "--set", "vtinsert.http[0].name=web,vtinsert.http[1].name=admin,vtinsert.http[1].value=:9999")
    assert "vtinsert.http[1] (admin)" in notes and "http[0]" not in notes


@pytest.mark.parametrize("tls", [PLAIN, TLS])
def test_the_notes_mention_gateway_tls_only_with_tls(release, tls):
    notes = release.helm("install", "--set", "vtselect.route.enabled=true", *tls)
    assert ("traces-vt-cluster-vtselect over TLS" in notes) == (tls == TLS)


def test_the_notes_give_the_drain_timeout(release):
    assert "--timeout 24h" in release.helm("install")


@pytest.mark.parametrize("chart, addr", [("vt-cluster", "vtselect.tracing.svc:10471"), ("vt-single", "server.tracing.svc:10428")])
def test_the_notes_list_the_data_source_urls(release, chart, addr):
    notes = release.helm("install", chart=chart)
    for api in ("jaeger", "tempo", "prometheus"):
        assert f"http://traces-{chart}-{addr}/select/{api}\n" in notes


@pytest.mark.parametrize("operation, jobs", [("Apply", ["StatefulSet"]), ("Update", ["Job", "StatefulSet"])])
def test_no_node_is_drained_before_a_conflict_with_kubectl_scale(release, operation, jobs):
    """With server-side apply, the upgrade fails after its hooks. If it is forced, the surplus pods drain themselves."""
    release.helm("install", *FIVE)
    owned = {"f:spec": {"f:replicas": {}}}
    release.api.objects["StatefulSet", STORAGE]["metadata"]["managedFields"] = [
        {"manager": "helm", "operation": operation, "fieldsV1": owned},
        {"manager": "kubectl", "operation": "Update", "subresource": "scale", "fieldsV1": owned},
    ]
    release.helm("upgrade", "--reset-values")
    assert release.jobs() == jobs


@pytest.mark.parametrize("chart, component", [("vt-cluster", "vtstorage"), ("vt-single", "server")])
def test_the_notes_say_that_a_shorter_retention_needs_confirmation(release, chart, component):
    assert "NOT IN EFFECT" not in release.helm("install", chart=chart)
    for period, is_shorter in [("2w", False), ("14d", False), ("1", False), ("30d", True), ("1d12h", True)]:
        notes = release.helm("upgrade", "--set", f"{component}.retentionPeriod={period}", chart=chart)
        assert (f"upgrade with confirm.retentionPeriod={period}" in notes) == is_shorter, notes
    notes = release.helm("upgrade", "--set", f"{component}.retentionPeriod=1d,confirm.retentionPeriod=1d", chart=chart)
    assert "NOT IN EFFECT" not in notes
    assert "--settings.confirm=retention=1d" in release.flags(name=f"traces-{chart}-{component}")


@pytest.mark.parametrize(
    "chart, values, warns",
    [
        ("vt-single", "server.ingress.enabled=true,server.ingress.hosts[0].name=x,auth.anonymousQueries=true", True),
        ("vt-single", "server.ingress.enabled=true,server.ingress.hosts[0].name=x", False),
        ("vt-single", "server.ingress.enabled=true,server.ingress.hosts[0].name=x,auth.secretName=users", False),
        ("vt-cluster", "vtselect.ingress.enabled=true,vtselect.ingress.hosts[0].name=x", False),
        (
            "vt-cluster",
            "vtinsert.ingress.enabled=true,vtinsert.ingress.hosts[0].name=x,vtinsert.ingress.hosts[0].path[0]=/",
            True,
        ),
    ],
)
def test_the_notes_warn_of_an_open_ingress_for_all_paths(release, chart, values, warns):
    notes = release.helm("install", "--set", values, chart=chart)
    assert ("ingress exposes all paths" in notes) == warns


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_new_options_work_with_the_reused_values_of_an_earlier_chart(release, tmp_path, chart):
    """Helm then drops the defaults of the new chart."""
    release.helm("install", chart=chart_with_released_values(chart, tmp_path))
    options = "dashboards.enabled=true,confirm.retentionPeriod=7d" + (",zoneSpread.enabled=true" if chart == "vt-cluster" else "")
    release.helm("upgrade", "--reuse-values", "--set", options, chart=chart)
    reused = release.api.get("ConfigMap", f"traces-{chart}-dashboard")
    assert reused["metadata"]["labels"]["grafana_dashboard"] == "1"
    if chart == "vt-cluster":
        spread = release.api.get("StatefulSet", STORAGE)["spec"]["template"]["spec"]["topologySpreadConstraints"]
        assert (spread[-1]["topologyKey"], spread[-1]["whenUnsatisfiable"]) == ("topology.kubernetes.io/zone", "DoNotSchedule")


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_the_archive_keeps_its_tokens(release, chart):
    name = f"traces-{chart}-archive"
    assert "no effect" not in release.helm("install", "--set=archive.enabled=true", chart=chart)
    tokens = dict(release.api.get("Secret", name)["data"])
    release.helm("upgrade", "--set=archive.enabled=true", chart=chart)
    assert release.try_helm("uninstall", "traces").returncode == 0
    release.helm("install", "--set=archive.enabled=true", chart=chart)
    assert release.api.get("Secret", name)["data"] == tokens
