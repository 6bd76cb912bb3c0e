"""Each kind of client signs in through Keycloak. vt runs with the users file from docs/security/sso-providers.md."""

import asyncio
import base64
import hashlib
import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from backend import TIMEOUT_SECONDS, Backend, wait_until
from jaeger_form import trace_id_text
from keycloak_server import KeycloakServer
from mcp import Client
from mcp.client.oauth import BrowserAuth, RegisteredClient, ServerSettings
from mcp.client.streamable_http import streamable_http_client
from mcp.shared._httpx_utils import create_mcp_http_client
from opentelemetry.sdk.resources import Resource
from realm import CLIENT_SECRET, PASSWORD, Realm
from sending import Service

from vtctl import Vtctl

ROOT = Path(__file__).parents[3]
BROWSER_TIMEOUT_SECONDS = 300
READER_TOKEN = "token-of-reader"
LOCAL_USER = f"""
[[user]]
name = "reader"
token_sha256 = "{hashlib.sha256(READER_TOKEN.encode()).hexdigest()}"
permissions = ["select"]
tenants = ["1:0"]
"""


def bearer(token: str) -> dict[str, str]:
    return {"authorization": f"Bearer {token}"}


def key_id(token: str) -> str:
    return json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))["kid"]


def documented_users_file(realm: Realm, secret_file: Path) -> str:
    manual = (ROOT / "docs/security/sso-providers.md").read_text()
    example = re.findall(r"```toml\n(.*?)```", manual, re.DOTALL)[0]
    example = example.replace("https://login.example/realms/main", realm.issuer)
    example = example.replace("/etc/vt/client-secret", str(secret_file))
    return example.replace("[[provider]]\n", "[[provider]]\nend_session = true\n") + LOCAL_USER


@pytest.fixture(scope="module")
def realm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Realm]:
    keycloak = KeycloakServer(tmp_path_factory.mktemp("keycloak"))
    try:
        keycloak.wait_until_ready()
        yield Realm(keycloak)
    finally:
        keycloak.stop()
        # pytest shows this if a test fails.
        print(keycloak.log.read_text())


@pytest.fixture(scope="module")
def server(realm: Realm, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Backend]:
    directory = tmp_path_factory.mktemp("vt")
    secret_file = directory / "client-secret"
    secret_file.write_text(CLIENT_SECRET)
    users = documented_users_file(realm, secret_file)
    users_file = directory / "auth.toml"
    users_file.write_text(users)
    backend = Backend(directory, [f"--auth.config={users_file}"])
    try:
        # The address is known only now. vt reloads the file.
        update = directory / "auth.toml.new"
        update.write_text(users.replace("https://traces.example", backend.url))
        update.replace(users_file)
        metadata = "/.well-known/oauth-protected-resource/select/mcp"
        wait_until(lambda: backend.url in backend.http.get(metadata).text, "vt does not reload public_url")
        realm.register_clients(backend.url)
        yield backend
    finally:
        backend.stop()


def send_span(server: Backend, token: str, name: str, transport: str = "http") -> str:
    """Exports one span with the OpenTelemetry SDK, and returns its trace ID once vt has acknowledged it."""
    service = Service(server, transport, Resource.create({"service.name": "checkout"}), bearer(token))
    try:
        service.tracer().start_span(name).end()
        [span] = service.send()
    finally:
        service.provider.shutdown()
    return trace_id_text(span.get_span_context().trace_id)


def in_browser(flow: str, url: str, user: str) -> Any:
    """Runs a flow of tests/ui/support/keycloak.js in Chromium, and returns its result."""
    command = ["node", str(ROOT / "tests/ui/support/keycloak.js"), flow, url, user, PASSWORD]
    output = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=BROWSER_TIMEOUT_SECONDS).stdout
    return json.loads(output)


def test_a_browser_signs_in_returns_to_its_page_and_signs_out(server: Backend, realm: Realm) -> None:
    trace_id = send_span(server, realm.service_token("collector"), "pay the bill")
    link = f"{server.url}/select/vmui/trace/{trace_id}"
    seen = in_browser("web-ui", link, "ann")
    assert seen["url"].startswith(link)
    assert "pay the bill" in seen["text"]
    assert (seen["about"]["user"], seen["about"]["tenant"], seen["about"]["rights"]) == ("keycloak:ann", "1:0", ["select"])
    assert seen["statusAfterSignOut"] == 401
    [ann] = realm.keycloak.admin("GET", "/main/users?username=ann").json()
    sessions = realm.keycloak.admin("GET", f"/main/users/{ann['id']}/sessions").json()
    assert not [session for session in sessions if "vt" in session["clients"].values()]


