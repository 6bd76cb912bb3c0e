"""What the scripts of the chart decide. Kubernetes is a server that answers as its API does, asked by the real vtctl. The rest only pretends:
vtctl answers for a cluster that is a list in a file, and a moment's sleep moves all that is to be moved, or as many as `moments` says."""

import copy
import json
import os
import pathlib
import re
import socket
import subprocess

import pytest
from kubernetes_api import Api
from rendered import BINARIES, find, template

PODS = "traces-vt-cluster-vtstorage"
SECRET = "traces-vt-cluster-cluster"
SERVICE = f"{PODS}.tracing.svc.cluster.local"
KUBERNETES = "https://kubernetes.default.svc"

PROGRAMS = {
    "vtctl": f"""
        # Without TLS, for which there are no certificates here.
        if [[ "$*" == *{KUBERNETES}* ]]; then
          set -o pipefail
          url=$(cat api)
          {{ "{BINARIES}/vtctl" "${{@:1:2}}" --addr "$url" 2>&1 >&3 | sed "s|$url|{KUBERNETES}|" >&2; }} 3>&1
          exit
        fi
    """
    """
        printf '%s\\n' "$*" >>calls
        case $1 in
          members)
            cat members >/dev/null || exit
            sed 's/.*/{"addr":"&","id":"1","mark":{"closing":true}}/' members | paste -sd, | sed 's/.*/{"members":[&],"version":1}/' ;;
          drain)
            [ ! -e refused ] || { cat refused >&2; exit 1; }
            printf '%s\\n' "$2" >>draining
            [ ! -e later ] || mv later api ;;
          status) [ ! -e status ] || cat status ;;
          get) [ -e in_sync ] || { cat refusal >&2; false; } ;;
        esac""",
    "sleep": """
        printf x >>slept
        # Long enough for any test.
        [ "$(wc -c <slept)" -lt 20 ] || kill "$PPID"
        touch draining
        [ ! -e members ] || [ "$(wc -c <slept)" -lt "$(cat moments 2>/dev/null || echo 1)" ] || { grep -vxFf draining members >left; mv left members; }""",
    "getent": """grep -qxF "$2" names""",
}


class Cluster:
    """Files in a folder that the programs go by."""

    def __init__(self, folder):
        self.folder = folder
        (folder / "bin").mkdir()
        for name, text in PROGRAMS.items():
            program = folder / "bin" / name
            program.write_text(f"#!/usr/bin/env bash\n{text}\n")
            program.chmod(0o755)
        self.has("names", "kubernetes.default.svc")

    def has(self, name, *lines):
        (self.folder / name).write_text("".join(f"{line}\n" for line in lines))

    def members(self, count):
        self.has("members", *(addr(n) for n in range(count)))
        self.has("names", "kubernetes.default.svc", SERVICE, *(addr(n).removesuffix(":10491") for n in range(count)))

    def run(self, command, **variables):
        """Runs it to its end; returns what it prints."""
        environment = {"PATH": f"{self.folder}/bin:{os.environ['PATH']}", **variables}
        done = subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def calls(self, verb):
        calls = self.folder / "calls"
        lines = calls.read_text().splitlines() if calls.exists() else []
        return [line.split()[1] for line in lines if line.split()[0] == verb]

    def slept(self):
        return (self.folder / "slept").exists()


def addr(ordinal):
    return f"{PODS}-{ordinal}.{SERVICE}:10491"


@pytest.fixture
def cluster(tmp_path):
    return Cluster(tmp_path)


@pytest.fixture
def kubernetes(cluster):
    """Its API, which the cluster's pods ask."""
    api = Api()
    cluster.has("api", api.url())
    yield api
    api.close()


def statefulset(api, replicas, **metadata):
    """Kubernetes has the chart's StatefulSet, with all that stands in it: the scripts of the chart, and their words."""
    made = copy.deepcopy(find(template("vt-cluster"), "StatefulSet", "vtstorage"))
    made["spec"]["replicas"] = replicas
    applied = {"kubectl.kubernetes.io/last-applied-configuration": json.dumps(made, separators=(",", ":"))}
    made["metadata"].update(metadata, annotations=applied, managedFields=[{"fieldsV1": {"f:spec": {"f:replicas": {}}}}])
    made["status"] = {"replicas": 9}
    api.objects["StatefulSet", PODS] = made


