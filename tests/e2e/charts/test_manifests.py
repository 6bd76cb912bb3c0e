"""The charts render valid Kubernetes objects for all tested values, and match the golden files."""

import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

import kubernetes_validate
import pytest
import yaml
from rendered import BINARIES, HELM, HERE, OWN_SECRETS, RELEASE, Loader, find, helm, secret_job, template, text

CASES = [
    ("vt-cluster", None),
    ("vt-cluster", "cluster-minimal.yaml"),
    ("vt-cluster", "cluster-everything.yaml"),
    ("vt-cluster", "cluster-victoriatraces.yaml"),
    ("vt-cluster", "cluster-tls.yaml"),
    ("vt-cluster", "options.yaml"),
    ("vt-cluster", "federation.yaml"),
    ("vt-single", None),
    ("vt-single", "single-everything.yaml"),
    ("vt-single", "single-victoriatraces.yaml"),
    ("vt-single", "single-tls.yaml"),
    ("vt-single", "options.yaml"),
    ("vt-single", "federation.yaml"),
]
# Custom resources, which have no schema here.
CUSTOM_RESOURCES = {"VMServiceScrape", "ServiceMonitor", "HTTPRoute", "Certificate", "Issuer", "PrometheusRule"}


@pytest.mark.parametrize("chart", ["vt-cluster", "vt-single"])
def test_charts_pass_helm_lint(chart):
    """Warnings fail the test too, except Helm's notice about the link from vt-single to the library chart."""
    done = subprocess.run(["helm", "lint", "--strict", HELM / chart], capture_output=True, text=True)
    warnings = re.sub(r".*found symbolic link .*/vt-single/charts/vt-common .*\n", "", done.stderr)
    assert done.returncode == 0 and not warnings, done.stdout + done.stderr


@pytest.mark.skipif(not shutil.which("helm4"), reason="needs Helm 4 as helm4")
@pytest.mark.parametrize("chart, values", CASES)
def test_helm_4_renders_the_same_objects(chart, values):
    """The other tests run Helm 3."""
    files = ["--values", HERE / "values" / values] if values else []
    # Each release of Helm assumes another version by default.
    version = "--kube-version=1.34.0"
    command = ["helm4", "template", RELEASE, HELM / chart, "--namespace", "tracing", *files, version]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert [o for o in yaml.load_all(done.stdout, Loader) if o] == template(chart, values, version)


@functools.cache
def validate_once(object_json):
    """Validation is slow, and most cases share most objects."""
    kubernetes_validate.validate(json.loads(object_json), "1.31", strict=True)


@pytest.mark.parametrize("chart, values", CASES)
def test_objects_are_valid(chart, values):
    objects = template(chart, values)
    names = [(o["kind"], o["metadata"]["name"]) for o in objects]
    assert len(set(names)) == len(names)
    assert {"Service", "StatefulSet"} <= {kind for kind, _ in names}
    for o in objects:
        if o["kind"] not in CUSTOM_RESOURCES:
            validate_once(json.dumps(o, sort_keys=True))


@pytest.mark.parametrize(
    "name, chart, values, more",
    [
        ("cluster-default", "vt-cluster", None, []),
        ("cluster-everything", "vt-cluster", "cluster-everything.yaml", []),
        ("cluster-tls", "vt-cluster", "cluster-tls.yaml", []),
        ("single-default", "vt-single", None, []),
    ],
)
def test_rendered_charts_match_the_golden_files(name, chart, values, more):
    """UPDATE_GOLDEN=1 regenerates them. Review the diff afterwards."""
    golden = HERE / "golden" / f"{name}.yaml"
    rendered = text(chart, values, *more)
    if os.environ.get("UPDATE_GOLDEN"):
        golden.write_text(rendered)
    assert rendered == golden.read_text()


@pytest.mark.parametrize("chart, values", CASES)
def test_pods_run_with_least_privilege(chart, values):
    for o in template(chart, values):
        if o["kind"] not in ("Deployment", "StatefulSet"):
            continue
        pod = o["spec"]["template"]["spec"]
        assert pod["securityContext"]["runAsNonRoot"] is True
        # The default values of the VictoriaTraces charts enable it.
        assert pod["automountServiceAccountToken"] is (values or "").endswith("victoriatraces.yaml")
        # Service variables would be parsed as flags.
        assert pod["enableServiceLinks"] is False
        for container in pod["containers"]:
            expected = {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }
            assert expected.items() <= container["securityContext"].items()


