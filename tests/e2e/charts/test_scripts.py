"""Tests the decisions of the chart's scripts.

The real vtctl calls a fake Kubernetes API. Everything else is stubbed: vtctl reads the members from a file, and a drain completes after one
call of `sleep`, or after the number of calls in the file `sleeps_to_drain`.
"""

import copy
import json
import os
import pathlib
import re
import socket
import subprocess

import pytest
from kubernetes_api import Api
from rendered import BINARIES, OWN_SECRETS, find, secret_job, template

pytestmark = pytest.mark.binaries

PODS = "traces-vt-cluster-vtstorage"
SECRET = "traces-vt-cluster-cluster"
SERVICE = f"{PODS}.tracing.svc.cluster.local"
KUBERNETES = "https://kubernetes.default.svc"

STUBS = {
    "vtctl": f"""
        # Use plain HTTP, because there are no certificates here.
        if [[ "$*" == *{KUBERNETES}* ]]; then
          set -o pipefail
          [ -z "${{!VTCTL_*}}" ] || exit 2
          url=$(cat api)
          {{ "{BINARIES}/vtctl" "${{@:1:2}}" --addr "$url" 2>&1 >&3 | sed "s|$url|{KUBERNETES}|" >&2; }} 3>&1
          exit
        fi
    """
    """
        if [[ $1 == drain && $* != *--yes* ]]; then cat dry_run >&2; exit 1; fi
        printf '%s\\n' "$*" >>calls
        case $1 in
          members)
            if [ -e outside ] && grep -qxF -e "$3" outside; then echo "vtctl: $3: status 503: $(cat no_cluster)" >&2; exit 1; fi
            cat members >/dev/null || exit
            if [[ $* != *--json* ]]; then sed 's/$/  active/' members; sed 's/$/  draining/' draining 2>/dev/null; exit 0; fi
            sed 's/.*/{"addr":"&","id":"1","mark":{"closing":true}}/' members | paste -sd, | sed 's/.*/{"members":[&],"version":1}/' ;;
          drain)
            [ ! -e refused ] || { cat refused >&2; exit 1; }
            printf '%s\\n' "$2" >>draining
            [ ! -e later ] || mv later api ;;
          status) [ ! -e status ] || cat status ;;
          cancel-drain)
            touch draining; grep -vxF "$2" draining >kept; mv kept draining
            grep -qxF "$2" members || printf '%s\\n' "$2" >>members ;;
          get | prepare-stop) [ -e in_sync ] || { cat refusal >&2; false; } ;;
        esac""",
    "sleep": """
        printf x >>slept
        # Long enough for any test.
        [ "$(wc -c <slept)" -lt 20 ] || kill "$PPID"
        touch draining
        [ ! -e members ] || [ "$(wc -c <slept)" -lt "$(cat sleeps_to_drain 2>/dev/null || echo 1)" ] || { grep -vxFf draining members >left; mv left members; }""",
    "getent": """grep -qxF "$2" names""",
}


class Cluster:
    """The state of the stubs, as files in a directory."""

    def __init__(self, folder):
        self.folder = folder
        (folder / "bin").mkdir()
        for name, text in STUBS.items():
            program = folder / "bin" / name
            program.write_text(f"#!/usr/bin/env bash\n{text}\n")
            program.chmod(0o755)
        self.write("names", "kubernetes.default.svc")

    def write(self, name, *lines):
        (self.folder / name).write_text("".join(f"{line}\n" for line in lines))

    def members(self, count):
        self.write("members", *(addr(n) for n in range(count)))
        self.write("names", "kubernetes.default.svc", SERVICE, *(addr(n).removesuffix(":10491") for n in range(count)))

    def without_cluster(self, ordinals):
        """These nodes say that they are in no cluster."""
        self.write("outside", *map(addr, ordinals))
        self.write("no_cluster", "this node has not joined a cluster yet")

    def run(self, command, **variables):
        """Runs the command to completion and returns its output."""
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
    """The fake Kubernetes API."""
    api = Api()
    cluster.write("api", api.url())
    yield api
    api.close()


