"""The official client of the Model Context Protocol, in all of its modes, on the traces of `make demo`."""

import asyncio
import hashlib
import json
import subprocess
import time
from pathlib import Path

import pytest
from backend import TIMEOUT_SECONDS, Backend
from mcp import Client
from mcp.client.streamable_http import streamable_http_client
from mcp.shared._httpx_utils import create_mcp_http_client

ROOT = Path(__file__).parents[3]
USERS = {"shop": ("1:0", ["insert", "select"]), "neighbour": ("2:0", ["insert", "select"]), "sender": ("1:0", ["insert"])}
ACCEPT = {"accept": "application/json, text/event-stream"}


def bearer(user):
    return {"authorization": f"Bearer token-of-{user}"}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """The tenant of the user `shop` has the sample traces, its neighbour one span."""
    directory = tmp_path_factory.mktemp("mcp")
    users = [
        f'[[user]]\nname = "{name}"\ntoken_sha256 = "{hashlib.sha256(f"token-of-{name}".encode()).hexdigest()}"\n'
        f'permissions = {json.dumps(rights)}\ntenants = ["{tenant}"]\n'
        for name, (tenant, rights) in USERS.items()
    ]
    directory.joinpath("users.toml").write_text("".join(users))
    backend = Backend(directory, [f"--auth.config={directory / 'users.toml'}"])
    sample = json.loads(subprocess.run([ROOT / "scripts/sample-traces.sh"], capture_output=True, check=True).stdout)
    began = time.time_ns() - 60 * 10**9
    span = {"traceId": "ab" * 16, "spanId": "cd" * 8, "name": "own", "startTimeUnixNano": began, "endTimeUnixNano": began + 1}
    for user, request in [("shop", sample), ("neighbour", {"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})]:
        backend.http.post("/v1/traces", json=request, headers=bearer(user)).raise_for_status()
    yield backend
    backend.stop()


def converse(server, talk, user="shop", mode="auto", path="/select/mcp"):
    """Calls `talk` with a connected client, and returns its result."""

    async def run():
        http = create_mcp_http_client(headers=bearer(user))
        async with http, Client(streamable_http_client(server.url + path, http_client=http), mode=mode) as client:
            return await talk(client)

    return asyncio.run(asyncio.wait_for(run(), TIMEOUT_SECONDS))


async def text_of(client, tool, arguments):
    result = await client.call_tool(tool, arguments)
    assert not result.is_error, result
    [content] = result.content
    return content.text


def proposed(text):
    """Returns the first call that a result suggests."""
    _, tool, arguments = next(line for line in text.splitlines() if line.startswith("Next: ")).split(" ", 2)
    return tool, json.loads(arguments)


async def call_all(client):
    """Calls each tool, and returns the arguments and results."""
    calls = {}

    async def call(tool, arguments):
        calls[tool] = arguments, await text_of(client, tool, arguments)
        return calls[tool][1]

    await call("find_problems", {})
    await call("compare_spans", {"select": "failed"})
    slowest = await call("find_traces", {"service": "checkout", "order": "slowest"})
    await call(*proposed(await call(*proposed(slowest))))
    await call("show_calls", {})
    await call("measure", {"what": "errors", "by": ["resource.service.name"]})
    await call("list_attributes", {"name": "resource.service.name"})
    return calls


@pytest.mark.parametrize(
    ("mode", "path", "version"),
    [
        ("auto", "/select/mcp", "2026-07-28"),
        ("2026-07-28", "/select/mcp", "2026-07-28"),
        ("legacy", "/select/tempo/api/mcp", "2025-11-25"),
    ],
)
def test_every_tool_works_in_every_mode(server, mode, path, version):
    async def talk(client):
        return client.protocol_version, (await client.list_tools()).tools, await call_all(client)

    spoken, tools, calls = converse(server, talk, mode=mode, path=path)
    assert spoken == version
    assert {tool.name for tool in tools} == set(calls) and len(tools) == 8
    assert all(tool.annotations.read_only_hint for tool in tools)
    assert all('"checkout"' in text for _, text in calls.values()), calls
    assert '"checkout" "SELECT stock"' in calls["explain_trace"][1][:300]
    assert "3.1.0" in calls["find_problems"][1]


def test_a_token_cannot_read_another_tenant(server):
    calls = converse(server, call_all)

    async def repeat(client):
        return {tool: (await client.call_tool(tool, arguments)).content[0].text for tool, (arguments, _) in calls.items()}

    for tool, text in converse(server, repeat, user="neighbour").items():
        # A result may echo the request's own arguments.
        asked = json.dumps(calls[tool][0])
        secrets = [word for word in ["checkout", "frontend", "payment", "acme", "3.1.0", "orders"] if word not in asked]
        assert not [word for word in secrets if word in text], f"{tool}: {text}"
    assert '"own"' in converse(server, lambda client: text_of(client, "list_attributes", {"name": "name"}), user="neighbour")


@pytest.mark.parametrize("path", ["/select/mcp", "/select/tempo/api/mcp"])
def test_unauthorized_requests_are_rejected(server, path):
    def post(headers):
        return server.http.post(path, json={"jsonrpc": "2.0", "id": 1, "method": "ping"}, headers={**ACCEPT, **headers})

    assert post(bearer("shop")).status_code == 200
    assert post(bearer("sender")).status_code == 403
    assert post({**bearer("neighbour"), "AccountID": "1"}).status_code == 403
    assert post({**bearer("shop"), "host": "a.example", "origin": "http://a.example"}).status_code == 403
    for nobody, error in [(post({}), ""), (post(bearer("stranger")), ', error="invalid_token"')]:
        assert (nobody.status_code, nobody.headers["www-authenticate"]) == (401, f'Bearer realm="traces"{error}')


def test_oauth_discovery_finds_nothing_without_a_provider(server):
    for path in ["oauth-protected-resource/select/mcp", "oauth-authorization-server", "openid-configuration"]:
        answer = server.http.get(f"/.well-known/{path}")
        assert (answer.status_code, answer.json()) == (404, {"error": "not_found"})