@pytest.mark.parametrize(
    "chart, kind, component", [("vt-cluster", "Deployment", "vtselect"), ("vt-single", "StatefulSet", "server")]
)
def test_the_working_directory_is_writable(chart, kind, component):
    """The default --remoteWrite.queuePath is relative, and the root file system is read-only."""
    url = f"{component}.extraArgs.remoteWrite\\.url=http://prometheus"
    container = find(template(chart, None, "--set", url), kind, component)["spec"]["template"]["spec"]["containers"][0]
    assert container["workingDir"] in {mount["mountPath"] for mount in container["volumeMounts"] if not mount.get("readOnly")}


@pytest.mark.parametrize(
    "chart, kind, component", [("vt-cluster", "Deployment", "vtselect"), ("vt-single", "StatefulSet", "server")]
)
def test_the_notifier_runs_where_queries_do(chart, kind, component):
    urls = "http://am-0:9093,http://am-1:9093"
    objects = template(chart, None, "--set", f"notifier.urls={{{urls}}}", "--set", "notifier.externalUrl=https://traces.example")
    container = find(objects, kind, component)["spec"]["template"]["spec"]["containers"][0]
    assert {f"--notifier.url={urls}", "--notifier.externalUrl=https://traces.example"} <= set(container["args"])
    assert sum("notifier.url" in flags for _, flags in command_lines(objects)) == 1


def command_lines(objects):
    """Yields the binary of each workload with the names of its flags."""
    for o in objects:
        if o["kind"] in ("Deployment", "StatefulSet"):
            container = o["spec"]["template"]["spec"]["containers"][0]
            flags = {flag.split("=")[0].lstrip("-") for flag in container["args"]}
            yield pathlib.Path(container["command"][-1]).name, flags


@pytest.mark.parametrize("chart, values", CASES)
@pytest.mark.binaries
def test_binaries_support_all_rendered_flags(chart, values):
    for program, flags in command_lines(template(chart, values)):
        help_text = subprocess.run([BINARIES / program, "--help"], capture_output=True, text=True, check=True).stdout
        assert flags <= set(re.findall(r"--([\w.]+)", help_text)), program


def test_tls_applies_to_listeners_probes_and_scrapes():
    for o in template("vt-cluster", "cluster-tls.yaml"):
        if o["kind"] in ("Deployment", "StatefulSet"):
            container = o["spec"]["template"]["spec"]["containers"][0]
            secured = {"--tls=true", "--cluster.secretFile=/etc/vt/cluster/secret", "--auth.config=/etc/vt/auth/auth.toml"}
            assert secured <= set(container["args"])
            assert container["readinessProbe"]["httpGet"]["scheme"] == "HTTPS"
            mounted = {mount["mountPath"] for mount in container["volumeMounts"]}
            assert {"/etc/vt/tls", "/etc/vt/cluster", "/etc/vt/auth"} <= mounted
        if o["kind"] in CUSTOM_RESOURCES:
            assert o["spec"]["endpoints"][0]["scheme"] == "https"


def drain_job(*more, values=None):
    return find(template("vt-cluster", values, *more), "Job", "-drain")


@pytest.mark.parametrize("more", [[], ["--is-upgrade"], ["--set", "vtstorage.previousReplicaCount=5"]])
def test_the_drain_job_is_rendered_even_without_is_upgrade(more):
    """As with `helm template`, Argo CD and a rollback."""
    job = drain_job(*more)
    annotations = job["metadata"]["annotations"]
    assert annotations["helm.sh/hook"] == "pre-upgrade,pre-rollback"
    assert annotations["argocd.argoproj.io/hook"] == "PreSync"
    assert "BeforeHookCreation" in annotations["argocd.argoproj.io/hook-delete-policy"]
    container = job["spec"]["template"]["spec"]["containers"][0]
    subprocess.run(["bash", "-n", "-c", container["args"][0]], check=True)
    assert container["args"][4] == "3"


def test_the_drain_job_needs_no_other_object_of_the_release():
    """On the first Argo CD sync, the hook runs before the service account and the secrets exist."""
    pod = drain_job(values="cluster-tls.yaml")["spec"]["template"]["spec"]
    assert "serviceAccountName" not in pod
    assert all(volume["secret"]["optional"] for volume in pod["volumes"])


