"""A fake of the parts of the Kubernetes API that Helm uses. It stores objects, and rejects the StatefulSet changes that Kubernetes rejects.
Jobs complete as soon as they are created. Nothing runs."""

import base64
import copy
import json
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

# Kinds and their resource names, by group and version.
KINDS = {
    "v1": {
        "ConfigMap": "configmaps",
        "Namespace": "namespaces",
        "Pod": "pods",
        "Secret": "secrets",
        "Service": "services",
        "ServiceAccount": "serviceaccounts",
    },
    "apps/v1": {"Deployment": "deployments", "StatefulSet": "statefulsets"},
    "batch/v1": {"Job": "jobs"},
    "autoscaling/v2": {"HorizontalPodAutoscaler": "horizontalpodautoscalers"},
    "gateway.networking.k8s.io/v1": {"HTTPRoute": "httproutes"},
    "networking.k8s.io/v1": {"Ingress": "ingresses"},
    "policy/v1": {"PodDisruptionBudget": "poddisruptionbudgets"},
    "rbac.authorization.k8s.io/v1": {"Role": "roles", "RoleBinding": "rolebindings"},
}
# The mutable fields of a StatefulSet's spec.
MUTABLE = {"replicas", "template", "updateStrategy", "persistentVolumeClaimRetentionPolicy", "minReadySeconds", "ordinals"}
# The merge keys of lists in a strategic merge patch.
MERGE_KEYS = {"ports": "containerPort", "volumeMounts": "mountPath", "topologySpreadConstraints": "topologyKey"}


class ApiError(Exception):
    """An error response."""

    def __init__(self, code, reason, message):
        super().__init__(message)
        self.code, self.reason = code, reason


def patched(value, patch, name=""):
    """Applies the subset of strategic merge patches that Helm generates."""
    if isinstance(patch, dict):
        result = copy.deepcopy(value) if isinstance(value, dict) and patch.get("$patch") != "replace" else {}
        for key, of in patch.items():
            if of is None:
                result.pop(key, None)
            elif not key.startswith("$"):
                result[key] = patched(result.get(key), of, key)
        return result
    merge_key = MERGE_KEYS.get(name, "name")
    if isinstance(patch, list) and patch and all(isinstance(of, dict) and merge_key in of for of in patch):
        result = {of[merge_key]: of for of in value or []}
        for of in patch:
            if of.get("$patch") == "delete":
                result.pop(of[merge_key], None)
            else:
                result[of[merge_key]] = patched(result.get(of[merge_key]), of)
        return list(result.values())
    return copy.deepcopy(patch)


def fields(message):
    """Returns the length-delimited fields of a protobuf message as (number, bytes)."""
    at = 0

    def number():
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at, value, shift = at + 1, value | (byte & 127) << shift, shift + 7
            if byte < 128:
                return value

    while at < len(message):
        tag = number()
        length = number()
        if tag & 7 == 2:
            yield tag >> 3, message[at : at + length]
            at += length


def secret(body):
    """Decodes a Secret from protobuf, in which Helm stores its releases."""
    raw = dict(fields(body.removeprefix(b"k8s\0")))[2]
    parts = list(fields(raw))
    metadata = list(fields(next(part for number, part in parts if number == 1)))
    pairs = [dict(fields(part)) for number, part in metadata if number == 11]
    return {
        "kind": "Secret",
        "apiVersion": "v1",
        "type": next(part for number, part in parts if number == 3).decode(),
        "metadata": {"name": dict(metadata)[1].decode(), "labels": {pair[1].decode(): pair[2].decode() for pair in pairs}},
        "data": {pair[1].decode(): base64.b64encode(pair[2]).decode() for pair in (dict(fields(p)) for n, p in parts if n == 2)},
    }


