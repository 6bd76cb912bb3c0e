"""Tests the values for federation members and the archive."""

import contextlib
import datetime
import json
import time
import tomllib
import urllib.request

import pytest
from pods import TIMEOUT_SECONDS, container, get
from rendered import find, template
from test_users import Pod, pod
from test_values import render_error

CHARTS = [("vt-cluster", "Deployment", "vtselect"), ("vt-single", "StatefulSet", "server")]
MEMBER = "federation.members[0].name=eu,federation.members[0].urls={https://eu.example}"


def pod_labels(objects, kind, component):
    return find(objects, kind, component)["spec"]["template"]["metadata"]["labels"].items()


@pytest.mark.parametrize("chart, kind, component", CHARTS)
def test_pods_mount_the_files_of_the_config_but_no_admin_token(chart, kind, component):
    objects = template(chart, "federation.yaml")
    config = tomllib.loads(find(objects, "ConfigMap", "federation")["data"]["federation.toml"])
    mounts = {mount["mountPath"] for mount in container(objects, kind, component)["volumeMounts"]}
    for section in (config["member"][1], config["archive"]):
        assert {section[key].rpartition("/")[0] for key in ("token_file", "tls_ca_file")} <= mounts
    (token,) = [volume for volume in pod(objects, kind, component)["volumes"] if volume["name"] == "archive-token"]
    assert [item["key"] for item in token["secret"]["items"]] == ["live-token"]
    names = find(objects, "Certificate", "tls")["spec"]["dnsNames"]
    assert config["archive"]["url"] in [f"https://{name}:10428" for name in names]


@pytest.mark.parametrize("chart", ["cluster", "single"])
def test_the_archive_shares_no_storage_setting_and_no_service(chart):
    objects = template(f"vt-{chart}", f"{chart}-everything.yaml", "--set=archive.enabled=true,bucket.url=s3://live/traces")
    flags = container(objects, "StatefulSet", "archive")["args"]
    assert [flag for flag in flags if flag.startswith(("--retention", "--bucket", "--backup", "--mask"))] == [
        "--retentionPeriod=2y"
    ]
    assert find(objects, "StatefulSet", "archive")["spec"]["volumeClaimTemplates"]
    labels = pod_labels(objects, "StatefulSet", "archive")
    services = [o for o in objects if o["kind"] == "Service" and o["spec"]["selector"].items() <= labels]
    assert services == [find(objects, "Service", "archive")]


@pytest.mark.parametrize("chart, kind, component", CHARTS)
def test_network_policies_allow_calls_to_members_and_the_archive(chart, kind, component):
    policy = f"--set={component}.networkPolicy"
    objects = template(chart, "federation.yaml", f"{policy}.enabled=true", f"{policy}.egress[0].ports[0].port=53")
    member, archive = find(objects, "NetworkPolicy", component)["spec"]["egress"][1]["to"]
    assert member == {"ipBlock": {"cidr": "192.0.2.0/24"}}
    assert archive["podSelector"]["matchLabels"].items() <= pod_labels(objects, "StatefulSet", "archive")
    (caller,) = find(objects, "NetworkPolicy", "archive")["spec"]["ingress"][0]["from"]
    assert caller["podSelector"]["matchLabels"].items() <= pod_labels(objects, kind, component)


def test_select_nodes_with_members_need_no_storage():
    objects = template("vt-cluster", None, f"--set=vtinsert.enabled=false,vtstorage.enabled=false,auth.secretName=users,{MEMBER}")
    assert not {"StatefulSet", "Job"} & {o["kind"] for o in objects}
    assert "--storageNode=" not in str(objects) and "--federation.config=" in str(objects)


@pytest.mark.parametrize(
    "values, message",
    [
        ("federation.members[0].name=eu", "needs urls"),
        (f"{MEMBER},federation.members[0].tokenRef=x", "tokenRef"),
        (f"{MEMBER},federation.members[1].name=eu", "two members named eu"),
        (f"{MEMBER},archive.enabled=true,vtstorage.enabled=false", "needs vtstorage.enabled"),
        ("archive.enabled=true,rbac.create=false", "needs archive.secretName"),
    ],
)
def test_invalid_values_are_rejected(values, message):
    assert message in render_error("vt-cluster", values)


@contextlib.contextmanager
def running(objects, component, folder):
    """Yields the URL of a component's process once it is ready."""
    flags = {"--storageDataPath": folder / "data", "--otlpGRPCListenAddr": ""}
    node = Pod(objects, pod(objects, "StatefulSet", component), folder, flags)
    try:
        url = f"http://{node.addr()}"
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while get(f"{url}/-/ready")[0] != 200:
            assert time.monotonic() < deadline, node.log.read_text()
            time.sleep(0.1)
        yield url
    finally:
        node.process.kill()
        node.process.wait()


def post(url, value):
    status, body = get(urllib.request.Request(url, json.dumps(value).encode(), {"Content-Type": "application/json"}))
    assert status == 200, body
    return json.loads(body)


@pytest.mark.binaries
def test_the_rendered_archive_stores_a_trace_and_requires_credentials(tmp_path):
    objects = template("vt-single", None, "--set=archive.enabled=true,archive.secretName=vt-archive,auth.anonymousQueries=true")
    trace_id = "a" * 32
    now = str(time.time_ns())
    span = {"traceId": trace_id, "spanId": "b" * 16, "name": "pay", "startTimeUnixNano": now, "endTimeUnixNano": now}
    with running(objects, "archive", tmp_path / "archive") as archive:
        files = find(objects, "ConfigMap", "federation")["data"]
        service = "http://traces-vt-single-archive.tracing.svc.cluster.local:10428"
        assert service in files["federation.toml"]
        files["federation.toml"] = files["federation.toml"].replace(service, archive)
        with running(objects, "server", tmp_path / "live") as live:
            post(f"{live}/v1/traces", {"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})
            expiry = datetime.date.fromisoformat(post(f"{live}/select/archive/{trace_id}", {})["expires_on"])
        assert round((expiry - datetime.datetime.now(datetime.UTC).date()).days / 365) == 2
        url = f"{archive}/select/jaeger/api/traces/{trace_id}"
        assert get(url)[0] == 401
        assert get(urllib.request.Request(url, headers={"Authorization": "Bearer ARCHIVE-ADMIN"}))[0] == 200