@pytest.mark.binaries
def test_hooks_use_tls_and_credentials():
    """The Job and the preStop hook use valid vtctl flags with mounted files. The Job does not get the cluster secret."""
    help_text = subprocess.run([BINARIES / "vtctl", "--help"], capture_output=True, text=True, check=True).stdout
    hook = drain_job(values="cluster-tls.yaml")["spec"]["template"]["spec"]["containers"][0]
    storage = find(template("vt-cluster", "cluster-tls.yaml"), "StatefulSet", "vtstorage")
    storage = storage["spec"]["template"]["spec"]["containers"][0]
    assert {mount["name"] for mount in hook["volumeMounts"]} == {"tls", "operator"}
    for container, command in ((hook, hook["args"]), (storage, storage["lifecycle"]["preStop"]["exec"]["command"])):
        flags = dict(argument[2:].split("=") for argument in command if argument.startswith("--"))
        assert {"tlsCAFile", "bearerTokenFile"} <= set(flags)
        for flag, file in flags.items():
            assert f"--{flag} " in help_text, flag
            assert str(pathlib.Path(file).parent) in {mount["mountPath"] for mount in container["volumeMounts"]}, file


def test_hooks_use_tls_configured_in_extra_args(tmp_path):
    """The files do not come from a Secret. Without these flags, a terminating pod would wait in vain."""
    given = {"tls": True, "tlsCertFile": "/x/crt", "tlsKeyFile": "/x/key", "internal.tls": True, "internal.tlsCAFile": "/x/ca"}
    storage = {
        "extraArgs": given,
        "extraVolumes": [{"name": "x", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "x", "mountPath": "/x"}],
    }
    values = tmp_path / "values.yaml"
    values.write_text(yaml.safe_dump({"vtstorage": storage}))
    expected = ["--tls", "--tlsCAFile=/x/ca", "--tlsCertFile=/x/crt", "--tlsKeyFile=/x/key"]
    job = drain_job("--values", values)["spec"]["template"]["spec"]
    assert job["containers"][0]["args"][-4:] == expected
    assert (
        storage["extraVolumeMounts"][0] in job["containers"][0]["volumeMounts"] and storage["extraVolumes"][0] in job["volumes"]
    )
    pod = find(template("vt-cluster", None, "--values", values), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]
    assert pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][-4:] == expected


def test_auth_without_an_admin_token_secret_is_rejected():
    with pytest.raises(AssertionError, match="auth.operatorSecretName"):
        helm("template", "x", HELM / "vt-cluster", "--set", "auth.secretName=users")


def test_changed_settings_reach_the_flags_of_storage_nodes():
    pod = find(
        template("vt-cluster", None, "--set", "replicationFactor=3", "--set", "vtstorage.retentionPeriod=30d"),
        "StatefulSet",
        "vtstorage",
    )
    flags = pod["spec"]["template"]["spec"]["containers"][0]["args"]
    assert {"--replicationFactor=3", "--retentionPeriod=30d"} <= set(flags)


def test_rendering_is_deterministic():
    """`helm template` and Argo CD cannot look up the secret, and a new one each time would split the cluster. So a Job creates it."""
    assert text.__wrapped__("vt-cluster") == text("vt-cluster")
    objects = template("vt-cluster", None, "--no-hooks")
    assert "Secret" not in {o["kind"] for o in objects}
    for component in ("cluster", "query"):
        assert secret_job(objects, component)["metadata"]["annotations"]["argocd.argoproj.io/hook"] == "PreSync"
    # The workloads are created later, or wait for the Secret.
    for o in objects:
        if o["kind"] in ("Deployment", "StatefulSet"):
            assert "--cluster.secretFile=/etc/vt/cluster/secret" in o["spec"]["template"]["spec"]["containers"][0]["args"]


@pytest.mark.parametrize(
    "given",
    [
        OWN_SECRETS,
        "rbac.create=false,tls.secretName=tls,auth.anonymousQueries=true",
        "vtselect.enabled=false,tls.secretName=tls",
    ],
)
def test_no_secret_job_if_it_is_unneeded_or_not_permitted(given):
    objects = template("vt-cluster", None, "--no-hooks", "--set", given)
    assert "Job" not in {o["kind"] for o in objects}
    assert "cluster_secretOptional" not in str(objects)


