"""Helm installs, upgrades and rolls back releases at an API that keeps what it is told: what comes first, what stays as it was, and what is
said afterwards."""

import base64
import os
import shutil
import subprocess

import pytest
import yaml
from kubernetes_api import Api
from rendered import HELM, HERE

STORAGE = "traces-vt-cluster-vtstorage"
SECRET = "traces-vt-cluster-cluster"
FIVE = ["--set", "vtstorage.replicaCount=5"]
OWN = ["--set", "cluster.secretName=own"]


class Release:
    """The release `traces` in the namespace `tracing`."""

    def __init__(self, scratch):
        self.api = Api()
        # What each Kubernetes cluster has.
        self.api.put("ServiceAccount", "default")
        self.api.put("Namespace", "default")
        config = scratch / "kubeconfig"
        config.write_text(self.api.kubeconfig())
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(scratch), "KUBECONFIG": str(config)}

    def try_helm(self, *arguments):
        command = ["helm", "--namespace", "tracing", *map(str, arguments)]
        return subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=60)

    def helm(self, verb, *arguments, chart="vt-cluster"):
        """What it prints; afterwards all pods run as they should."""
        self.api.calls.clear()
        done = self.try_helm(verb, "traces", *([] if verb == "rollback" else [HELM / chart]), *arguments)
        assert done.returncode == 0, done.stderr
        self.api.roll_out()
        return done.stdout

    def flags(self, kind="StatefulSet", name=STORAGE):
        return self.api.get(kind, name)["spec"]["template"]["spec"]["containers"][0]["args"]

    def jobs(self):
        """Of the last command: the numbers of nodes that its Jobs left, before the StatefulSet was changed."""
        changes = [call for call in self.api.calls if call[1] in ("Job", "StatefulSet") and call[0] != "DELETE"]
        return [kind for _, kind, _ in changes]


@pytest.fixture
def release(tmp_path):
    made = Release(tmp_path)
    yield made
    made.api.close()


def container_of(spec):
    return spec["template"]["spec"]["containers"][0]


def released(chart, scratch, version="0.1.0"):
    """The chart of a release, as far as its default values go: its manifests and its values."""
    made = scratch / chart
    (made / "templates").mkdir(parents=True)
    shutil.copy(HERE / "released" / version / f"{chart}-values.yaml", made / "values.yaml")
    shutil.copy(HERE / "released" / version / f"{chart}.yaml", made / "manifests.yaml")
    (made / "templates" / "all.yaml").write_text('{{ .Files.Get "manifests.yaml" }}')
    (made / "Chart.yaml").write_text(yaml.safe_dump({"apiVersion": "v2", "name": chart, "version": version}))
    return made


def test_nodes_are_emptied_before_an_upgrade_and_before_a_rollback(release):
    for command in (["install"], ["upgrade", *FIVE]):
        release.helm(*command)
        assert release.jobs() == ["StatefulSet"], "there is nothing to empty"
    for command in (["upgrade", "--reset-values"], ["rollback", "2"], ["rollback", "1"]):
        release.helm(*command)
        assert release.jobs() == ["Job", "StatefulSet"], command


@pytest.mark.parametrize("more", [[], ["--reuse-values"]])
def test_the_last_release_is_upgraded(release, tmp_path, more):
    """Its nodes go on with their secret and their volumes. They run a hook that does not drain, so the Job has to, with the image that is there."""
    release.helm("install", chart=released("vt-cluster", tmp_path, "0.2.0"))
    before = release.api.get("StatefulSet", STORAGE)["spec"]
    secret = release.api.get("Secret", SECRET)["data"]
    release.helm("upgrade", *more, *FIVE)
    release.helm("rollback", "1")
    image = "registry.example/vt/vt:new"
    release.helm(
        "upgrade", *more, "--set", "vtstorage.replicaCount=2,global.image.registry=registry.example,common.image.tag=new"
    )
    assert release.jobs() == ["Job", "StatefulSet"]
    after = release.api.get("StatefulSet", STORAGE)["spec"]
    assert after["volumeClaimTemplates"] == before["volumeClaimTemplates"]
    assert container_of(after)["image"] == image
    job = release.api.job
    assert container_of(job["spec"])["image"] == container_of(before)["image"]
    assert "cluster-autoscaler.kubernetes.io/safe-to-evict" in after["template"]["metadata"]["annotations"]
    assert release.api.get("Secret", SECRET)["data"] == secret
    assert "--cluster.secretOptional=true" not in release.flags()