def drain(replicas, *more):
    """The command of the Job of a release with so many storage nodes."""
    objects = template("vt-cluster", None, "--set", f"vtstorage.replicaCount={replicas}", *more)
    container = find(objects, "Job", "drain")["spec"]["template"]["spec"]["containers"][0]
    return [*container["command"], *container["args"]]


def leave(*more):
    """The command that a storage pod runs before it ends."""
    pod = find(template("vt-cluster", None, *more), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]
    return pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]


def test_nodes_that_are_too_many_are_emptied(cluster):
    cluster.members(12)
    cluster.has("members", *(addr(n) for n in range(12)), "another:10491", f"{PODS}x-7.{SERVICE}:10491")
    cluster.run(drain(9))
    assert cluster.calls("drain") == [addr(9), addr(10), addr(11)]


def test_it_is_said_why_no_node_can_take_the_spans(cluster):
    """Once, although it is asked for over and over: the number of copies is lowered in the same upgrade, and the nodes wait for that."""
    why = f"{addr(1)} cannot be drained, as 2 copies of each span need 2 other nodes, and there are 1: lower the number"
    cluster.members(3)
    cluster.has("status", f'{{"in_sync":false,"reasons":["3 copies of slots are to change places","{why}"],"version":1}}')
    cluster.has("moments", "3")
    assert cluster.run(drain(1, "--set", "replicationFactor=1")).count(why) == 1


def test_nothing_happens_where_no_node_is_too_many(cluster):
    cluster.members(3)
    cluster.run(drain(3))
    cluster.run(drain(5))
    assert not cluster.calls("drain") and not cluster.slept()


def test_a_first_installation_is_not_held_up(cluster):
    """Argo CD runs the hook then, too."""
    cluster.run(drain(3))
    assert not cluster.slept()


def test_an_upgrade_that_mends_a_broken_cluster_is_not_held_up(cluster):
    """No node answers, and none is taken away."""
    cluster.members(3)
    (cluster.folder / "members").unlink()
    cluster.run(drain(3))
    assert not cluster.slept()


@pytest.mark.parametrize("more", [[], ["--set", "vtstorage.previousReplicaCount=5"]])
def test_no_pod_is_taken_away_while_nobody_answers(cluster, more):
    """Their nodes could not be emptied. The Job goes on until the cluster answers, or its time is over."""
    if not more:
        cluster.members(5)
        (cluster.folder / "members").unlink()
    with pytest.raises(AssertionError, match="Waiting for it before removing"):
        cluster.run(drain(3, *more))


@pytest.mark.parametrize(
    "why",
    [
        f"{PODS}-1 cannot be drained, because a replication factor of 2 requires 2 other nodes, and there are 1: start another node",
        "transfers are paused (resume them with `vtctl transfers resume`)",
        # Nodes of earlier releases.
        f"{PODS}-1 cannot be drained, as 2 copies of each span need 2 other nodes, and there are 1: lower the number",
        "transfers are paused (`vtctl transfers resume` lets them go on)",
        "",
    ],
)
def test_the_job_ends_when_nothing_gets_better(cluster, why):
    """It says what somebody has to do, with the status for which Kubernetes does not begin again."""
    cluster.members(3)
    cluster.has("moments", "9")
    cluster.has("status", json.dumps({"reasons": ["3 copies of slots are to change places", why], "version": 1}))
    if not why:
        (cluster.folder / "members").unlink()
    command = drain(1, "--set", "replicationFactor=1")
    command[4] = command[4].replace("max_wait_seconds=600", "max_wait_seconds=0")
    with pytest.raises(AssertionError, match=f"The drain is blocked.*{re.escape(why)}" if why else "no storage pod can be removed"):
        cluster.run(command)


@pytest.mark.parametrize("self_help, more", [(True, []), (False, ["--set", "rbac.create=false"])])
def test_nodes_that_take_no_orders_are_left_to_their_pods(cluster, self_help, more):
    """As without a secret of the cluster. But not where the pods cannot know that they are too many."""
    cluster.members(4)
    cluster.has("refused", f"vtctl: {addr(0)}: status 401: the operator's token is needed")
    command = drain(3, *more)
    command[4] = command[4].replace("max_wait_seconds=600", "max_wait_seconds=0")
    if self_help:
        assert "drain its own node before it terminates" in cluster.run(command)
    else:
        with pytest.raises(AssertionError, match="The drain is blocked.*operator's token"):
            cluster.run(command)