def test_values_of_the_wrong_type_are_rejected():
    for wrong in (
        "vtinsert.replicaCount=many",
        "replicationFactor=0",
        "vtselect.enabled=perhaps",
        "vtstorage.image.pullPolicy=Often",
    ):
        with pytest.raises(AssertionError, match="values don't meet the specifications of the schema"):
            helm("template", "x", HELM / "vt-cluster", "--set", wrong)


def test_generated_chart_files_are_up_to_date():
    subprocess.run([sys.executable, HELM / "generate.py", "--check"], check=True)


@pytest.mark.parametrize(
    "more", [[], ["--set", "vtstorage.terminationGracePeriodSeconds=5"], ["--set", f"rbac.create=false,{OWN_SECRETS}"]]
)
def test_the_grace_period_covers_the_pre_stop_hook(more):
    """Regardless of the values, because Kubernetes kills the pod when it expires."""
    pod = find(template("vt-cluster", None, *more), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]
    pre_stop = pod["containers"][0]["lifecycle"]["preStop"]
    if "httpGet" in pre_stop:
        waits = int(re.fullmatch(r"/cluster/in_sync\?wait=(\d+)s", pre_stop["httpGet"]["path"])[1])
    else:
        waits = int(pre_stop["exec"]["command"][-1])
    assert waits + 30 < pod["terminationGracePeriodSeconds"]


def requested(pod, resource):
    """Returns a pod's resource request in millicores or MiB."""
    found = 0
    for container in pod["containers"]:
        amount = str(container["resources"]["requests"][resource])
        found += int(amount.removesuffix("m").removesuffix("Mi")) if amount.endswith(("m", "Mi")) else int(amount) * 1000
    return found


def test_a_cluster_fits_onto_one_host_with_two_cpus():
    """Includes one surge pod per Deployment during an upgrade. In kind, Kubernetes itself requests 0.95 CPUs."""
    cpu = memory = 0
    for o in template("vt-cluster"):
        if o["kind"] in ("Deployment", "StatefulSet"):
            pods = o["spec"]["replicas"] + (o["kind"] == "Deployment")
            cpu += pods * requested(o["spec"]["template"]["spec"], "cpu")
            memory += pods * requested(o["spec"]["template"]["spec"], "memory")
        if o["kind"] == "Job":
            assert requested(o["spec"]["template"]["spec"], "cpu") == requested(o["spec"]["template"]["spec"], "memory") == 0
    assert cpu <= 1000 and memory <= 2500


@pytest.mark.parametrize(
    "more, target",
    [
        ([], {"type": "AverageValue", "averageValue": "175m"}),
        (["--set", "vtinsert.resources.requests.cpu=2"], {"type": "Utilization", "averageUtilization": 70}),
    ],
)
def test_the_autoscaler_uses_an_absolute_target_with_the_default_request(more, target):
    scaler = find(
        template("vt-cluster", None, "--set", "vtinsert.horizontalPodAutoscaler.enabled=true", *more),
        "HorizontalPodAutoscaler",
        "vtinsert",
    )
    assert scaler["spec"]["metrics"] == [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]


@pytest.mark.parametrize("replicas, expected", [(2, "2"), (4, "3"), (6, "4"), (9, "5")])
def test_scaling_restarts_no_storage_pod(replicas, expected):
    objects = template("vt-cluster", None, "--set", f"vtstorage.replicaCount={replicas}")
    pod = find(objects, "StatefulSet", "vtstorage")["spec"]["template"]
    assert pod == find(template("vt-cluster"), "StatefulSet", "vtstorage")["spec"]["template"]
    container = pod["spec"]["containers"][0]
    assert "--cluster.bootstrapExpect=$(BOOTSTRAP_EXPECT)" in container["args"]
    (source,) = [entry["valueFrom"]["configMapKeyRef"] for entry in container["env"] if entry["name"] == "BOOTSTRAP_EXPECT"]
    assert find(objects, "ConfigMap", source["name"])["data"][source["key"]] == expected