def test_a_member_of_a_subgroup_is_shown_the_group_that_matched_no_grant(server: Backend) -> None:
    seen = in_browser("web-ui-denied", f"{server.url}/ui/", "bob")
    assert "no grant matches" in seen["text"]
    assert "/teams/shop/backend" in seen["text"]
    assert seen["status"] == 401


@pytest.mark.parametrize("transport", ["http", "grpc"])
def test_an_sdk_loses_no_span_across_key_rotations(server: Backend, realm: Realm, transport: str) -> None:
    def assert_stored(token: str) -> None:
        trace_id = send_span(server, token, key_id(token), transport)
        [trace] = server.jaeger(f"traces/{trace_id}", headers=bearer(READER_TOKEN))
        assert [span["operationName"] for span in trace["spans"]] == [key_id(token)]

    # With the slow key generation done first, a rotation usually follows vt's last fetch of the keys too soon for another
    # fetch. The SDK must then get a status that it retries.
    keys = [realm.generate_key() for _ in range(2)]
    tokens = [realm.service_token("collector")]
    assert_stored(tokens[0])
    for key in keys:
        realm.rotate_to(key)
        tokens.append(realm.service_token("collector"))
        assert_stored(tokens[-1])
    assert_stored(tokens[0])
    assert len({key_id(token) for token in tokens}) == 3


def test_a_service_account_needs_the_audience_mapper_and_may_only_insert(server: Backend, realm: Realm) -> None:
    rejected = server.http.post("/v1/traces", json={}, headers=bearer(realm.service_token("without-audience")))
    assert rejected.status_code == 401
    assert "different audience" in rejected.text
    assert server.http.get("/select/usage", headers=bearer(realm.service_token("collector"))).status_code == 403


def test_vtctl_signs_in_renews_its_token_and_revokes_it(server: Backend, realm: Realm, tmp_path: Path) -> None:
    vtctl = Vtctl(server.url, tmp_path)
    assert "vtctl login" in vtctl.fail("usage")
    login = vtctl.start("login", "--json")
    try:
        assert login.stderr is not None
        link = next((line.strip() for line in login.stderr if line.strip().startswith(realm.issuer)), None)
        assert link, "vtctl login printed no address"
        in_browser("device", link, "ann")
        output, errors = login.communicate(timeout=TIMEOUT_SECONDS)
    finally:
        login.kill()
    assert login.returncode == 0, errors
    assert json.loads(output) == {"server": server.url, "user": "keycloak:ann", "rights": ["select"], "tenant": "1:0"}
    vtctl.run("usage")

    first_token = vtctl.run("token")
    vtctl.change_tokens(renew_at=0, expires_at=0)
    vtctl.run("usage")
    assert vtctl.run("token") != first_token

    refresh_token = json.loads(vtctl.login_file().read_text())["tokens"]["refresh_token"]
    refresh = {"grant_type": "refresh_token", "client_id": "vtctl", "refresh_token": refresh_token}
    realm.request_token(**refresh).raise_for_status()
    vtctl.run("logout")
    assert realm.request_token(**refresh).json()["error"] == "invalid_grant"


def test_the_mcp_client_finds_keycloak_and_signs_in(server: Backend, realm: Realm) -> None:
    trace_id = send_span(server, realm.service_token("collector"), "reserve the stock")
    url = f"{server.url}/select/mcp"
    browsers: list[asyncio.Task[Any]] = []

    async def open_url(link: str) -> None:
        browsers.append(asyncio.create_task(asyncio.to_thread(in_browser, "authorize", link, "ann")))

    async def explain_trace() -> str:
        settings = ServerSettings(client=RegisteredClient(issuer=realm.issuer, client_id="assistant"))
        auth = BrowserAuth("vt tests", server_settings={url: settings}, open_url=open_url)
        http = create_mcp_http_client(auth=auth)
        async with http, Client(streamable_http_client(url, http_client=http)) as client:
            result = await client.call_tool("explain_trace", {"trace_id": trace_id})
        await asyncio.gather(*browsers)
        assert not result.is_error, result
        return result.content[0].text

    assert '"reserve the stock"' in asyncio.run(asyncio.wait_for(explain_trace(), BROWSER_TIMEOUT_SECONDS))
    assert len(browsers) == 1
