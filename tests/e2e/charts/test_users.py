"""Tests the values for users, providers and the audit log, and an SSO login across the default chart's two select nodes with the values of
docs/security/sso-providers.md."""

import base64
import hashlib
import http.client
import http.server
import json
import os
import pathlib
import re
import subprocess
import threading
import time
import tomllib
import urllib.parse

import kubernetes_validate
import pytest
import yaml
from rendered import BINARIES, HELM, find, template

TIMEOUT_SECONDS = 60
CLIENT_SECRET = "of the client"
# An RSA key that needs no library: both numbers are prime.
P, Q, E = 2**1279 - 1, 2**2203 - 1, 65537
SHA256_INFO = bytes.fromhex("3031300d060960864801650304020105000420")


def documented():
    """Returns the values from the manual, with digests in place of its placeholders."""
    page = HELM.parents[1] / "docs" / "security" / "sso-providers.md"
    text = re.findall(r"```yaml\n(.*?)```", page.read_text(), re.DOTALL)[-1]
    return yaml.safe_load(
        re.sub(r"SHA-256 OF THE (\w+) TOKEN", lambda found: hashlib.sha256(found[1].encode()).hexdigest(), text)
    )


def arguments(folder, values):
    (folder / "values.yaml").write_text(yaml.safe_dump(values))
    return "--values", str(folder / "values.yaml")


def pod(objects, kind, component):
    return find(objects, kind, component)["spec"]["template"]["spec"]


def mounted(objects, spec, others):
    """Returns the files that a pod sees, by path. `others` are the Secrets that the chart does not create."""
    made = {o["metadata"]["name"]: o for o in objects if o["kind"] in ("Secret", "ConfigMap")}
    volumes, files = {volume["name"]: volume for volume in spec["volumes"]}, {}
    for mount in spec["containers"][0]["volumeMounts"]:
        volume = volumes.get(mount["name"], {})
        if name := volume.get("secret", {}).get("secretName"):
            data = others.get(name) or {key: base64.b64decode(text).decode() for key, text in made[name]["data"].items()}
        else:
            data = made[volume["configMap"]["name"]]["data"] if "configMap" in volume else {}
        files |= {f"{mount['mountPath']}/{key}": text for key, text in data.items()}
    return files


OTHERS = {
    "vt-keycloak": {"secret": CLIENT_SECRET},
    "vt-archive": {"token": "ARCHIVE-ADMIN\n", "live-token": "LIVE\n"},
    "vt-operator": {"token": "ADMIN"},
    "traces-vt-cluster-query": {"token": "the token of all queries"},
    "traces-vt-single-query": {"token": "the token of all queries"},
    "traces-vt-cluster-cluster": {"secret": "of all nodes"},
}


def test_each_pod_has_the_files_that_it_reads_and_no_other_secret(tmp_path):
    values = documented() | {"prices": {"config": "# none\n"}}
    values["auth"]["providers"][0]["caCertificate"] = "PEM"
    objects = template("vt-cluster", None, *arguments(tmp_path, values))
    for o in objects:
        kubernetes_validate.validate(o, "1.31", strict=True)
    for kind, component, own in [
        ("Deployment", "vtselect", {"client-secret-0/secret", "tenants/tenants.toml", "prices/prices.toml"}),
        ("Deployment", "vtinsert", {"tenants/tenants.toml"}),
        ("StatefulSet", "vtstorage", {"operator/token"}),
    ]:
        spec = pod(objects, kind, component)
        files, flags = mounted(objects, spec, OTHERS), spec["containers"][0]["args"]
        assert set(files) == {f"/etc/vt/{name}" for name in own | {"auth/auth.toml", "auth/ca-0.pem", "cluster/secret"}}
        assert {flag.split("=")[1] for flag in flags if ".config=" in flag} == {path for path in files if path.endswith(".toml")}
        assert "--audit.log=stdout" in flags
        assert files[tomllib.loads(files["/etc/vt/auth/auth.toml"])["provider"][0]["ca_file"]] == "PEM"
    assert "--bearerTokenFile=/etc/vt/operator/token" in str(find(objects, "Job", "vtstorage-drain"))