def test_an_upgrade_that_fails_is_rolled_back_with_nodes_emptied(release):
    """`--atomic`: Helm waits for pods that are never ready."""
    release.helm("install")
    release.api.calls.clear()
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", "--atomic", "--timeout", "2s", *FIVE)
    assert "rolling back" in done.stderr, done.stderr
    assert release.jobs() == ["StatefulSet", "Job", "StatefulSet"]
    assert release.api.get("StatefulSet", STORAGE)["spec"]["replicas"] == 3


def test_fewer_nodes_than_copies_remain_only_once_there_are_fewer_copies(release):
    """Else the drain would have nowhere to go, and the upgrade would wait for it until its time is over."""
    release.helm("install")
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", "--set", "replicationFactor=1,vtstorage.replicaCount=1")
    assert "lower replicationFactor first" in done.stderr
    release.helm("upgrade", "--set", "replicationFactor=1")
    release.helm("upgrade", "--set", "replicationFactor=1,vtstorage.replicaCount=1")


@pytest.mark.parametrize("more", [[], ["--reuse-values"]])
def test_a_release_of_the_first_version_is_upgraded(release, tmp_path, more):
    """Its volumes stay, no flag moves or drops spans, and nodes with and without a secret are let in while pods are replaced."""
    release.helm("install", chart=released("vt-cluster", tmp_path))
    claims = release.api.get("StatefulSet", STORAGE)["spec"]["volumeClaimTemplates"]
    told = release.helm("upgrade", *more)
    assert release.api.get("StatefulSet", STORAGE)["spec"]["volumeClaimTemplates"] == claims
    pod = release.api.get("StatefulSet", STORAGE)["spec"]["template"]["spec"]
    assert "topologySpreadConstraints" not in pod, "some pods may be bound to one host"
    assert not [flag for flag in release.flags() if flag.startswith("--cluster.zone")]
    assert "--retention.maxDiskUsagePercent=90" in release.flags(), "a node that has not lived with it asks first"
    assert {"--cluster.secretFile=/etc/vt/cluster/secret", "--cluster.secretOptional=true"} <= set(release.flags())
    assert "Run the same upgrade once more" in told
    secret = release.api.get("Secret", SECRET)["data"]

    told = release.helm("upgrade", *more)
    assert "--cluster.secretFile=/etc/vt/cluster/secret" in release.flags()
    assert "--cluster.secretOptional=true" not in release.flags(), "all pods know it now"
    assert "once more" not in told
    assert release.api.get("Secret", SECRET)["data"] == secret


def test_programs_of_the_first_version_get_no_flags_that_they_do_not_know(release, tmp_path):
    """Who names its image goes on with it."""
    release.helm("install", chart=released("vt-cluster", tmp_path))
    before = {flag.partition("=")[0] for flag in release.flags()}
    release.helm("upgrade", "--set", "common.image.tag=0.1.0")
    assert {flag.partition("=")[0] for flag in release.flags()} <= before


def test_a_single_node_of_the_first_version_is_upgraded(release, tmp_path):
    release.helm("install", chart=released("vt-single", tmp_path))
    release.helm("upgrade", "--reuse-values", chart="vt-single")
    assert "--retentionPeriod=7d" in release.flags(name="traces-vt-single-server")


def spread_by(release):
    (rule,) = release.api.get("StatefulSet", STORAGE)["spec"]["template"]["spec"]["topologySpreadConstraints"]
    return rule["whenUnsatisfiable"]