def statefulset(api, replicas, **metadata):
    """Stores the chart's complete StatefulSet, including the scripts, whose text contains the strings that they search for."""
    made = copy.deepcopy(find(template("vt-cluster"), "StatefulSet", "vtstorage"))
    made["spec"]["replicas"] = replicas
    applied = {"kubectl.kubernetes.io/last-applied-configuration": json.dumps(made, separators=(",", ":"))}
    made["metadata"].update(metadata, annotations=applied, managedFields=[{"fieldsV1": {"f:spec": {"f:replicas": {}}}}])
    made["status"] = {"replicas": 9}
    api.objects["StatefulSet", PODS] = made


def drain(replicas, *more):
    """Returns the drain Job's command for this number of storage nodes."""
    objects = template("vt-cluster", None, "--set", f"vtstorage.replicaCount={replicas}", *more)
    container = find(objects, "Job", "drain")["spec"]["template"]["spec"]["containers"][0]
    return [*container["command"], *container["args"]]


def leave(*more):
    """Returns the preStop command of a storage pod."""
    pod = find(template("vt-cluster", None, *more), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]
    return pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]


def test_surplus_nodes_are_drained(cluster):
    cluster.members(12)
    cluster.write("members", *(addr(n) for n in range(12)), "another:10491", f"{PODS}x-7.{SERVICE}:10491")
    cluster.run(drain(9))
    assert cluster.calls("drain") == [addr(9), addr(10), addr(11)]


def test_the_blocking_reason_is_printed_once(cluster):
    """The script polls repeatedly while the nodes wait for a replication factor that is lowered in the same upgrade."""
    reason = f"{addr(1)} cannot be drained, as 2 copies of each span need 2 other nodes, and there are 1: lower the number"
    cluster.members(3)
    cluster.write("status", f'{{"in_sync":false,"reasons":["3 copies of slots are to change places","{reason}"],"version":1}}')
    cluster.write("sleeps_to_drain", "3")
    assert cluster.run(drain(1, "--set", "replicationFactor=1")).count(reason) == 1


def test_nothing_happens_without_surplus_nodes(cluster):
    cluster.members(3)
    cluster.run(drain(3))
    cluster.run(drain(5))
    assert not cluster.calls("drain") and not cluster.slept()


def test_a_first_installation_is_not_delayed(cluster):
    """Argo CD runs the hook then, too."""
    cluster.run(drain(3))
    assert not cluster.slept()


def test_an_upgrade_that_repairs_a_broken_cluster_is_not_delayed(cluster):
    """No node responds, and none is removed."""
    cluster.members(3)
    (cluster.folder / "members").unlink()
    cluster.run(drain(3))
    assert not cluster.slept()


@pytest.mark.parametrize("more", [[], ["--set", "vtstorage.previousReplicaCount=5"]])
def test_no_pod_is_removed_while_the_cluster_does_not_respond(cluster, more):
    """The nodes cannot be drained, so the Job waits until the cluster responds or it times out."""
    if not more:
        cluster.members(5)
        (cluster.folder / "members").unlink()
    with pytest.raises(AssertionError, match="Waiting for it before removing"):
        cluster.run(drain(3, *more))


@pytest.mark.parametrize(
    "reason",
    [
        f"{PODS}-1 cannot be drained, because a replication factor of 2 requires 2 other nodes, and there are 1: start another node",
        "transfers are paused (resume them with `vtctl transfers resume`)",
        "",
    ],
)
def test_the_job_fails_if_the_problem_persists(cluster, reason):
    """It prints the fix, and exits with the status that Kubernetes does not retry."""
    cluster.members(3)
    cluster.write("sleeps_to_drain", "9")
    cluster.write("status", json.dumps({"reasons": ["3 copies of slots are to change places", reason], "version": 1}))
    if not reason:
        (cluster.folder / "members").unlink()
    command = drain(1, "--set", "replicationFactor=1")
    command[4] = command[4].replace("max_wait_seconds=600", "max_wait_seconds=0")
    with pytest.raises(
        AssertionError, match=f"The drain is blocked.*{re.escape(reason)}" if reason else "no storage pod can be removed"
    ):
        cluster.run(command)