def test_a_list_of_any_length_needs_no_temporary_file(cluster):
    """A pod's root file system is read-only. Bash keeps here-strings beyond 64 KiB in files."""
    cluster.members(2000)
    command = drain(1998)
    cluster.run(command)
    assert cluster.calls("drain") == [addr(1998), addr(1999)]
    scripts = pathlib.Path(__file__).parents[3] / "deploy" / "helm" / "vt-cluster" / "files"
    assert not [script for script in scripts.glob("*.sh") if "<<" in script.read_text()]


def make_secret():
    """The command of the Job that makes the cluster's secret."""
    (job,) = [o for o in template("vt-cluster", None, "--no-hooks") if o["kind"] == "Job"]
    container = job["spec"]["template"]["spec"]["containers"][0]
    return [*container["command"], *container["args"]]


def held(api):
    """What the cluster's Secret holds."""
    return api.objects["Secret", SECRET]["stringData"]


def test_a_secret_is_made_once(cluster, kubernetes):
    cluster.run(make_secret())
    made = held(kubernetes)
    assert set(made) == {"secret"} and len(made["secret"]) > 40
    metadata = kubernetes.objects["Secret", SECRET]["metadata"]
    assert metadata["annotations"]["helm.sh/resource-policy"] == "keep"
    assert "app.kubernetes.io/instance" not in metadata["labels"], "Argo CD would delete it"
    assert made["secret"] not in cluster.run(make_secret())
    assert held(kubernetes) == made


@pytest.mark.parametrize("when", ["before", "after"])
def test_a_cluster_that_runs_without_a_secret_gets_one_without_an_outage(cluster, kubernetes, when):
    """Until the next version, calls without it are let in. `kubectl apply` has changed the StatefulSet already when the Job runs."""
    statefulset(kubernetes, 3, generation=2 if when == "after" else 1)
    spec = kubernetes.objects["StatefulSet", PODS]["spec"]["template"]["spec"]
    container = spec["containers"][0]
    if when == "before":
        container["args"] = [flag for flag in container["args"] if "--cluster.secretFile" not in flag]
    cluster.run(make_secret())
    pod = find(template("vt-cluster"), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]
    (variable,) = [of for of in pod["containers"][0]["env"] if of["name"] == "VT_cluster_secretOptional"]
    assert held(kubernetes)[variable["valueFrom"]["secretKeyRef"]["key"]] == "true"


def test_a_new_cluster_requires_its_secret_from_the_start(cluster, kubernetes):
    """Also with `kubectl apply`, where the StatefulSet is there before the Job runs."""
    statefulset(kubernetes, 3, generation=1)
    cluster.run(make_secret())
    assert set(held(kubernetes)) == {"secret"}


def test_no_second_secret_parts_nodes_that_have_one(cluster, kubernetes):
    statefulset(kubernetes, 3)
    volumes = kubernetes.objects["StatefulSet", PODS]["spec"]["template"]["spec"]["volumes"]
    (of_cluster,) = [volume for volume in volumes if volume["name"] == "cluster-secret"]
    of_cluster["secret"]["secretName"] = "own"
    with pytest.raises(AssertionError, match="Set cluster.secretName to that Secret"):
        cluster.run(make_secret())
    assert ("Secret", SECRET) not in kubernetes.objects


@pytest.mark.parametrize("code, reason", [(401, "Unauthorized"), (403, "Forbidden"), (500, "InternalError")])
def test_no_secret_is_made_where_one_may_be(cluster, kubernetes, code, reason):
    kubernetes.refusal = (code, reason)
    with pytest.raises(AssertionError, match="Cannot check whether"):
        cluster.run(make_secret())
    assert not kubernetes.calls


def test_a_pod_beyond_the_number_empties_its_node_before_it_ends(cluster, kubernetes):
    """Whoever changed the number: `kubectl apply` and `kubectl scale` run no hooks."""
    cluster.members(5)
    statefulset(kubernetes, 3)
    cluster.run(leave(), POD_NAME=f"{PODS}-4")
    assert cluster.calls("drain") == [addr(4)]
    assert addr(4) not in (cluster.folder / "members").read_text()


def test_a_pod_goes_on_with_its_node_when_kubernetes_knows_it_no_more(cluster, kubernetes):
    """The token of a pod that ends is not renewed."""
    cluster.members(5)
    statefulset(kubernetes, 3)
    refusing = Api()
    refusing.refusal = (401, "Unauthorized")
    cluster.has("later", refusing.url())
    cluster.has("moments", "3")
    cluster.run(leave(), POD_NAME=f"{PODS}-4", SECONDS="5000")
    refusing.close()
    assert addr(4) not in (cluster.folder / "members").read_text()