def run_on(release, *hosts):
    """Storage pods run on these; one without a host waits for it."""
    for number, host in enumerate(hosts):
        release.api.put("Pod", f"{STORAGE}-{number}", spec={"nodeName": host} if host else {})


@pytest.mark.parametrize("hosts", [("a", "b", "a"), ("a", "b", None)])
def test_a_pod_may_go_back_to_a_host_that_it_shares(release, hosts):
    """Its volume may be there alone, and Kubernetes would want it on a host that was added."""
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


def test_pods_that_are_spread_over_zones_are_kept_on_different_hosts_too(release):
    for command in ("install", "upgrade"):
        release.helm(command, *ZONES)
        assert rules_of(release) == [("zone", "ScheduleAnyway"), ("kubernetes.io/hostname", "DoNotSchedule")]


def test_a_release_that_began_with_zones_alone_goes_on_so(release, tmp_path):
    """Some pods may be bound to one host."""
    release.helm("install", chart=released("vt-cluster", tmp_path))
    for _ in range(2):
        release.helm("upgrade", *ZONES)
        assert rules_of(release) == [("zone", "ScheduleAnyway")]


def test_pods_that_share_no_host_are_kept_apart_as_the_release_grows(release):
    release.helm("install")
    run_on(release, "a", "b", "c")
    before = release.api.get("StatefulSet", STORAGE)["spec"]["template"]
    release.helm("upgrade", *FIVE)
    assert spread_by(release) == "DoNotSchedule"
    assert release.api.get("StatefulSet", STORAGE)["spec"]["template"] == before, "nor is any of them restarted"


def test_a_secret_is_made_at_the_first_installation_and_kept(release):
    told = release.helm("install")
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
    assert "can read, write and delete" not in told
    release.helm("upgrade", "--set", "vtselect.replicaCount=3")
    assert release.api.get("Secret", SECRET)["data"] == secret["data"]


def test_a_secret_is_also_made_where_the_namespace_is_new(release):
    """There is nothing in it that Helm could see."""
    del release.api.objects["ServiceAccount", "default"]
    release.helm("install")
    assert release.api.get("Secret", SECRET)


def test_nodes_of_several_releases_are_not_parted_by_a_secret(release):
    release.helm("install", "--set", "vtselect.enabled=false")
    assert not release.api.get("Secret", SECRET)
    assert "--cluster.secretFile=/etc/vt/cluster/secret" not in release.flags()


def test_a_secret_of_ones_own_is_introduced_without_an_outage(release, tmp_path):
    release.helm("install", chart=released("vt-cluster", tmp_path))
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


def test_only_the_flags_of_nodes_say_how_they_run(release):
    """Not what stands elsewhere in the object: who has applied it by kubectl before has its earlier form in an annotation."""
    release.helm("install", "--set", "replicationFactor=1")
    running = release.api.objects["StatefulSet", STORAGE]
    running["metadata"]["annotations"] = {"a": '["--replicationFactor=3","--cluster.secretOptional=true","--tls"]'}
    running["spec"]["template"]["spec"]["containers"].append({"name": "proxy", "args": ["--tls", "--replicationFactor=3"]})
    release.helm("upgrade", "--set", "replicationFactor=1,vtstorage.replicaCount=2")
    assert "--cluster.secretOptional=true" not in release.flags()


def test_an_autoscaler_begins_with_the_pods_that_there_are(release):
    """And an upgrade leaves those that it has added since."""
    deployment = ("Deployment", "traces-vt-cluster-vtinsert")
    release.helm("install", "--set", "vtinsert.replicaCount=5")
    for count in (5, 7):
        release.api.objects[deployment]["spec"]["replicas"] = count
        release.helm("upgrade", "--set", "vtinsert.horizontalPodAutoscaler.enabled=true")
        assert release.api.get(*deployment)["spec"]["replicas"] == count