def test_storage_pods_may_read_only_their_statefulset_and_namespace():
    objects = template("vt-cluster")
    assert find(objects, "Role", "vtstorage")["rules"] == [
        {
            "apiGroups": ["apps"],
            "resources": ["statefulsets"],
            "resourceNames": ["traces-vt-cluster-vtstorage"],
            "verbs": ["get"],
        },
        {"apiGroups": [""], "resources": ["namespaces"], "resourceNames": ["tracing"], "verbs": ["get"]},
    ]
    command = find(objects, "StatefulSet", "vtstorage")["spec"]["template"]["spec"]["containers"][0]["lifecycle"]["preStop"][
        "exec"
    ]["command"]
    assert "/apis/apps/v1/namespaces/tracing/statefulsets/traces-vt-cluster-vtstorage" in command
    without = template("vt-cluster", None, "--set", f"rbac.create=false,{OWN_SECRETS}")
    assert not {"Role", "RoleBinding"} & {o["kind"] for o in without}
    assert "kubernetes" not in str(find(without, "StatefulSet", "vtstorage")["spec"]["template"]["spec"].get("volumes"))


def test_pods_are_spread_across_hosts():
    """A single host, as in kind, still runs all pods."""
    (spread,) = find(template("vt-cluster"), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]["topologySpreadConstraints"]
    assert (spread["maxSkew"], spread["whenUnsatisfiable"], spread["topologyKey"]) == (
        1,
        "DoNotSchedule",
        "kubernetes.io/hostname",
    )
    for name in ("vtinsert", "vtselect"):
        affinity = find(template("vt-cluster"), "Deployment", name)["spec"]["template"]["spec"]["affinity"]
        assert "preferredDuringSchedulingIgnoredDuringExecution" in affinity["podAntiAffinity"]


def test_more_replicas_than_nodes_are_rejected():
    with pytest.raises(AssertionError, match="is less than replicationFactor"):
        helm("template", "x", HELM / "vt-cluster", "--set", "vtstorage.replicaCount=1")


def test_the_cluster_autoscaler_does_not_evict_storage_pods_by_default():
    """It kills pods after ten minutes, so eviction is opt-in."""
    key = "cluster-autoscaler.kubernetes.io/safe-to-evict"
    own = ["--set-json", f'vtstorage.podAnnotations={{"{key}":"true"}}']
    for more, expected in (([], "false"), (own, "true")):
        pod = find(template("vt-cluster", None, *more), "StatefulSet", "vtstorage")["spec"]["template"]
        assert pod["metadata"]["annotations"][key] == expected


def test_storage_nodes_find_each_other_before_they_are_ready():
    objects = template("vt-cluster")
    assert find(objects, "Service", "vtstorage")["spec"]["publishNotReadyAddresses"] is True
    assert find(objects, "StatefulSet", "vtstorage")["spec"]["podManagementPolicy"] == "Parallel"


@pytest.mark.parametrize("chart, component", [("vt-single", "server"), ("vt-cluster", "vtinsert")])
def test_masking_rules_reach_only_ingesting_components(chart, component, tmp_path):
    rules = tmp_path / "mask.toml"
    rules.write_bytes("\ufeffbuiltin = \"all\"\r\n[[rule]]\r\nname = 'a'\r\npattern = '{{\\d+}}'\r\n".encode())
    objects = template(chart, None, f"--set-file=mask.rules={rules}", "--set=mask.hashKeySecretName=our-key")
    config_map = find(objects, "ConfigMap", "mask")
    kubernetes_validate.validate(config_map, "1.31", strict=True)
    assert config_map["data"]["mask.toml"].encode() == rules.read_bytes()
    masking = [o for o in objects if "--mask." in str(o)]
    assert [o["metadata"]["name"].rsplit("-", 1)[1] for o in masking] == [component]
    pod = masking[0]["spec"]["template"]["spec"]
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    mounted = {mount["mountPath"]: volumes.get(mount["name"]) for mount in pod["containers"][0]["volumeMounts"]}
    flags = dict(arg.split("=", 1) for arg in pod["containers"][0]["args"])
    assert mounted[flags["--mask.config"].removesuffix("/mask.toml")]["configMap"]["name"] == config_map["metadata"]["name"]
    assert mounted[flags["--mask.hashKeyFile"].removesuffix("/key")]["secret"]["secretName"] == "our-key"