@pytest.mark.parametrize("pods_can_drain, more", [(True, []), (False, ["--set", f"rbac.create=false,{OWN_SECRETS}"])])
def test_nodes_that_reject_admin_requests_are_drained_by_their_pods(cluster, pods_can_drain, more):
    """This happens without a cluster secret. It requires that pods can read their replica count."""
    cluster.members(4)
    cluster.write("refused", f"vtctl: {addr(0)}: status 401: the admin token is needed")
    command = drain(3, *more)
    command[4] = command[4].replace("max_wait_seconds=600", "max_wait_seconds=0")
    if pods_can_drain:
        assert "drain its own node before it terminates" in cluster.run(command)
    else:
        with pytest.raises(AssertionError, match="The drain is blocked.*admin token"):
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
    """Returns the command of the Job that creates the cluster secret."""
    job = secret_job(template("vt-cluster", None, "--no-hooks"), "cluster")
    container = job["spec"]["template"]["spec"]["containers"][0]
    return [*container["command"], *container["args"]]


def secret_data(api):
    """Returns the content of the cluster's Secret."""
    return api.objects["Secret", SECRET]["stringData"]


def test_the_secret_is_created_once(cluster, kubernetes):
    cluster.run(make_secret())
    made = secret_data(kubernetes)
    assert set(made) == {"secret"} and len(made["secret"]) > 40
    metadata = kubernetes.objects["Secret", SECRET]["metadata"]
    assert metadata["annotations"]["helm.sh/resource-policy"] == "keep"
    assert "app.kubernetes.io/instance" not in metadata["labels"], "Argo CD would delete it"
    assert made["secret"] not in cluster.run(make_secret())
    assert secret_data(kubernetes) == made


@pytest.mark.parametrize("when", ["before", "after"])
def test_a_cluster_that_runs_without_a_secret_gets_one_without_an_outage(cluster, kubernetes, when):
    """The secret is optional until the next version. `kubectl apply` changes the StatefulSet before the Job runs."""
    statefulset(kubernetes, 3, generation=2 if when == "after" else 1)
    spec = kubernetes.objects["StatefulSet", PODS]["spec"]["template"]["spec"]
    container = spec["containers"][0]
    if when == "before":
        container["args"] = [flag for flag in container["args"] if "--cluster.secretFile" not in flag]
    cluster.run(make_secret())
    pod = find(template("vt-cluster"), "StatefulSet", "vtstorage")["spec"]["template"]["spec"]
    (variable,) = [entry for entry in pod["containers"][0]["env"] if entry["name"] == "VT_cluster_secretOptional"]
    assert secret_data(kubernetes)[variable["valueFrom"]["secretKeyRef"]["key"]] == "true"


@pytest.mark.parametrize("component, keys", [("archive", {"token", "live-token"}), ("query", {"token"})])
def test_tokens_are_created_once(cluster, kubernetes, component, keys):
    job = secret_job(template("vt-single", None, "--set", "archive.enabled=true"), component)
    container = job["spec"]["template"]["spec"]["containers"][0]
    tokens = []
    for _ in range(2):
        cluster.run([*container["command"], *container["args"]])
        tokens.append(dict(kubernetes.objects["Secret", f"traces-vt-single-{component}"]["stringData"]))
    assert tokens[0] == tokens[1] and set(tokens[0]) == keys and len(set(tokens[0].values())) == len(keys)


def test_a_new_cluster_requires_its_secret_from_the_start(cluster, kubernetes):
    """Also with `kubectl apply`, where the StatefulSet exists before the Job runs."""
    statefulset(kubernetes, 3, generation=1)
    cluster.run(make_secret())
    assert set(secret_data(kubernetes)) == {"secret"}


def test_no_secret_is_created_if_nodes_use_another_one(cluster, kubernetes):
    statefulset(kubernetes, 3)
    volumes = kubernetes.objects["StatefulSet", PODS]["spec"]["template"]["spec"]["volumes"]
    (secret_volume,) = [volume for volume in volumes if volume["name"] == "cluster-secret"]
    secret_volume["secret"]["secretName"] = "own"
    with pytest.raises(AssertionError, match="Set cluster.secretName to that Secret"):
        cluster.run(make_secret())
    assert ("Secret", SECRET) not in kubernetes.objects