@pytest.mark.parametrize(
    "change, message",
    [
        (lambda values: values["auth"].update(secretName="ours"), "cannot be combined"),
        (lambda values: values["auth"].pop("publicUrl"), "needs auth.publicUrl"),
        (lambda values: values["auth"].pop("grants"), "has no grant for the provider"),
        (lambda values: values["auth"]["grants"][0].update(provider="keycloack"), "the provider keycloack"),
        (lambda values: values["auth"]["providers"][0].update(clientId="vt"), "clientId"),
        (lambda values: values["auth"]["users"].pop(0), "no user can drain"),
        (lambda values: values.update(rbac={"create": False}), "needs cluster.secretName"),
    ],
)
def test_values_that_prevent_login_are_rejected(tmp_path, change, message):
    values = documented()
    change(values)
    done = subprocess.run(["helm", "template", HELM / "vt-cluster", *arguments(tmp_path, values)], capture_output=True, text=True)
    assert done.returncode != 0 and message in done.stderr, done.stderr


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def as_bytes(number):
    return number.to_bytes((number.bit_length() + 7) // 8, "big")


def signed(claims):
    text = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
    length, digest = len(as_bytes(P * Q)), SHA256_INFO + hashlib.sha256(text.encode()).digest()
    padded = b"\0\1" + b"\xff" * (length - len(digest) - 3) + b"\0" + digest
    signature = pow(int.from_bytes(padded, "big"), pow(E, -1, (P - 1) * (Q - 1)), P * Q)
    return f"{text}.{encoded(signature.to_bytes(length, 'big'))}"


class Provider(http.server.BaseHTTPRequestHandler):
    """Issues an ID token for `server.auth_params`, the parameters of the browser's authorization request."""

    def do_GET(self):
        issuer = self.server.issuer
        places = {"authorization_endpoint": "auth", "token_endpoint": "token", "jwks_uri": "keys"}
        keys = {"keys": [{"kty": "RSA", "n": encoded(as_bytes(P * Q)), "e": encoded(as_bytes(E))}]}
        self.answer(
            200, keys if self.path == "/keys" else {"issuer": issuer} | {key: f"{issuer}/{path}" for key, path in places.items()}
        )

    def do_POST(self):
        form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        client = urllib.parse.unquote_plus(base64.b64decode(self.headers["Authorization"].split()[1]).decode())
        auth_params, now = self.server.auth_params, int(time.time())
        challenge = encoded(hashlib.sha256(form["code_verifier"].encode()).digest())
        if (client, challenge) != (f"vt:{CLIENT_SECRET}", auth_params["code_challenge"]):
            return self.answer(400, {"error": "invalid_grant"})
        claims = {
            "iss": self.server.issuer,
            "aud": "vt",
            "sub": "ann",
            "iat": now,
            "exp": now + 600,
            "nonce": auth_params["nonce"],
        }
        return self.answer(200, {"id_token": signed(claims | {"groups": ["/teams/shop"]})})

    def answer(self, status, value):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def provider():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Provider) as server:
        server.issuer = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


class Pod:
    """A pod's process, on a free port and with its files below `root`."""

    def __init__(self, objects, spec, root, flags):
        def moved(text):
            return text.replace("/etc/vt/", f"{root}/etc/vt/").replace("/dev/shm/", f"{root}/")

        root.mkdir(parents=True, exist_ok=True)
        for path, text in mounted(objects, spec, OTHERS).items():
            pathlib.Path(moved(path)).parent.mkdir(parents=True, exist_ok=True)
            pathlib.Path(moved(path)).write_text(moved(text))
        container = spec["containers"][0]
        flags = dict(moved(flag).split("=", 1) for flag in container["args"]) | {"--httpListenAddr": "127.0.0.1:0"} | flags
        *wrapper, program = map(moved, container["command"])
        command = [*wrapper, BINARIES / pathlib.Path(program).name, *(f"{name}={value}" for name, value in flags.items())]
        self.log, self.output = root / "log", root / "output"
        environment = {name: value for name, value in os.environ.items() if not name.startswith("VT_")}
        with self.log.open("w") as log, self.output.open("w") as output:
            self.process = subprocess.Popen(command, stdout=output, stderr=log, stdin=subprocess.DEVNULL, env=environment)

    def addr(self):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not (found := re.search(r'"listener":"http","addr":"([^"]+)"', self.log.read_text())):
            assert self.process.poll() is None and time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.05)
        return found[1]

    def get(self, path, cookies):
        """Returns the response and its body. Sends `cookies`, and updates them from the response."""
        connection = http.client.HTTPConnection(self.addr(), timeout=TIMEOUT_SECONDS)
        connection.request("GET", path, headers={"Cookie": "; ".join(f"{name}={value}" for name, value in cookies.items())})
        answer = connection.getresponse()
        cookies.update(cookie.split(";")[0].split("=", 1) for cookie in answer.headers.get_all("Set-Cookie", []))
        return answer, answer.read().decode()


