"""Runs vtsingle or VictoriaTraces on a free loopback port. Both take the same flags and requests."""

import json
import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx
from spans import SentSpan, to_protobuf

TIMEOUT_SECONDS = 120
# Without the variables that would set flags of vt, and with the zone for times that name none.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("VT_")} | {"TZ": "UTC"}


def wait_until(condition: Callable[[], bool], failure: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(failure)
        time.sleep(0.05)


def tenant_headers(tenant: str) -> dict[str, str]:
    account, project = tenant.split(":")
    return {"AccountID": account, "ProjectID": project}


@dataclass(frozen=True)
class Server:
    address: str
    http: httpx.Client

    def select(self, tenant: str, endpoint: str, parameters: Sequence[tuple[str, str]]) -> httpx.Response:
        return self.http.get(f"/select/{endpoint}", params=tuple(parameters), headers=tenant_headers(tenant))

    def rows(self, tenant: str, query: str) -> list[dict[str, str]]:
        response = self.select(tenant, "logsql/query", [("query", query)]).raise_for_status()
        return [json.loads(line) for line in response.content.splitlines()]

    def load(self, tenant: str, spans: Sequence[SentSpan]) -> None:
        """Leaves two thirds of the spans in vt's blocks, and the rest in memory."""
        boundary = len(spans) * 2 // 3
        self._send(tenant, spans[:boundary])
        self.http.post("/internal/force_flush").raise_for_status()
        self._send(tenant, spans[boundary:])
        # VictoriaTraces makes new streams searchable later than their rows.
        wait_until(lambda: len(self.rows(tenant, '{name!=""} | fields _stream')) == len(spans), "spans are missing")

    def _send(self, tenant: str, spans: Sequence[SentSpan]) -> None:
        headers = tenant_headers(tenant) | {"Content-Type": "application/x-protobuf"}
        self.http.post("/insert/opentelemetry/v1/traces", content=to_protobuf(spans), headers=headers).raise_for_status()


def vt_program(name: str) -> Path:
    return Path(os.environ["VT_BIN_DIR"]) / name


@contextmanager
def run_vt(directory: Path) -> Iterator[Server]:
    with _run(vt_program("vtsingle"), directory) as server:
        yield server


@contextmanager
def run_victoriatraces(directory: Path, *, with_index_rows: bool) -> Iterator[Server]:
    """It writes the index row of a trace after a delay. With a long one, it has only spans, and queries need no `span_id:*`."""
    delay = "1s" if with_index_rows else "24h"
    with _run(Path(os.environ["VICTORIATRACES_BIN"]), directory, f"--insert.indexFlushInterval={delay}") as server:
        yield server


@contextmanager
def _run(program: Path, directory: Path, *flags: str) -> Iterator[Server]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    common_flags = [f"--httpListenAddr={address}", "--otlpGRPCListenAddr=", f"--storageDataPath={directory / 'data'}"]
    log = directory / "log"
    with log.open("w") as output:
        process = subprocess.Popen(
            [program, *common_flags, "--retentionPeriod=30d", *flags], env=ENVIRONMENT, stdout=output, stderr=output
        )
    try:
        with httpx.Client(base_url=f"http://{address}", timeout=TIMEOUT_SECONDS, trust_env=False) as http:

            def answers_queries() -> bool:
                assert process.poll() is None, log.read_text()
                try:
                    return http.get("/select/logsql/query", params={"query": "*"}).is_success
                except httpx.TransportError:
                    return False

            wait_until(answers_queries, f"{program} does not start")
            yield Server(address, http)
    finally:
        process.kill()
        process.wait()