class Api:
    """The fake server.

    `calls` are the accepted changes, as (verb, kind, name). `hidden` has forbidden pairs such as ("get", "Pod"). A `refusal` such as (401,
    "Unauthorized") rejects every request, and `cut` truncates each response. `job` is the last Job that was created.
    """

    def __init__(self):
        self.objects, self.calls, self.hidden, self.lock = {}, [], set(), threading.RLock()
        self.refusal, self.cut, self.job = None, False, None
        api = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            # Send each response at once and in one piece.
            wbufsize = -1
            disable_nagle_algorithm = True

            def log_message(self, *_):
                pass

            def answer(self):
                length = int(self.headers.get("content-length", 0))
                body = self.rfile.read(length)
                # The options of a deletion do not matter here.
                body = b"" if self.command == "DELETE" else body
                body = secret(body) if body.startswith(b"k8s\0") else json.loads(body or b"null")
                url = urllib.parse.urlsplit(self.path)
                query = dict(urllib.parse.parse_qsl(url.query))
                try:
                    if api.refusal:
                        raise ApiError(*api.refusal, "as the test wants it")
                    code, answer = 200, api.answer(self.command, url.path, query, body)
                except ApiError as refused:
                    code = refused.code
                    answer = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code}
                    answer.update(reason=refused.reason, message=str(refused))
                # A watcher gets the current state from a list request.
                text = b"" if "watch" in query else json.dumps(answer, separators=(",", ":")).encode()
                self.send_response(code)
                self.send_header("content-type", "application/json")
                self.send_header("content-length", str(len(text)))
                self.end_headers()
                self.wfile.write(text[: len(text) // 2] if api.cut else text)
                self.close_connection = api.cut

            do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = answer

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()

    def url(self):
        return f"http://127.0.0.1:{self.server.server_port}"

    def kubeconfig(self):
        cluster = {"name": "c", "cluster": {"server": self.url()}}
        context = {"name": "c", "context": {"cluster": "c", "user": "u"}}
        return json.dumps(
            {"clusters": [cluster], "contexts": [context], "users": [{"name": "u", "user": {}}], "current-context": "c"}
        )

    def get(self, kind, name):
        """An object, or None."""
        with self.lock:
            return copy.deepcopy(self.objects.get((kind, name)))

    def put(self, kind, name, **fields):
        """Adds an object that Helm did not install."""
        with self.lock:
            self.objects[kind, name] = {"kind": kind, "metadata": {"name": name}, **fields}

    def answer(self, verb, path, query, body):
        found = discovery(path)
        if found is not None:
            return found
        parts = path.strip("/").split("/")
        version = parts[1] if parts[0] == "api" else "/".join(parts[1:3])
        rest = parts[2 if parts[0] == "api" else 3 :] or [""]
        if rest[0] == "namespaces" and len(rest) > 2:
            rest = rest[2:]
        kinds = {plural: kind for kind, plural in KINDS.get(version, {}).items()}
        if rest[0] not in kinds:
            raise ApiError(404, "NotFound", f"the server could not find {path}")
        with self.lock:
            return self.keep(verb, kinds[rest[0]], rest[1] if len(rest) > 1 else None, query, body)

    def keep(self, verb, kind, name, query, body):
        if verb == "GET" and ("get" if name else "list", kind) in self.hidden:
            raise ApiError(403, "Forbidden", f"{kind} is forbidden")
        if verb == "GET" and name is None:
            return self.list(kind, query)
        if verb == "POST":
            name = body["metadata"]["name"]
            if (kind, name) in self.objects:
                raise ApiError(409, "AlreadyExists", f"{kind} {name} already exists")
            return self.store("POST", kind, name, body)
        known = self.objects.get((kind, name))
        if known is None:
            raise ApiError(404, "NotFound", f"{kind} {name} not found")
        if verb == "GET":
            return known
        if verb == "DELETE":
            self.calls.append(("DELETE", kind, name))
            return self.objects.pop((kind, name))
        return self.store(verb, kind, name, patched(known, body) if verb == "PATCH" else body)

    def list(self, kind, query):
        selector = dict(pair.split("=", 1) for pair in query.get("labelSelector", "").split(",") if "=" in pair)
        fields = dict(pair.split("=", 1) for pair in query.get("fieldSelector", "").split(",") if "=" in pair)

        def fits(item):
            labels = item["metadata"].get("labels", {})
            return (
                selector.items() <= labels.items()
                and fields.get("metadata.name", item["metadata"]["name"]) == item["metadata"]["name"]
            )

        items = [item for (of, _), item in self.objects.items() if of == kind and fits(item)]
        return {"kind": f"{kind}List", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": items}

    def store(self, verb, kind, name, new):
        known = self.objects.get((kind, name), {})
        if kind == "StatefulSet" and known:
            old, now = known["spec"], new["spec"]
            changed = {key for key in old.keys() | now.keys() if old.get(key) != now.get(key)} - MUTABLE
            if changed:
                raise ApiError(422, "Invalid", f"updates to statefulset spec for {sorted(changed)} are forbidden")
        if kind == "Job":
            self.job = new
            new["status"] = {"succeeded": 1, "conditions": [{"type": "Complete", "status": "True"}]}
        metadata = new["metadata"]
        metadata.update(
            uid=name, resourceVersion="1", generation=metadata.get("generation", 0) + (known.get("spec") != new.get("spec"))
        )
        if not (kind == "Secret" and name.startswith("sh.helm.release")):
            self.calls.append((verb, kind, name))
        self.objects[kind, name] = new
        return new

    def roll_out(self):
        """Marks all workloads as fully rolled out."""
        with self.lock:
            for (kind, _), item in self.objects.items():
                if kind in KINDS["apps/v1"]:
                    count = item["spec"].get("replicas", 1)
                    item["status"] = {
                        "observedGeneration": item["metadata"]["generation"],
                        "replicas": count,
                        "updatedReplicas": count,
                    }


def discovery(path):
    """Returns the API discovery documents."""
    if path == "/version":
        return {"major": "1", "minor": "31", "gitVersion": "v1.31.0"}
    if path == "/api":
        return {"kind": "APIVersions", "versions": ["v1"]}
    if path == "/apis":
        groups = []
        for version in KINDS:
            if "/" in version:
                name, number = version.split("/")
                this = {"groupVersion": version, "version": number}
                groups.append({"name": name, "versions": [this], "preferredVersion": this})
        return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}
    if path == "/openapi/v3":
        folders = [("api/" if version == "v1" else "apis/") + version for version in KINDS]
        return {"paths": {folder: {"serverRelativeURL": f"/openapi/v3/{folder}"} for folder in folders}}
    if path.startswith("/openapi/v3/"):
        return openapi(path.removeprefix("/openapi/v3/apis/").removeprefix("/openapi/v3/api/"))
    version = path.removeprefix("/apis/").removeprefix("/api/")
    if version in KINDS:
        verbs = ["create", "delete", "get", "list", "patch", "update", "watch"]
        resources = [
            {"name": plural, "singularName": kind.lower(), "namespaced": kind != "Namespace", "kind": kind, "verbs": verbs}
            for kind, plural in KINDS[version].items()
        ]
        return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version, "resources": resources}
    return None


def openapi(version):
    """Declares server-side field validation for all kinds, so that clients need no schema."""
    group, _, number = version.rpartition("/")
    paths = {}
    for kind, plural in KINDS[version].items():
        of = {"group": group, "version": number, "kind": kind}
        patch = {
            "parameters": [{"name": "fieldValidation", "in": "query"}],
            "x-kubernetes-group-version-kind": of,
            "responses": {},
        }
        paths[f"/{plural}/{{name}}"] = {"patch": patch}
    return {"openapi": "3.0.0", "info": {"title": "Kubernetes", "version": "1"}, "paths": paths}
