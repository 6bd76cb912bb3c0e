#!/usr/bin/env -S python3 -B
"""Rehearses operations in the Kubernetes cluster that kubectl points to. Needs kubectl, helm and openssl.

It installs a chart with TLS and users in a new namespace, and sends spans. It can then upgrade from an earlier chart. In a cluster, it rolls
back a scale-down and deletes all storage pods at once. Finally it waits for a scheduled backup, deletes the volumes, restores in the same
place and takes over. After each step, every acknowledged span must be there exactly once.

Credentials for the backup location come from the environment, under the names in docs/data/object-stores.md.
"""

import argparse
import collections
import contextlib
import hashlib
import json
import os
import pathlib
import re
import secrets
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, NoReturn

Json = dict[str, Any]
CHARTS = pathlib.Path(__file__).resolve().parents[1] / "deploy" / "helm"
# The release's name, and the prefix of its objects.
RELEASE = "drill"
BATCH_SPANS = 500
CREDENTIALS = {
    "s3": ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
    "gs": ["GOOGLE_SERVICE_ACCOUNT_KEY"],
    "az": ["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_SAS_TOKEN"],
}


@dataclass(frozen=True)
class ChartComponents:
    insert: str
    select: str
    storage: str


COMPONENTS = {
    "vt-cluster": ChartComponents("vtinsert", "vtselect", "vtstorage"),
    "vt-single": ChartComponents("server", "server", "server"),
}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("url", help="s3://BUCKET/PREFIX, gs://… or az://…. Each run writes to a new folder below it")
    add("--endpoint", default="", help="the object store's endpoint, as the pods reach it")
    add("--region", default="", help="the region of an S3 bucket")
    add("--chart", choices=COMPONENTS, default="vt-cluster")
    add("--values", action="append", default=[], metavar="FILE", help="more values, such as the image registry or storage class")
    add("--upgrade-from", type=pathlib.Path, metavar="CHART", help="install this earlier chart first, with its own image")
    add("--spans", type=int, default=100_000, help="the number of spans to send before the backup")
    add("--timeout", type=int, default=900, metavar="SECONDS", help="the time limit of each step")
    add("--helm", default="helm", help="the Helm binary")
    add("--yes", action="store_true", help="run the drill. Without it, only print what it would do")
    options = parser.parse_args()
    if options.url.partition("://")[0] not in CREDENTIALS:
        parser.error("the URL must begin with s3://, gs:// or az://")
    if options.spans < 1:
        parser.error("--spans must be at least 1")
    return options


def die(reason: str) -> NoReturn:
    raise SystemExit(f"drill: {reason}")


def report(step: str) -> None:
    print(time.strftime("%H:%M:%S"), step, flush=True)


