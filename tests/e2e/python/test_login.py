"""`vtctl login` and OAuth discovery against a mock identity provider."""

import base64
import json
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import pytest
from backend import TIMEOUT_SECONDS, Backend
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from vtctl import Vtctl

PUBLIC_URL = "https://traces.invalid/vt"
METADATA_PATH = "/.well-known/oauth-protected-resource"


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class MockProvider(ThreadingHTTPServer):
    """Confirms every device code, and accepts each refresh token once."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), ProviderHandler)
        self.issuer = f"http://127.0.0.1:{self.server_port}"
        self.key = Ed25519PrivateKey.generate()
        self.group = "shop"
        self.issued = 0
        self.refresh_tokens: set[str] = set()

    def token(self, age: int = 0) -> str:
        issued_at = int(time.time()) - age
        claims = {"iss": self.issuer, "aud": "vtctl", "sub": "ann", "groups": [self.group], "jti": self.issued}
        parts = [{"alg": "EdDSA", "kid": "k"}, {**claims, "iat": issued_at, "exp": issued_at + 600}]
        signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{encoded(self.key.sign(signed.encode()))}"

    def respond(self, path: str, form: dict[str, str]) -> tuple[int, dict[str, Any]]:
        if path == "/keys":
            return 200, {
                "keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": encoded(self.key.public_key().public_bytes_raw())}]
            }
        if path == "/device":
            return 200, {
                "device_code": "d",
                "user_code": "AB-CD",
                "verification_uri": self.issuer,
                "expires_in": 60,
                "interval": 1,
            }
        if path == "/revoke":
            self.refresh_tokens.remove(form["token"])
            return 200, {}
        if path == "/token":
            return self.issue(form)
        paths = {
            "jwks_uri": "keys",
            "token_endpoint": "token",
            "device_authorization_endpoint": "device",
            "revocation_endpoint": "revoke",
        }
        return 200, {"issuer": self.issuer, **{name: f"{self.issuer}/{path}" for name, path in paths.items()}}

    def issue(self, form: dict[str, str]) -> tuple[int, dict[str, Any]]:
        if form["grant_type"] == "refresh_token":
            if form["refresh_token"] not in self.refresh_tokens:
                return 400, {"error": "invalid_grant"}
            self.refresh_tokens.remove(form["refresh_token"])
        self.issued += 1
        self.refresh_tokens.add(f"refresh-{self.issued}")
        return 200, {"access_token": "opaque", "id_token": self.token(), "refresh_token": f"refresh-{self.issued}"}


class MockGoogle(MockProvider):
    """Has Google's deviations from RFC 8628."""

    def respond(self, path: str, form: dict[str, str]) -> tuple[int, dict[str, Any]]:
        if path == "/token" and form.get("client_secret") != "known":
            return 400, {"error": "invalid_request", "error_description": "Missing required parameter: client_secret"}
        status, response = super().respond(path, form)
        if path == "/device":
            response["verification_url"] = response.pop("verification_uri")
        return status, response


class ProviderHandler(BaseHTTPRequestHandler):
    server: MockProvider

    def do_GET(self) -> None:
        form = dict(parse_qsl(self.rfile.read(int(self.headers.get("content-length", 0))).decode()))
        status, response = self.server.respond(self.path, form)
        body = json.dumps(response).encode()
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()


@pytest.fixture(scope="module")
def provider() -> Iterator[MockProvider]:
    with MockProvider() as provider:
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        yield provider
        provider.shutdown()


@pytest.fixture(scope="module")
def server(provider: MockProvider, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Backend]:
    directory = tmp_path_factory.mktemp("login")
    (directory / "users.toml").write_text(
        f'public_url = "{PUBLIC_URL}"\n'
        f'[[provider]]\nname = "p"\nissuer = "{provider.issuer}"\nclient_id = "vt"\nclient_secret = "s"\ncli_client_id = "vtctl"\n'
        '[[grant]]\nprovider = "p"\nclaim = "groups"\nvalue = "shop"\npermissions = ["select"]\ntenants = ["1:0"]\n'
    )
    (directory / "tenants.toml").write_text('[[tenant]]\nid = "1:0"\nnames = ["shop"]\n')
    backend = Backend(directory, [f"--auth.config={directory / 'users.toml'}", f"--tenant.config={directory / 'tenants.toml'}"])
    yield backend
    backend.stop()


@pytest.fixture
def vtctl(server: Backend, tmp_path: Path) -> Vtctl:
    return Vtctl(server.url, tmp_path)