@pytest.mark.parametrize("code, reason", [(401, "Unauthorized"), (403, "Forbidden"), (500, "InternalError")])
def test_no_secret_is_created_if_the_lookup_fails(cluster, kubernetes, code, reason):
    kubernetes.refusal = (code, reason)
    with pytest.raises(AssertionError, match="Cannot check whether"):
        cluster.run(make_secret())
    assert not kubernetes.calls


def test_a_surplus_pod_drains_its_node_before_terminating(cluster, kubernetes):
    """`kubectl apply` and `kubectl scale` run no Helm hooks."""
    cluster.members(5)
    statefulset(kubernetes, 3)
    cluster.run(leave(), POD_NAME=f"{PODS}-4")
    assert cluster.calls("drain") == [addr(4)]
    assert addr(4) not in (cluster.folder / "members").read_text()


def test_a_drain_continues_after_the_token_expires(cluster, kubernetes):
    """The token of a terminating pod is not renewed."""
    cluster.members(5)
    statefulset(kubernetes, 3)
    refusing = Api()
    refusing.refusal = (401, "Unauthorized")
    cluster.write("later", refusing.url())
    cluster.write("sleeps_to_drain", "3")
    cluster.run(leave("--set", "vtstorage.terminationGracePeriodSeconds=86400"), POD_NAME=f"{PODS}-4", SECONDS="5000")
    refusing.close()
    assert addr(4) not in (cluster.folder / "members").read_text()


def test_the_hook_returns_before_the_grace_period_ends(cluster, kubernetes):
    """Otherwise Kubernetes would kill the process."""
    cluster.members(5)
    cluster.write("sleeps_to_drain", "9")
    statefulset(kubernetes, 3)
    cluster.run(leave("--set", "vtstorage.drainTimeoutSeconds=600"), POD_NAME=f"{PODS}-4", SECONDS="600")
    assert addr(4) in (cluster.folder / "members").read_text()


@pytest.mark.parametrize("replicas", [3, 5])
def test_a_drained_pod_terminates_at_once(cluster, kubernetes, replicas):
    """Also if it will be recreated, after an upgrade was rolled back."""
    cluster.members(4)
    statefulset(kubernetes, replicas)
    cluster.run(leave(), POD_NAME=f"{PODS}-4")
    assert not cluster.calls("drain") and not cluster.slept()


def test_a_restarting_pod_waits_for_all_replicas(cluster, kubernetes):
    cluster.members(3)
    statefulset(kubernetes, 3)
    kubernetes.put("Namespace", "tracing")
    command = leave()
    with pytest.raises(AssertionError):
        cluster.run(command, POD_NAME=f"{PODS}-2")
    cluster.write("in_sync")
    cluster.run(command, POD_NAME=f"{PODS}-2")
    assert not cluster.calls("drain")