def run(*command: object, stdin: str = "") -> str:
    words = list(map(str, command))
    try:
        done = subprocess.run(words, input=stdin, capture_output=True, text=True)
    except FileNotFoundError:
        die(f"{words[0]} is not installed")
    if done.returncode:
        die(f"`{' '.join(words)}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout


class ServiceClient:
    """Calls a service over TLS through a forwarded port."""

    def __init__(self, port: str, ca_file: pathlib.Path, token: str) -> None:
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca_file))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        self.url = f"https://localhost:{port}"
        self.token = token

    def post(self, path: str, content_type: str, body: str) -> bytes:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        try:
            with self.opener.open(urllib.request.Request(self.url + path, body.encode(), headers), timeout=120) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            die(f"{path}: status {error.code}: {error.read().decode(errors='replace')}")
        except OSError as error:
            die(f"{path}: {error}")

    def send_spans(self, name: str, count: int) -> list[str]:
        """Sends spans with this name, and returns their ids once they are acknowledged."""
        now = time.time_ns()
        common = {"name": name, "startTimeUnixNano": str(now), "endTimeUnixNano": str(now + 1_000_000)}
        spans = [{"traceId": secrets.token_hex(16), "spanId": secrets.token_hex(8), **common} for _ in range(count)]
        resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "drill"}}]}
        request = {"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}
        response = json.loads(self.post("/v1/traces", "application/json", json.dumps(request)))
        if int(response.get("partialSuccess", {}).get("rejectedSpans", 0)):
            die(f"spans were rejected: {response}")
        return [span["spanId"] for span in spans]

    def span_ids(self, name: str) -> list[str]:
        query = urllib.parse.urlencode({"query": f"name:={name} | fields span_id"})
        lines = self.post("/select/logsql/query", "application/x-www-form-urlencoded", query).splitlines()
        return [json.loads(line)["span_id"] for line in lines]


class Installation:
    """A release in a namespace of its own."""

    def __init__(self, options: argparse.Namespace, context: str, namespace: str, folder: pathlib.Path) -> None:
        self.options = options
        self.namespace = namespace
        self.folder = folder
        self.components = COMPONENTS[options.chart]
        self.token = secrets.token_hex(32)
        # The context is fixed, so that switching it meanwhile cannot redirect the drill.
        self.kubectl = ["kubectl", f"--context={context}", f"--namespace={namespace}"]
        self.helm = [options.helm, f"--kube-context={context}", f"--namespace={namespace}"]
        self.timeout = f"--timeout={options.timeout}s"
        self.values: Json = {}

    def create_secret(self, name: str, data: dict[str, str]) -> str:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        run(*self.kubectl, "create", "--filename=-", stdin=json.dumps(secret))
        return name

    def create_certificate(self) -> str:
        """Returns the name of a Secret with a certificate from a new CA."""
        # The domain may differ from cluster.local, so the names are taken from the manifests.
        rendered = run(*self.helm, "template", *self.chart_arguments({}))
        hosts = set(re.findall(rf"{RELEASE}-[a-z]+\.{self.namespace}\.svc\.[a-z0-9.-]+", rendered))
        names = ",".join(f"DNS:{name}" for name in ["localhost", *hosts, *(f"*.{host}" for host in hosts)])
        ca_key, ca, key, certificate = (self.folder / name for name in ("ca.key", "ca.crt", "tls.key", "tls.crt"))
        request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]
        run(*request, "-subj", "/CN=drill-ca", "-keyout", ca_key, "-out", ca, "-addext", "keyUsage=keyCertSign")
        extensions = ["basicConstraints=CA:FALSE", "extendedKeyUsage=serverAuth,clientAuth", f"subjectAltName={names}"]
        signing = ["-CA", ca, "-CAkey", ca_key, *(word for extension in extensions for word in ("-addext", extension))]
        run(*request, "-subj", "/CN=drill", "-keyout", key, "-out", certificate, *signing)
        return self.create_secret("drill-tls", {path.name: path.read_text() for path in (ca, key, certificate)})

    def chart_arguments(self, changes: Json, chart: pathlib.Path | None = None) -> list[object]:
        files = list(self.options.values)
        for name, values in [("values", {"fullnameOverride": RELEASE, "nameOverride": "", **self.values}), ("changes", changes)]:
            files.append(self.folder / f"{name}.json")
            files[-1].write_text(json.dumps(values))
        return [RELEASE, chart or CHARTS / self.options.chart, *(f"--values={path}" for path in files)]

    def install(self, url: str) -> None:
        # --values may name the locations of a real installation. The drill must not write to them, or expire their backups.
        backup: Json = {"url": url, "endpoint": self.options.endpoint, "region": self.options.region, "schedule": ""}
        backup |= {"keepLast": 0, "keepWithin": "", "restoreFrom": ""}
        names = CREDENTIALS[self.options.url.partition("://")[0]]
        if credentials := {name: os.environ[name] for name in names if name in os.environ}:
            backup["secretName"] = self.create_secret("drill-backup", credentials)
        digest = hashlib.sha256(self.token.encode()).hexdigest()
        user = {"name": "drill", "token_sha256": digest, "permissions": ["admin", "insert", "select"], "tenants": ["*"]}
        auth = {"users": [user], "operatorSecretName": self.create_secret("drill-operator", {"token": self.token})}
        self.values = {
            "tls": {"secretName": self.create_certificate()},
            "auth": auth,
            "backup": backup,
            "bucket": {"url": "", "adopt": ""},
        }
        self.apply({}, self.options.upgrade_from)

    def apply(self, changes: Json, chart: pathlib.Path | None = None) -> None:
        run(*self.helm, "upgrade", "--install", *self.chart_arguments(changes, chart), "--wait", self.timeout)
        run(*self.kubectl, "rollout", "status", f"statefulset/{RELEASE}-{self.components.storage}", self.timeout)

    def wait_until(self, description: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + self.options.timeout
        while not condition():
            if time.monotonic() > deadline:
                die(f"timed out waiting until {description}")
            time.sleep(2)

    def member_states(self) -> list[str]:
        return [member["state"] for member in json.loads(self.vtctl("members", "--json"))["members"]]

    def check_spans(self, acknowledged: list[str]) -> None:
        with self.client(self.components.select) as select:
            found = collections.Counter(select.span_ids("before"))
        expected = collections.Counter(acknowledged)
        if found != expected:
            die(
                f"of {len(acknowledged)} spans, {(expected - found).total()} are missing and {(found - expected).total()} are extra"
            )
        report(f"All {len(acknowledged)} spans are there")

    def delete_namespace(self) -> None:
        run(*self.kubectl, "delete", "namespace", self.namespace, "--wait=false")
        deadline = time.monotonic() + self.options.timeout
        while run(*self.kubectl, "get", "namespace", self.namespace, "--ignore-not-found"):
            if time.monotonic() > deadline:
                die(f"the namespace {self.namespace} is still terminating")
            time.sleep(5)
            # While pods stop, Kubernetes checks again only after half their grace period, or when the namespace changes.
            annotate = [*self.kubectl, "annotate", "namespace", self.namespace, f"recheck={time.time()}", "--overwrite"]
            # This fails if the namespace is gone by now.
            subprocess.run(annotate, capture_output=True, check=False)

    def vtctl(self, *command: str) -> str:
        return run(*self.kubectl, "exec", f"{RELEASE}-{self.components.storage}-0", "--", "vtctl", *command)

    def backup_jobs(self) -> dict[str, Json]:
        """Returns the status of each Job that the CronJob has started, by name."""
        jobs = json.loads(run(*self.kubectl, "get", "jobs", "--output=json"))["items"]
        return {job["metadata"]["name"]: job["status"] for job in jobs if job["metadata"]["name"].startswith(f"{RELEASE}-backup")}

    @contextlib.contextmanager
    def client(self, component: str) -> Iterator[ServiceClient]:
        command = [*self.kubectl, "port-forward", f"service/{RELEASE}-{component}", ":http"]
        log = self.folder / f"{component}.log"
        # A pipe would fill up, because kubectl prints a line for each connection.
        with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as forwarder:
            try:
                deadline = time.monotonic() + self.options.timeout
                while not (port := re.search(r"Forwarding from 127\.0\.0\.1:(\d+) ", log.read_text())):
                    if forwarder.poll() is not None or time.monotonic() > deadline:
                        die(f"cannot forward a port to {component}: {log.read_text()}")
                    time.sleep(0.1)
                yield ServiceClient(port[1], self.folder / "ca.crt", self.token)
            finally:
                forwarder.terminate()


@contextlib.contextmanager
def installation(options: argparse.Namespace, context: str, namespace: str) -> Iterator[Installation]:
    """Creates a namespace, and deletes it at the end. After a failure it is kept for inspection."""
    with tempfile.TemporaryDirectory() as folder:
        created = Installation(options, context, namespace, pathlib.Path(folder))
        # This fails if the namespace exists, so only a new one is ever deleted.
        run(*created.kubectl, "create", "namespace", namespace)
        try:
            yield created
        except BaseException:
            report(f"The namespace is kept. To remove it: kubectl --context={context} delete namespace {namespace}")
            raise
        report(f"Deleting the namespace {namespace}")
        created.delete_namespace()


def load(release: Installation) -> list[str]:
    """Returns the ids of the acknowledged spans."""
    acknowledged: list[str] = []
    with release.client(release.components.insert) as insert:
        while remaining := release.options.spans - len(acknowledged):
            acknowledged += insert.send_spans("before", min(BATCH_SPANS, remaining))
    return acknowledged


def roll_back_scale_down(release: Installation, drain_ends: bool) -> None:
    """Helm gives up on a drain. It is rolled back while that runs, or after the node has left."""
    count = len(release.member_states())
    release.vtctl("transfers", "pause")
    smaller = release.chart_arguments({"vtstorage": {"replicaCount": count - 1}})
    upgrade = subprocess.run([*release.helm, "upgrade", *map(str, smaller), "--timeout=10s"], capture_output=True, text=True)
    if "pre-upgrade hooks failed" not in upgrade.stderr:
        die(f"the scale-down did not time out in its drain: {upgrade.stderr}")
    release.wait_until("a node is being drained", lambda: "draining" in release.member_states())
    if drain_ends:
        release.vtctl("transfers", "resume")
        release.wait_until("the node has left", lambda: len(release.member_states()) < count)
    run(*release.helm, "rollback", RELEASE, "--wait", release.timeout)
    release.vtctl("transfers", "resume")
    release.vtctl("get", f"/cluster/in_sync?wait={release.options.timeout}s")
    if release.member_states() != ["active"] * count:
        die(f"after the rollback, the members are {release.member_states()}")


def delete_all_storage_pods(release: Installation) -> None:
    selector = "--selector=app.kubernetes.io/component=vtstorage"

    def list_pods() -> list[Json]:
        return json.loads(run(*release.kubectl, "get", "pods", selector, "--output=json"))["items"]

    def are_replaced() -> bool:
        running = [
            pod for pod in list_pods() if any("running" in item["state"] for item in pod["status"].get("containerStatuses", []))
        ]
        if len(running) < len(old) - 1:
            die("several storage pods have stopped at the same time")
        return len({pod["metadata"]["uid"] for pod in running} - old) == len(old)

    old = {pod["metadata"]["uid"] for pod in list_pods()}
    run(*release.kubectl, "delete", "pods", selector, "--wait=false")
    release.wait_until("all storage pods are replaced", are_replaced)
    run(*release.kubectl, "wait", "pods", selector, "--for=condition=Ready", release.timeout)


def back_up_under_load(release: Installation) -> None:
    release.apply({"backup": {"schedule": "* * * * *"}})
    with release.client(release.components.insert) as insert:

        def is_backed_up() -> bool:
            insert.send_spans("during", BATCH_SPANS)
            return any(status.get("succeeded") for status in release.backup_jobs().values())

        release.wait_until("a scheduled backup has succeeded", is_backed_up)
    release.apply({})
    print(release.vtctl("backup", "list") + release.vtctl("backup", "verify"), flush=True)


def restore_in_place(release: Installation, url: str) -> None:
    """The steps in docs/operate/kubernetes-restore.md. The takeover only warns if its backup fails, so that is checked."""
    selector = f"--selector=app.kubernetes.io/instance={RELEASE},app.kubernetes.io/name={release.options.chart}"
    run(*release.kubectl, "delete", "statefulset,deployment,pvc", selector, "--cascade=foreground", release.timeout)
    release.apply({"backup": {"restoreFrom": f"{url}/latest"}})
    print(release.vtctl("take-over", "--yes"), flush=True)
    listed = json.loads(release.vtctl("backup", "list", "--json"))
    if not any(backup["deployment"] == listed["deployment"] and backup["state"] == "complete" for backup in listed["backups"]):
        die("the takeover has created no backup")
    run(*release.helm, "test", RELEASE, "--logs", release.timeout)


def main() -> None:
    options = arguments()
    context = run("kubectl", "config", "current-context").strip()
    name = f"vt-drill-{secrets.token_hex(4)}"
    url = f"{options.url.rstrip('/')}/{name}"
    print(f"The drill creates and deletes the namespace {name} in the context {context}, and writes backups to {url}.")
    if not options.yes:
        die("nothing was changed. Run it again with --yes")
    with installation(options, context, name) as release:
        report(f"Installing {options.chart} in {name}")
        release.install(url)
        acknowledged = load(release)
        steps: dict[str, Callable[[], None]] = {}
        if options.upgrade_from:
            steps["Upgrading"] = lambda: release.apply({})
        if (
            options.chart == "vt-cluster"
            and len(release.member_states()) > json.loads(release.vtctl("settings", "--json"))["replication_factor"]
        ):
            steps["Rolling back a running drain"] = lambda: roll_back_scale_down(release, drain_ends=False)
            steps["Rolling back a finished drain"] = lambda: roll_back_scale_down(release, drain_ends=True)
            steps["Deleting all storage pods at once"] = lambda: delete_all_storage_pods(release)
        steps["Waiting for a scheduled backup, under load"] = lambda: back_up_under_load(release)
        steps["Deleting the volumes, and restoring"] = lambda: restore_in_place(release, url)
        for title, step in steps.items():
            report(title)
            step()
            release.check_spans(acknowledged)
    report(f"The drill has passed. You can delete {url}")


if __name__ == "__main__":
    main()