@pytest.mark.parametrize("path", ["/select/mcp", "/select/tempo/api/mcp"])
def test_the_mcp_challenge_leads_to_the_provider(server: Backend, provider: MockProvider, path: str) -> None:
    metadata = f'resource_metadata="{PUBLIC_URL}{METADATA_PATH}{path}"'
    assert server.http.post(path).headers["www-authenticate"] == f'Bearer realm="traces", {metadata}'
    rejected = server.http.post(path, headers={"authorization": "Bearer wrong"})
    assert rejected.headers["www-authenticate"] == f'Bearer realm="traces", error="invalid_token", {metadata}'
    assert server.http.get(METADATA_PATH + path).json() == {
        "resource": PUBLIC_URL + path,
        "authorization_servers": [provider.issuer],
        "scopes_supported": ["openid", "profile", "email"],
        "bearer_methods_supported": ["header"],
    }
    assert server.http.get(f"{METADATA_PATH}{path}/other").status_code == 404


def test_only_a_request_without_a_token_is_asked_for_a_password(server: Backend) -> None:
    assert server.http.get("/select/usage").headers["www-authenticate"].startswith("Basic ")
    rejected = server.http.get("/select/usage", headers={"authorization": "Bearer wrong"})
    assert rejected.headers["www-authenticate"] == 'Bearer realm="traces", error="invalid_token"'


def test_a_login_is_used_and_renewed_until_logout(vtctl: Vtctl, provider: MockProvider) -> None:
    assert "vtctl login" in vtctl.fail("usage")
    assert json.loads(vtctl.run("login", "--json"))["user"] == "p:ann"
    assert vtctl.login_file().stat().st_mode & 0o777 == 0o600
    issued = provider.issued
    vtctl.run("usage", "--tenant", "shop")
    assert provider.issued == issued

    # Concurrent commands renew a token once.
    vtctl.change_tokens(renew_at=0, expires_at=0)
    commands = [vtctl.start("token") for _ in range(4)]
    assert len({command.communicate(timeout=TIMEOUT_SECONDS) for command in commands}) == 1
    assert provider.issued == issued + 1

    # The server rejects a token that vtctl takes for valid.
    vtctl.change_tokens(bearer_token=provider.token(age=3600))
    vtctl.run("usage")
    assert provider.issued == issued + 2

    vtctl.run("logout")
    assert f"refresh-{provider.issued}" not in provider.refresh_tokens
    assert "not signed in" in vtctl.fail("token")


def test_an_ended_or_corrupt_login_says_how_to_recover(vtctl: Vtctl, provider: MockProvider) -> None:
    vtctl.run("login")
    provider.refresh_tokens.clear()
    vtctl.change_tokens(renew_at=0, expires_at=0)
    assert "your login has expired" in vtctl.fail("usage")
    vtctl.login_file().write_text("{")
    assert "is corrupt" in vtctl.fail("usage")
    vtctl.run("logout")
    assert "not signed in" in vtctl.fail("token")


def test_a_failed_login_is_not_stored(vtctl: Vtctl, provider: MockProvider, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "--provider: p" in vtctl.fail("login", "--provider", "other")
    monkeypatch.setattr(provider, "group", "guests")
    assert "no grant matches" in vtctl.fail("login")
    assert "not signed in" in vtctl.fail("token")


def test_a_login_with_google_sends_the_public_secret(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    google = MockGoogle()
    request.addfinalizer(google.server_close)
    threading.Thread(target=google.serve_forever, daemon=True).start()
    request.addfinalizer(google.shutdown)
    (tmp_path / "users.toml").write_text(
        f'[[provider]]\nname = "p"\nissuer = "{google.issuer}"\ncli_client_id = "vtctl"\ncli_public_secret = "known"\n'
        '[[grant]]\nprovider = "p"\nclaim = "sub"\nvalue = "ann"\npermissions = ["select"]\ntenants = ["1:0"]\n'
    )
    backend = Backend(tmp_path, [f"--auth.config={tmp_path / 'users.toml'}"])
    request.addfinalizer(backend.stop)
    vtctl = Vtctl(backend.url, tmp_path)
    vtctl.run("login")
    vtctl.change_tokens(renew_at=0, expires_at=0)
    vtctl.run("usage")
    assert google.issued == 2


def test_vtctl_works_behind_a_tls_proxy_without_http2(tmp_path: Path) -> None:
    key, certificate = tmp_path / "key", tmp_path / "certificate"
    openssl = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ed25519",
        "-nodes",
        "-subj",
        "/CN=localhost",
        "-keyout",
        key,
        "-out",
        certificate,
    ]
    subprocess.run(openssl, capture_output=True, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    context.set_alpn_protocols(["http/1.1"])
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_SECONDS)
        command = Vtctl(f"https://127.0.0.1:{listener.getsockname()[1]}", tmp_path).start(
            "get", "/health", "--tlsInsecureSkipVerify"
        )
        with context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            assert connection.selected_alpn_protocol() == "http/1.1"
            assert connection.recv(4096).startswith(b"GET /health HTTP/1.1\r\n")
            connection.sendall(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nOK")
            assert command.communicate(timeout=TIMEOUT_SECONDS) == ("OK\n", "")