@pytest.mark.parametrize("gone", ["deleted", "being deleted", "scaled to nothing", "namespace"])
def test_pods_terminate_at_once_if_the_whole_cluster_is_removed(cluster, kubernetes, gone):
    cluster.members(3)
    if gone == "being deleted":
        statefulset(kubernetes, 3, deletionTimestamp="2026-01-01T00:00:00Z")
    elif gone == "scaled to nothing":
        statefulset(kubernetes, 0)
    elif gone == "namespace":
        statefulset(kubernetes, 3)
        kubernetes.put("Namespace", "tracing", metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"})
    cluster.run(leave(), POD_NAME=f"{PODS}-2", VTCTL_TLSSERVERNAME="vt")
    assert not cluster.slept() and not cluster.calls("drain")


@pytest.mark.parametrize("replicas", [2, 3])
def test_a_pod_terminates_at_once_if_no_cluster_has_formed(cluster, kubernetes, replicas):
    """As in a first installation where one pod cannot be scheduled. A surplus pod has nothing to drain."""
    cluster.without_cluster([0, 1, 2])
    statefulset(kubernetes, replicas)
    cluster.run(leave(), POD_NAME=f"{PODS}-2")
    assert not cluster.slept() and not cluster.calls("drain")


@pytest.mark.parametrize("replicas, drained", [(3, []), (2, [addr(2)])])
def test_a_member_with_an_empty_disk_does_not_wait_but_is_drained(cluster, kubernetes, replicas, drained):
    cluster.members(3)
    cluster.without_cluster([2])
    statefulset(kubernetes, replicas)
    cluster.run(leave(), POD_NAME=f"{PODS}-2")
    assert cluster.calls("drain") == drained


def test_the_job_has_nothing_to_drain_if_no_cluster_has_formed(cluster):
    """The third pod is pending, so it has no DNS name. If it runs and does not respond, it may hold data."""
    command = drain(2, "--set", "vtstorage.previousReplicaCount=3")
    cluster.without_cluster([0, 1])
    assert "have not formed a cluster" in cluster.run(command)
    cluster.write("names", addr(2).removesuffix(":10491"))
    with pytest.raises(AssertionError, match="Waiting for it before removing"):
        cluster.run(command)


@pytest.mark.parametrize("refusal", [(401, "Unauthorized"), (403, "Forbidden")])
def test_a_pod_without_permission_terminates_at_once_only_after_uninstall(cluster, kubernetes, refusal):
    """`helm uninstall` removes the permission with everything else. If only the Role was deleted, pods must still wait."""
    cluster.members(3)
    kubernetes.refusal = refusal
    with pytest.raises(AssertionError):
        cluster.run(leave(), POD_NAME=f"{PODS}-2")
    (cluster.folder / "slept").unlink()
    cluster.write("names", "kubernetes.default.svc")
    cluster.run(leave(), POD_NAME=f"{PODS}-2")
    assert not cluster.slept() and not cluster.calls("drain")


@pytest.mark.parametrize("answer, max_wait", [("whole", 3600), ("cut", 45), ("none", 45), ("500", 45)])
def test_the_wait_for_replicas_times_out(cluster, kubernetes, answer, max_wait):
    """The timeout is short if the pod cannot tell whether all pods are terminating."""
    cluster.members(3)
    statefulset(kubernetes, 3)
    kubernetes.cut = answer == "cut"
    if answer == "500":
        kubernetes.refusal = (500, "InternalError")
    if answer == "none":
        cluster.write("api", "http://127.0.0.1:1")
    cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS=str(max_wait))
    with pytest.raises(AssertionError):
        cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS=str(max_wait - 40))


def test_a_pod_does_not_wait_for_an_unresponsive_api(cluster):
    cluster.members(3)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        cluster.write("api", f"http://127.0.0.1:{silent.getsockname()[1]}")
        cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS="45")


def test_no_node_is_drained_unless_all_fit(cluster):
    cluster.members(6)
    cluster.write("dry_run", "status 409: the spans do not fit on the remaining nodes")
    with pytest.raises(AssertionError, match="do not fit"):
        cluster.run(drain(4))
    assert not cluster.calls("drain")


def test_a_rollback_reverses_running_and_finished_drains(cluster):
    cluster.members(5)
    cluster.write("members", *map(addr, range(4)))
    cluster.write("draining", addr(3))
    cluster.write("refusal", "status 503: this node was drained and has left the cluster")
    cluster.run(drain(5))
    assert cluster.calls("cancel-drain") == [addr(3), addr(4)]


def test_a_pod_cancels_its_drain_if_the_count_is_raised_again(cluster, kubernetes):
    cluster.members(5)
    statefulset(kubernetes, 3)
    raised = Api()
    statefulset(raised, 5)
    cluster.write("later", raised.url())
    cluster.write("sleeps_to_drain", "9")
    cluster.write("in_sync")
    cluster.run(leave(), POD_NAME=f"{PODS}-4")
    raised.close()
    assert cluster.calls("cancel-drain") == [addr(4)]


def test_a_pod_waits_only_briefly_if_its_node_rejects_the_request(cluster, kubernetes):
    """With a wrong admin token, an upgrade would take an hour per pod. A status that the node quotes from a peer does not count."""
    cluster.members(3)
    statefulset(kubernetes, 3)
    cluster.write("refusal", f"vtctl: {addr(0)}: status 503: the last answer of {addr(1)} was status 401")
    with pytest.raises(AssertionError):
        cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS="45")
    (cluster.folder / "slept").unlink()
    cluster.write("refusal", f"vtctl: {addr(0)}: status 401: credentials are required")
    cluster.run(leave(), POD_NAME=f"{PODS}-0", SECONDS="45")
    assert not cluster.slept()