def test_a_service_that_is_there_is_not_made_headless(release):
    """Kubernetes refuses it in the middle of the upgrade."""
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
def test_no_other_name_leaves_spans_behind(release, chart, runs, value):
    release.helm("install", chart=chart)
    done = release.try_helm("upgrade", "traces", HELM / chart, "--set", f"{value}=x")
    assert f"{runs} holds the data of this release" in done.stderr
    release.api.objects["StatefulSet", runs]["spec"]["replicas"] = 0
    release.helm("upgrade", "--set", f"{value}=x", chart=chart)


def test_another_name_helps_where_one_was_too_long_for_pods(release):
    release.helm("install")
    release.api.objects["StatefulSet", STORAGE]["status"]["replicas"] = 0
    release.helm("upgrade", "--set", "fullnameOverride=x")


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_nobody_has_to_list_statefulsets_or_to_see_pods_that_cannot_be_there(release, chart):
    release.api.hidden = {("list", "StatefulSet"), ("get", "Pod")}
    release.helm("install", chart=chart)
    # Only pods tell whether they share a host.
    release.api.hidden.discard(("get", "Pod"))
    release.helm("upgrade", chart=chart)


def held(*secrets):
    """What a Secret holds, one a line."""
    return {"secret": base64.b64encode("\n".join(secrets).encode()).decode()}


@pytest.mark.parametrize(
    "before, own, fits",
    [
        (["old"], ["old"], True),
        (["old"], ["new"], False),
        # While it is replaced, as docs/security/tls.md says
        (["old", "new"], ["new", "old"], True),
        (["old"], ["new", "old"], False),
        # It comes from elsewhere, after the upgrade.
        (["old"], [], True),
    ],
)
def test_nodes_never_run_side_by_side_that_refuse_each_others_secret(release, before, own, fits):
    release.helm("install")
    release.api.objects["Secret", SECRET]["data"] = held(*before)
    if own:
        release.api.put("Secret", "own", data=held(*own))
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", *OWN)
    assert (done.returncode == 0) == fits, done.stderr
    assert fits or "cluster.secretName differs from the secret" in done.stderr


def test_an_upgrade_that_forgets_the_secrets_name_makes_no_other_one(release):
    release.api.put("Secret", "own", data=held("old"))
    release.helm("install", *OWN)
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", "--reset-values")
    assert "cluster.secretName differs from the secret" in done.stderr


TLS = ["--set", "tls.secretName=tls"]
PLAIN = ["--set", "tls.secretName="]


@pytest.mark.parametrize("before, after", [(PLAIN, TLS), (TLS, PLAIN)])
def test_nodes_with_and_without_tls_never_run_side_by_side(release, before, after):
    """They would not reach each other. Once all are stopped, the upgrade starts them as it says."""
    release.helm("install", *before)
    release.helm("upgrade", *before)
    done = release.try_helm("upgrade", "traces", HELM / "vt-cluster", *after)
    assert "TLS cannot be turned on or off while several storage nodes run" in done.stderr
    release.api.objects["StatefulSet", STORAGE]["spec"]["replicas"] = 0
    release.helm("upgrade", *after)
    assert release.api.get("StatefulSet", STORAGE)["spec"]["replicas"] == 3
    assert ("--tls=true" in release.flags()) == (after == TLS)


def test_a_release_of_the_first_version_goes_on_with_tls(release):
    release.helm("install", *TLS)
    flags = release.api.objects["StatefulSet", STORAGE]["spec"]["template"]["spec"]["containers"][0]["args"]
    flags[flags.index("--tls=true")] = "--tls"
    release.helm("upgrade", *TLS)


def test_another_size_of_volumes_does_not_end_an_upgrade(release):
    """Kubernetes does not let claims of a StatefulSet be changed."""
    release.helm("install")
    told = release.helm(
        "upgrade", "--set", "vtstorage.persistentVolume.size=50Gi,vtstorage.persistentVolume.storageClassName=ssd"
    )
    assert "vtstorage.persistentVolume.size: existing volumes have 10Gi" in told
    assert "vtstorage.persistentVolume.storageClassName: existing volumes keep their class (the default class)" in told
    told = release.helm("upgrade", "--reset-values", "--set", "vtstorage.persistentVolume.enabled=false")
    assert "storageClassName" not in told and "vtstorage.persistentVolume.enabled: pods keep" in told


