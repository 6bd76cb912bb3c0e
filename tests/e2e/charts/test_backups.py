"""The values that schedule backups and restore them. scripts/kubernetes-drill.py tests them in a real Kubernetes."""

import pathlib
import re
import subprocess
from typing import Any

import kubernetes_validate
import pytest
from rendered import BINARIES, HELM, find, template

Json = dict[str, Any]
CHARTS = [("vt-cluster", "vtstorage"), ("vt-single", "server")]
LOCATION = "backup.url=s3://ours/vt,backup.endpoint=https://s3.example,backup.region=eu,backup.secretName=our-keys"
SCHEDULE = "backup.schedule=0 1 * * *,backup.timeZone=Etc/UTC,backup.keepLast=7,backup.keepWithin=30d"
SINGLE_WITHOUT_USERS = "backup.url=s3://ours/vt,auth.operatorSecretName=our-token"


def scheduled(chart: str) -> list[Json]:
    """The objects of a chart with TLS, users and scheduled backups."""
    return template(chart, "options.yaml", f"--set={LOCATION},{SCHEDULE}")


def backup_pod(objects: list[Json]) -> Json:
    return find(objects, "CronJob", "backup")["spec"]["jobTemplate"]["spec"]["template"]


def flags(pod: Json) -> dict[str, str]:
    return dict(arg.split("=", 1) for arg in pod["spec"]["containers"][0]["args"] if arg.startswith("--"))


def mounted_secrets(pod: Json) -> dict[str, str]:
    """The names of a pod's Secrets, by mount path."""
    secrets = {volume["name"]: volume["secret"]["secretName"] for volume in pod["spec"]["volumes"] if "secret" in volume}
    mounts = pod["spec"]["containers"][0]["volumeMounts"]
    return {mount["mountPath"]: secrets[mount["name"]] for mount in mounts if mount["name"] in secrets}


@pytest.mark.parametrize("chart, component", CHARTS)
def test_only_storage_components_get_the_location(chart: str, component: str) -> None:
    objects = scheduled(chart)
    storage = find(objects, "StatefulSet", component)
    assert [o for o in objects if "--backup." in str(o) or "our-keys" in str(o)] == [storage]
    pod = storage["spec"]["template"]
    given = flags(pod)
    assert [given[f"--backup.{name}"] for name in ("url", "endpoint", "region")] == ["s3://ours/vt", "https://s3.example", "eu"]
    assert mounted_secrets(pod)[given["--backup.secretsDir"]] == "our-keys"


@pytest.mark.parametrize(
    "chart, addr",
    [
        ("vt-cluster", "traces-vt-cluster-vtstorage-0.traces-vt-cluster-vtstorage.tracing.svc.cluster.local:10491"),
        ("vt-single", "traces-vt-single-server.tracing.svc.cluster.local:10428"),
    ],
)
@pytest.mark.binaries
def test_the_cron_job_uses_the_schedule_tls_and_the_admin_user(chart: str, addr: str) -> None:
    objects = scheduled(chart)
    cron_job = find(objects, "CronJob", "backup")
    kubernetes_validate.validate(cron_job, "1.31", strict=True)
    assert [cron_job["spec"][key] for key in ("schedule", "timeZone", "concurrencyPolicy")] == ["0 1 * * *", "Etc/UTC", "Forbid"]
    pod = backup_pod(objects)
    assert flags(pod) == {
        "--keep-last": "7",
        "--keep-within": "30d",
        "--addr": addr,
        "--tlsCAFile": "/etc/vt/tls/ca.crt",
        "--bearerTokenFile": "/etc/vt/operator/token",
    }
    assert mounted_secrets(pod) == {"/etc/vt/tls": f"traces-{chart}-tls", "/etc/vt/operator": "vt-operator"}
    # vtctl rejects an unknown command or flag before it prints the help.
    subprocess.run([BINARIES / "vtctl", *pod["spec"]["containers"][0]["args"], "--help"], capture_output=True, check=True)
    for service in (o for o in objects if o["kind"] == "Service"):
        assert not service["spec"]["selector"].items() <= pod["metadata"]["labels"].items()


@pytest.mark.parametrize(
    "chart, values, flag, secret",
    [
        ("vt-cluster", "backup.url=s3://ours/vt", "--cluster.secretFile", "traces-vt-cluster-cluster"),
        ("vt-single", SINGLE_WITHOUT_USERS, "--bearerTokenFile", "our-token"),
    ],
)
def test_without_users_the_cron_job_has_credentials_and_expires_nothing(chart: str, values: str, flag: str, secret: str) -> None:
    pod = backup_pod(template(chart, None, f"--set={values}"))
    assert set(flags(pod)) == {"--addr", flag}
    assert mounted_secrets(pod) == {str(pathlib.Path(flags(pod)[flag]).parent): secret}