@pytest.mark.parametrize("chart, component", [("vt-single", "server"), ("vt-cluster", "vtstorage")])
def test_bucket_settings_reach_only_storage_components(chart, component):
    objects = template(chart, None, "--set=bucket.url=s3://ours/vt,bucket.after=3d,bucket.secretName=our-keys")
    storing = [o for o in objects if "--bucket." in str(o) or "our-keys" in str(o)]
    assert [o["metadata"]["name"].rsplit("-", 1)[1] for o in storing] == [component]
    pod = storing[0]["spec"]["template"]["spec"]
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    mounted = {mount["mountPath"]: volumes.get(mount["name"]) for mount in pod["containers"][0]["volumeMounts"]}
    flags = dict(arg.split("=", 1) for arg in pod["containers"][0]["args"])
    assert (flags["--bucket.url"], flags["--bucket.after"]) == ("s3://ours/vt", "3d")
    assert mounted[flags["--bucket.secretsDir"]]["secret"]["secretName"] == "our-keys"
    done = subprocess.run(["helm", "template", HELM / chart, "--set=bucket.after=3d"], capture_output=True, text=True)
    assert done.returncode != 0 and "without bucket.url" in done.stderr, done.stderr


@pytest.mark.parametrize("chart, component", [("vt-single", "server"), ("vt-cluster", "vtstorage")])
def test_without_a_secret_the_bucket_uses_workload_identity(chart, component):
    role = "arn:aws:iam::111122223333:role/vt"
    values = (
        f"bucket.url=s3://ours/vt,usage.bucketGigabytePrice=0.02,serviceAccount.annotations.eks\\.amazonaws\\.com/role-arn={role}"
    )
    objects = template(chart, None, f"--set={values}", f"--set-string={component}.podLabels.azure\\.workload\\.identity/use=true")
    [pod] = [o["spec"]["template"] for o in objects if "--bucket." in str(o)]
    accounts = {o["metadata"]["name"]: o["metadata"] for o in objects if o["kind"] == "ServiceAccount"}
    assert accounts[pod["spec"]["serviceAccountName"]]["annotations"]["eks.amazonaws.com/role-arn"] == role
    assert pod["metadata"]["labels"]["azure.workload.identity/use"] == "true"
    assert "--bucket.secretsDir" not in str(pod), "that flag disables workload identity"
    assert "--usage.bucketGigabytePrice=0.02" in str(objects)


@pytest.mark.parametrize("value", ["mask.hashKeySecretName=our-key", "mask.config=x", "mask.rule=x"])
def test_ineffective_masking_values_are_rejected(value):
    done = subprocess.run(["helm", "template", HELM / "vt-single", f"--set={value}"], capture_output=True, text=True)
    assert done.returncode != 0 and "mask." in done.stderr, done.stderr


SELECT_HOST = "traces-vt-cluster-vtselect.tracing.svc.cluster.local"


@pytest.mark.parametrize(
    "values, addrs",
    [
        ("tls.secretName=tls", [f"{SELECT_HOST}:10471"]),
        ("vtselect.service.servicePort=80", [f"{SELECT_HOST}:80"]),
        ("vtselect.service.servicePort=80,vtselect.service.clusterIP=None", [f"{SELECT_HOST}:10471"]),
        ("vtstorage.extraArgs.selectNode=other:10471", ["other:10471"]),
        ("vtselect.enabled=false,cluster.secretName=own", []),
        ("vtselect.extraArgs.http\\.pathPrefix=/vt", []),
    ],
)
def test_storage_nodes_list_the_select_service_for_vtctl(values, addrs):
    pod = find(template("vt-cluster", None, "--set", values), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]
    flags = [flag for flag in pod["containers"][0]["args"] if flag.startswith("--selectNode")]
    assert flags == [f"--selectNode={addr}" for addr in addrs]


def test_an_empty_list_omits_the_select_node_flag():
    assert "--selectNode" not in text("vt-cluster", None, "--set-json", "vtstorage.extraArgs.selectNode=[]")


def test_the_select_network_policy_admits_storage_pods():
    def rule(*more):
        objects = template("vt-cluster", None, "--set", "vtselect.networkPolicy.enabled=true", *more)
        (only,) = find(objects, "NetworkPolicy", "vtselect")["spec"]["ingress"]
        return only

    storage = {"podSelector": find(template("vt-cluster"), "StatefulSet", "vtstorage")["spec"]["selector"]}
    grafana = {"podSelector": {"matchLabels": {"app": "grafana"}}}
    assert rule("--set", "vtselect.networkPolicy.from[0].podSelector.matchLabels.app=grafana")["from"] == [storage, grafana]
    assert "from" not in rule(), "a policy without peers admits everyone"