def test_pods_go_on_as_they_were_when_the_statefulset_is_made_anew_for_larger_volumes(release, tmp_path):
    """Some may be bound to one host, and do not know the secret yet."""
    release.helm("install", chart=released("vt-cluster", tmp_path))
    release.api.put("Pod", f"{STORAGE}-0", spec=release.api.objects.pop(("StatefulSet", STORAGE))["spec"]["template"]["spec"])
    release.helm("upgrade", "--set", "vtstorage.persistentVolume.size=50Gi")
    made = release.api.get("StatefulSet", STORAGE)["spec"]
    assert made["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] == "50Gi"
    assert "topologySpreadConstraints" not in made["template"]["spec"]
    assert "--cluster.secretOptional=true" in release.flags()
    assert "--retention.maxDiskUsagePercent=90" in release.flags()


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
def test_values_without_effect_are_named(release, chart, idle):
    """Those of VictoriaTraces' charts that were left as they are there are not."""
    brought = HERE / "values" / f"{chart.removeprefix('vt-')}-brought.yaml"
    given = [part for pair in idle.items() for part in ("--set", "=".join(pair))]
    told = release.helm("install", "--values", brought, *given, chart=chart)
    *named, image = told.partition("These values have no effect here:\n")[2].split("\n  ")
    assert [name.strip() for name in named] == list(idle), told
    assert image.startswith("image.repository victoriametrics/victoria-traces: vt/vt:")


def test_a_global_value_that_may_be_misspelt_is_named(release):
    """It is no error: it may be of a chart that this one is part of."""
    told = release.helm("install", "--set", "global.imagePullSecret=x")
    assert "global.imagePullSecret: did you mean global.imagePullSecrets?" in told


def test_what_stood_in_earlier_values_files_is_taken(release):
    """Of VictoriaTraces' charts, as whoever keeps a complete file has it."""
    earlier = ("ports.name=http", "service.targetPort=http", "verticalPodAutoscaling.enabled=false")
    told = release.helm("install", "--set", ",".join(f"vtselect.{value}" for value in earlier))
    assert "no effect" not in told
    assert "vtselect.verticalPodAutoscaling" in release.helm("upgrade", "--set", "vtselect.verticalPodAutoscaling.enabled=true")


def test_a_second_listener_is_not_dropped_without_a_word(release):
    told = release.helm("install", "--set", "vtinsert.http[0].name=web,vtinsert.http[1].name=admin,vtinsert.http[1].value=:9999")
    assert "vtinsert.http[1] (admin)" in told and "http[0]" not in told


@pytest.mark.parametrize("tls", [PLAIN, TLS])
def test_a_gateway_is_to_speak_tls_where_nodes_do(release, tls):
    told = release.helm("install", "--set", "vtselect.route.enabled=true", *tls)
    assert ("traces-vt-cluster-vtselect over TLS" in told) == (tls == TLS)


def test_the_time_that_fewer_nodes_take_is_said(release):
    assert "--timeout 24h" in release.helm("install")


def test_the_select_node_flag_is_added_only_with_a_new_image(release):
    """The running image may predate the flag, whatever its tag."""
    release.helm("install", "--set", "common.image.tag=old", "--set-json", "vtstorage.extraArgs.selectNode=[]")
    for tag, has_flag in [("old", False), ("new", True), ("new", True)]:
        release.helm("upgrade", "--set", f"common.image.tag={tag}")
        assert any(flag.startswith("--selectNode=") for flag in release.flags()) == has_flag, tag


@pytest.mark.parametrize(
    "chart, addr", [("vt-cluster", "vtselect.tracing.svc:10471"), ("vt-single", "server.tracing.svc:10428")]
)
def test_the_notes_list_the_data_source_urls(release, chart, addr):
    notes = release.helm("install", chart=chart)
    for api in ("jaeger", "tempo", "prometheus"):
        assert f"http://traces-{chart}-{addr}/select/{api}\n" in notes
