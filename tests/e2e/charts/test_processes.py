"""Processes started from the rendered manifests form a cluster that ingests and returns spans. Each pod has its own loopback address; only
host names and disk limits are replaced."""

import json
import os
import subprocess
import time
import urllib.request

import pytest
from pods import SECRET, SERVICE, STORAGE_HOST, TIMEOUT_SECONDS, Pod, container, get
from rendered import BINARIES, find, template

pytestmark = pytest.mark.binaries


def otlp(first, spans):
    now = time.time_ns()
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]}
    made = [
        {
            "traceId": f"{n:032x}",
            "spanId": f"{n:016x}",
            "name": "order",
            "startTimeUnixNano": str(now),
            "endTimeUnixNano": str(now + 1000),
        }
        for n in range(first, first + spans)
    ]
    return json.dumps({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": made}]}]}).encode()


def without_disk_limits(pod):
    """A real pod has its own volume. These share the host's disk, whose other files would count and could prevent a drain."""
    limits = ("--retention.maxDiskUsagePercent=", "--cluster.maxDiskUsagePercent=")
    others = [flag for flag in pod["args"] if not flag.startswith(limits)]
    return pod | {"args": [*others, *(f"{limit}0" for limit in limits)]}


class Cluster:
    """The pods of a release."""

    def __init__(self, directory):
        self.directory = directory
        self.storage, self.front = [], []
        (directory / "secret").write_text("of all nodes")
        (directory / "token").write_text("the token of all queries")

    def ips(self, replicas):
        return [f"127.0.77.{n + 1}" for n in range(replicas)]

    def scale(self, objects):
        """Starts missing storage pods and stops surplus ones, as the StatefulSet would."""
        replicas = find(objects, "StatefulSet", "vtstorage")["spec"]["replicas"]
        peers = self.ips(replicas)
        for ordinal in range(len(self.storage), replicas):
            pod = without_disk_limits(container(objects, "StatefulSet", "vtstorage"))
            self.storage.append(Pod(pod, peers[ordinal], self.directory, ordinal, peers))
        while len(self.storage) > replicas:
            pod = self.storage.pop()
            pod.process.terminate()
            pod.wait_until_stopped()
        for pod in self.storage:
            pod.wait_until_ready()

    def start(self, objects):
        peers = self.ips(find(objects, "StatefulSet", "vtstorage")["spec"]["replicas"])
        for n, name in enumerate(("vtinsert", "vtselect")):
            pod = container(objects, "Deployment", name)
            self.front.append(Pod(pod, f"127.0.77.{101 + n}", self.directory, 0, peers))
        self.insert, self.select = self.front
        self.scale(objects)
        for pod in self.front:
            pod.wait_until_ready()

    def members(self):
        status, body = get(f"{self.storage[0].base}/cluster/members")
        return json.loads(body)["members"] if status == 200 else []

    def wait_in_sync(self):
        """Waits until all replicas are in sync."""
        return get(f"{self.storage[0].base}/cluster/in_sync?wait={TIMEOUT_SECONDS}s")

    def run(self, command, replicas, **variables):
        """Runs a chart script to completion, with addresses in place of pod names, and a StatefulSet with this replica count."""
        programs = self.directory / "programs"
        programs.mkdir(exist_ok=True)
        names = [(f"{SERVICE}-{n}.{STORAGE_HOST}", ip) for n, ip in enumerate(self.ips(9))]
        there = "\n".join(f"given=${{given//{name}/{ip}}}" for name, ip in names)
        back = "; ".join(f"s/{ip}:/{name}:/g" for name, ip in names)
        (programs / "vtctl").write_text(f"""#!/usr/bin/env bash
            set -o pipefail
            case "$*" in *https://kubernetes.default.svc*) exec echo '{{"spec":{{"replicas":{replicas}}}}}' ;; esac
            arguments=()
            for given in "$@"; do
            {there}
            arguments+=("$given")
            done
            "{BINARIES}/vtctl" "${{arguments[@]}}" | sed '{back}'
            """)
        (programs / "vtctl").chmod(0o755)
        environment = {"PATH": f"{programs}:{os.environ['PATH']}", **variables}
        command = [part.replace(SECRET, f"{self.directory}/secret") for part in command]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=2 * TIMEOUT_SECONDS)
        assert done.returncode == 0, done.stdout + done.stderr

    def send(self, first, spans):
        url = f"{self.insert.base}/insert/opentelemetry/v1/traces"
        request = urllib.request.Request(url, data=otlp(first, spans), headers={"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as response:
            assert response.status == 200

    def found(self):
        url = f"{self.select.base}/select/jaeger/api/traces?service=shop&limit=1000"
        assert get(url)[0] == 401
        status, body = get(urllib.request.Request(url, headers={"Authorization": "Bearer the token of all queries"}))
        assert status == 200, body[:1000]
        response = json.loads(body)
        assert not response["errors"], "the result is partial"
        return len(response["data"])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """A cluster with the chart's default values."""
    made = Cluster(tmp_path_factory.mktemp("pods"))
    try:
        made.start(template("vt-cluster"))
        yield made
        pods = [*made.storage, *made.front]
        for pod in pods:
            pod.process.terminate()
        for pod in pods:
            pod.wait_until_stopped()
    finally:
        for pod in [*made.storage, *made.front]:
            pod.process.kill()
            pod.process.wait()


def wait_until(condition, describe):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, describe()
        time.sleep(0.1)


def test_the_pods_form_a_cluster(cluster):
    cluster.send(1, 100)
    assert cluster.found() == 100
    status, body = cluster.wait_in_sync()
    assert status == 200, body


def test_in_sync_fails_while_a_node_is_down(cluster):
    away = cluster.storage[2]
    away.process.kill()
    away.process.wait()
    base = cluster.storage[0].base

    def missing():
        status, body = get(f"{base}/cluster/in_sync")
        return len(json.loads(body)["missing"] or []) if status == 503 else 0

    # A new leader does not know of any live node at first.
    wait_until(lambda: missing() == 1, cluster.members)
    away.start()
    away.wait_until_ready()
    status, body = cluster.wait_in_sync()
    assert status == 200, body
    assert cluster.found() == 100


def test_scaling_up_adds_a_node(cluster):
    before = container(template("vt-cluster"), "StatefulSet", "vtstorage")
    objects = template("vt-cluster", None, "--set", "vtstorage.replicaCount=4")
    assert container(objects, "StatefulSet", "vtstorage") == before, "the others are not started again"
    cluster.scale(objects)
    wait_until(lambda: len(cluster.members()) == 4, cluster.members)
    status, body = cluster.wait_in_sync()
    assert status == 200, body
    cluster.send(101, 100)
    assert cluster.found() == 200


def test_a_pod_terminates_when_all_replicas_are_in_sync(cluster):
    command = container(template("vt-cluster"), "StatefulSet", "vtstorage")["lifecycle"]["preStop"]["exec"]["command"]
    cluster.run(command, 4, POD_NAME=f"{SERVICE}-2")


def test_a_surplus_pod_drains_its_node_before_terminating(cluster):
    """`kubectl scale` runs only the pod's own preStop hook."""
    cluster.scale(template("vt-cluster", None, "--set", "vtstorage.replicaCount=4"))
    wait_until(lambda: len(cluster.members()) == 4, cluster.members)
    before = cluster.found()
    objects = template("vt-cluster")
    command = container(objects, "StatefulSet", "vtstorage")["lifecycle"]["preStop"]["exec"]["command"]
    cluster.run(command, 3, POD_NAME=f"{SERVICE}-3")
    wait_until(lambda: len(cluster.members()) == 3, cluster.members)
    cluster.scale(objects)
    status, body = cluster.wait_in_sync()
    assert status == 200, body
    assert cluster.found() == before


def test_the_job_drains_a_node_before_it_is_removed(cluster):
    cluster.scale(template("vt-cluster", None, "--set", "vtstorage.replicaCount=4"))
    wait_until(lambda: len(cluster.members()) == 4, cluster.members)
    before = cluster.found()
    objects = template("vt-cluster")
    job = container(objects, "Job", "vtstorage-drain")
    cluster.run([*job["command"], *job["args"]], 4)
    # This node may learn of the change a moment later.
    wait_until(lambda: len(cluster.members()) == 3, cluster.members)
    cluster.scale(objects)
    status, body = cluster.wait_in_sync()
    assert status == 200, body
    assert cluster.found() == before
    cluster.send(1001, 50)
    assert cluster.found() == before + 50
