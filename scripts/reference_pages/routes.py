"""Starts each server, and finds out which routes it serves and which credentials they require.

The OpenAPI documents name no permissions, so each route is called as each user. The method is `TRACE`, which no handler serves:
an admitted request gets the list of allowed methods.
"""

import contextlib
import hashlib
import http.client
import json
import re
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchmarks.servers import Deployment

Json = dict[str, Any]
COMPONENTS = ("vtsingle", "vtinsert", "vtselect", "vtstorage")
# `admin` is last, because it implies `tenant_admin`. Each has a user whose token is the permission's name.
PERMISSIONS = ("insert", "select", "metrics", "erase", "federate", "archive", "tenant_admin", "admin")
LOG_ROUTES = "--loggerLevel=INFO,common_server::process::service=TRACE"


@dataclass
class Route:
    components: list[str]
    # Empty if the route does not tell, like a gRPC service or a fallback.
    methods: list[str]
    # Whether `POST` needs the admin token if there are no users.
    needs_admin_token: bool
    # The permissions that admit a user, or None if the route is public.
    permissions: list[str] | None


@dataclass
class ServedApi:
    documents: dict[str, Json]
    routes: dict[str, Route]


def call(address: str, method: str, route: str, token: str = "") -> tuple[http.client.HTTPResponse, bytes]:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request(method, re.sub(r"[{*}]", "", route), headers=headers)
        response = connection.getresponse()
        return response, response.read()


class ProbedDeployment(Deployment):
    """A deployment that may have users. It stores nothing, so it need not be in sync."""

    def is_healthy(self) -> bool:
        try:
            return all(call(address, "GET", "/health", "admin")[0].status == 200 for address in self.addresses().values())
        except ConnectionError:
            return False

    def is_in_sync(self) -> bool:
        return True

    def addresses(self) -> dict[str, str]:
        if not self.is_cluster:
            return {"vtsingle": self.select}
        return {"vtinsert": self.insert, "vtselect": self.select, "vtstorage": self.storage[0]}


@dataclass
class Server:
    address: str
    log: Path


@contextlib.contextmanager
def running_servers(binaries: Path, *flags: str) -> Iterator[dict[str, Server]]:
    servers = {}
    with contextlib.ExitStack() as stack:
        for storage_nodes in (0, 1):
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            secret = folder / "secret"
            secret.write_text("a cluster with users needs a secret")
            cluster_flags = [f"--cluster.secretFile={secret}"] if storage_nodes else []
            deployment = ProbedDeployment(binaries, folder, storage_nodes, (*flags, *cluster_flags))
            stack.callback(deployment.stop)
            deployment.start()
            for component, address in deployment.addresses().items():
                servers[component] = Server(address, next(folder.glob(f"{component}*.log")))
        yield servers


def users_file() -> str:
    return "".join(
        f'[[user]]\nname = "{name}"\ntoken_sha256 = "{hashlib.sha256(name.encode()).hexdigest()}"\n'
        f'permissions = ["{name}"]\ntenants = ["*"]\n'
        for name in PERMISSIONS
    )


def logged_routes(server: Server) -> set[str]:
    """The routes of the main port."""
    (line,) = [line for line in server.log.read_text().splitlines() if 'socket="http"' in line and "RouteId" in line]
    return set(re.findall(r'RouteId\(\d+\): "([^"]+)"', line))


def probe(path: str, without_users: Server, with_users: Server) -> Route:
    responses = {name: call(with_users.address, "TRACE", path, name)[0] for name in PERMISSIONS}
    admitted = [name for name, response in responses.items() if response.status not in (401, 403)]
    if not admitted:
        raise SystemExit(f"no user may call {path}: add its permission to PERMISSIONS in {__file__}")
    allowed = responses[admitted[0]].getheader("Allow", "")
    # Only a method that the route serves is checked for the admin token. The server is empty, and is deleted afterwards.
    error_code = call(without_users.address, "POST", path)[0].getheader("X-Error-Code") if "POST" in allowed else None
    is_public = call(with_users.address, "TRACE", path)[0].status != 401
    return Route(
        components=[],
        methods=[method for method in re.findall(r"\w+", allowed) if method != "HEAD"],
        needs_admin_token=error_code == "admin_token_required",
        permissions=None if is_public else admitted,
    )


def discover(vtsingle: Path) -> ServedApi:
    api = ServedApi({}, {})
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        # The binary contains all servers, and its name selects one.
        for component in COMPONENTS:
            (folder / component).symlink_to(vtsingle)
        (folder / "auth.toml").write_text(users_file())
        with (
            running_servers(folder, LOG_ROUTES) as without_users,
            running_servers(folder, f"--auth.config={folder}/auth.toml") as with_users,
        ):
            for component, server in without_users.items():
                api.documents[component] = json.loads(call(server.address, "GET", "/openapi.json")[1])
                for path in logged_routes(server):
                    if path not in api.routes:
                        api.routes[path] = probe(path, server, with_users[component])
                    api.routes[path].components.append(component)
    return api