@pytest.fixture
def start(tmp_path):
    pods = []

    def started(objects, spec, flags):
        pods.append(Pod(objects, spec, tmp_path / f"pod-{len(pods)}", flags))
        return pods[-1]

    yield started
    for running in pods:
        running.process.kill()
        running.process.wait()


def log_in(provider, begins, ends):
    """Returns the cookies of a logged-in browser."""
    cookies = {}
    answer, body = begins.get("/select/ui/session/keycloak", cookies)
    assert answer.headers.get("Location", "").startswith(f"{provider.issuer}/auth?"), body
    provider.auth_params = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(answer.headers["Location"]).query))
    back = provider.auth_params["redirect_uri"].removeprefix("https://traces.example")
    ends.get(f"{back}?{urllib.parse.urlencode({'code': 'once', 'state': provider.auth_params['state']})}", cookies)
    line = json.loads(ends.output.read_text())
    assert (line["event"]["action"], line["event"]["outcome"], line["user"]["name"]) == ("sign-in", "success", "keycloak:ann"), (
        line
    )
    return cookies


@pytest.mark.binaries
def test_a_login_can_finish_on_another_select_node(tmp_path, provider, start):
    values = documented()
    values["auth"]["providers"][0]["issuer"] = provider.issuer
    objects = template("vt-cluster", None, *arguments(tmp_path, values))
    spec = pod(objects, "Deployment", "vtselect")
    # Sessions are checked against the sign-outs that the storage nodes keep.
    secret = tmp_path / "secret"
    secret.write_text(OTHERS["traces-vt-cluster-cluster"]["secret"])
    paths = {"--storageDataPath": tmp_path / "data", "--cluster.secretFile": secret}
    flags = ["--replicationFactor=1", "--debug.slots=4", "--loggerFormat=json"]
    container = {"command": ["vtstorage"], "args": flags, "volumeMounts": []}
    storage = {"--storageNode": start(objects, {"volumes": [], "containers": [container]}, paths).addr()}
    one, other = (start(objects, spec, storage) for _ in range(find(objects, "Deployment", "vtselect")["spec"]["replicas"]))
    cookies = log_in(provider, one, other)
    for node in (one, other):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while (response := node.get("/select/ui/about", cookies))[0].status == 503:
            assert time.monotonic() < deadline, response[1]
            time.sleep(0.1)
        about = json.loads(response[1])
        assert (about["user"], about["tenants"]) == ("keycloak:ann", [{"id": "1:0", "name": "shop"}])


@pytest.mark.binaries
def test_a_single_node_accepts_the_same_values(tmp_path, provider, start):
    values = {key: value for key, value in documented().items() if key != "vtselect"}
    values["auth"]["providers"][0]["issuer"] = provider.issuer
    values["usage"] = {"gigabytePrice": 0.08, "currency": "EUR"}
    del values["auth"]["operatorSecretName"], values["auth"]["users"]
    objects = template("vt-single", None, *arguments(tmp_path, values))
    node = start(
        objects, pod(objects, "StatefulSet", "server"), {"--storageDataPath": tmp_path / "data", "--otlpGRPCListenAddr": ""}
    )
    answer, usage = node.get("/select/usage", log_in(provider, node, node))
    assert answer.status == 200 and "0.08" in usage and "EUR" in usage, usage