def test_a_single_node_starts_before_its_admin_token_is_copied() -> None:
    assert "our-token" not in str(find(template("vt-single", None, f"--set={SINGLE_WITHOUT_USERS}"), "StatefulSet", "server"))


@pytest.mark.parametrize("schedule, count", [("", 0), ("null", 1)])
def test_only_an_empty_schedule_disables_the_cron_job(schedule: str, count: int) -> None:
    """The schedule is missing after `helm upgrade --reuse-values` from a chart without it."""
    objects = template("vt-cluster", None, f"--set=backup.url=s3://ours/vt,backup.schedule={schedule}")
    assert [o["kind"] for o in objects].count("CronJob") == count


@pytest.mark.parametrize(
    "chart, component, binary, node",
    [("vt-cluster", "vtstorage", "vtstorage", "$(POD_NAME)"), ("vt-single", "server", "vtsingle", None)],
)
@pytest.mark.binaries
def test_a_restore_test_does_not_write_to_the_location(chart: str, component: str, binary: str, node: str | None) -> None:
    objects = template(chart, None, f"--set={LOCATION},{SCHEDULE}", "--set=backup.url=,backup.restoreFrom=s3://ours/vt/monday")
    assert "CronJob" not in [o["kind"] for o in objects]
    given = flags(find(objects, "StatefulSet", component)["spec"]["template"])
    assert (given["--storage.restoreFrom"], given.get("--storage.restoreNode")) == ("s3://ours/vt/monday", node)
    assert "--backup.url" not in given and "--backup.secretsDir" in given
    help_text = subprocess.run([BINARIES / binary, "--help"], capture_output=True, text=True, check=True).stdout
    assert set(given) <= set(re.findall(r"--[\w.]+", help_text))


@pytest.mark.parametrize("chart, component", CHARTS)
def test_a_restore_skips_damaged_objects_only_on_request(chart: str, component: str) -> None:
    for value in ("true", "false"):
        objects = template(chart, None, f"--set=backup.restoreFrom=s3://ours/vt/monday,backup.restoreSkipDamaged={value}")
        given = flags(find(objects, "StatefulSet", component)["spec"]["template"])
        assert given.get("--storage.restoreSkipDamaged", "false") == value


def test_the_network_policy_of_a_single_node_admits_the_cron_job() -> None:
    values = f"--set={SINGLE_WITHOUT_USERS},server.networkPolicy.enabled=true"
    (rule,) = find(template("vt-single", None, values), "NetworkPolicy", "server")["spec"]["ingress"]
    assert "from" not in rule
    objects = template("vt-single", None, values, "--set=server.networkPolicy.from[0].ipBlock.cidr=10.0.0.0/8")
    (rule,) = find(objects, "NetworkPolicy", "server")["spec"]["ingress"]
    assert rule["from"][0]["podSelector"]["matchLabels"].items() <= backup_pod(objects)["metadata"]["labels"].items()


@pytest.mark.parametrize(
    "chart, values, error",
    [
        ("vt-cluster", "backup.secretName=our-keys", "backup.secretName has no effect without backup.url"),
        ("vt-cluster", "backup.schedule=@hourly", "backup.schedule has no effect without backup.url"),
        ("vt-cluster", "backup.url=s3://ours/vt,backup.schedule=,backup.keepLast=1", "no effect without backup.schedule"),
        ("vt-cluster", "backup.url=s3://ours/vt,backup.keepWithin=30days", "keepWithin"),
        ("vt-cluster", "backup.url=s3://ours/vt,backup.restoreFrom=s3://ours/vt/", "append /NAME or /latest"),
        ("vt-single", "backup.restoreSkipDamaged=true", "no effect without backup.restoreFrom"),
        ("vt-cluster", "backup.restoreFrom=latest", "restoreFrom"),
        ("vt-cluster", "backup.url=s3://ours/vt,rbac.create=false", "set cluster.secretName"),
        ("vt-single", "backup.url=s3://ours/vt", "set auth.operatorSecretName"),
    ],
)
def test_values_that_cannot_work_are_rejected(chart: str, values: str, error: str) -> None:
    done = subprocess.run(["helm", "template", HELM / chart, f"--set={values}"], capture_output=True, text=True)
    assert done.returncode != 0 and error in done.stderr, done.stderr