def test_a_pod_ends_in_order_before_its_time_is_over(cluster, kubernetes):
    """Else Kubernetes would kill its process."""
    cluster.members(5)
    cluster.has("moments", "9")
    statefulset(kubernetes, 3)
    cluster.run(leave("--set", "vtstorage.drainTimeoutSeconds=600"), POD_NAME=f"{PODS}-4", SECONDS="600")
    assert addr(4) in (cluster.folder / "members").read_text()


@pytest.mark.parametrize("replicas", [3, 5])
def test_a_pod_whose_node_was_emptied_ends_at_once(cluster, kubernetes, replicas):
    """Also one that shall come back, after an upgrade that was rolled back."""
    cluster.members(4)
    statefulset(kubernetes, replicas)
    cluster.run(leave(), POD_NAME=f"{PODS}-4")
    assert not cluster.calls("drain") and not cluster.slept()


def test_a_pod_that_comes_back_waits_for_all_copies(cluster, kubernetes):
    cluster.members(3)
    statefulset(kubernetes, 3)
    command = leave()
    with pytest.raises(AssertionError):
        cluster.run(command, POD_NAME=f"{PODS}-2")
    cluster.has("in_sync")
    cluster.run(command, POD_NAME=f"{PODS}-2")
    assert not cluster.calls("drain")


@pytest.mark.parametrize("gone", ["deleted", "being deleted", "scaled to nothing"])
def test_a_cluster_that_is_taken_away_as_a_whole_ends_at_once(cluster, kubernetes, gone):
    cluster.members(3)
    if gone == "being deleted":
        statefulset(kubernetes, 3, deletionTimestamp="2026-01-01T00:00:00Z")
    elif gone == "scaled to nothing":
        statefulset(kubernetes, 0)
    cluster.run(leave(), POD_NAME=f"{PODS}-2")
    assert not cluster.slept() and not cluster.calls("drain")


@pytest.mark.parametrize("refusal", [(401, "Unauthorized"), (403, "Forbidden")])
def test_a_pod_that_may_not_ask_ends_at_once_only_if_the_release_is_gone(cluster, kubernetes, refusal):
    """`helm uninstall` takes the right to ask away with everything else. Somebody who has deleted the Role alone wants no pod to hurry."""
    cluster.members(3)
    kubernetes.refusal = refusal
    with pytest.raises(AssertionError):
        cluster.run(leave(), POD_NAME=f"{PODS}-2")
    (cluster.folder / "slept").unlink()
    cluster.has("names", "kubernetes.default.svc")
    cluster.run(leave(), POD_NAME=f"{PODS}-2")
    assert not cluster.slept() and not cluster.calls("drain")


@pytest.mark.parametrize("answer, patience", [("whole", 3600), ("cut", 45), ("none", 45), ("500", 45)])
def test_a_pod_does_not_wait_for_ever(cluster, kubernetes, answer, patience):
    """And not long where it cannot know whether all pods are to end."""
    cluster.members(3)
    statefulset(kubernetes, 3)
    kubernetes.cut = answer == "cut"
    if answer == "500":
        kubernetes.refusal = (500, "InternalError")
    if answer == "none":
        cluster.has("api", "http://127.0.0.1:1")
    cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS=str(patience))
    with pytest.raises(AssertionError):
        cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS=str(patience - 40))


def test_a_pod_does_not_wait_for_an_api_that_is_silent(cluster):
    cluster.members(3)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        cluster.has("api", f"http://127.0.0.1:{silent.getsockname()[1]}")
        cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS="45")


def test_a_pod_does_not_wait_long_for_a_node_that_refuses_to_answer(cluster, kubernetes):
    """As where the operator's token is wrong: an upgrade would take an hour for each pod. What a node says of others is no refusal."""
    cluster.members(3)
    statefulset(kubernetes, 3)
    cluster.has("refusal", f"vtctl: {addr(0)}: status 503: the last answer of {addr(1)} was status 401")
    with pytest.raises(AssertionError):
        cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS="45")
    (cluster.folder / "slept").unlink()
    cluster.has("refusal", f"vtctl: {addr(0)}: status 401: credentials are required")
    cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS="45")
    assert not cluster.slept()
