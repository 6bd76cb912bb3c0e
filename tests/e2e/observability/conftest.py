"""Running nodes to scrape: a single node, and a cluster with one storage node down."""

import json
import os
import pathlib
import signal
import socket
import subprocess
import time
import urllib.error
import urllib.request

import pytest

TIMEOUT_SECONDS = 60
# A private loopback address, so that no other process takes a port that was just free.
HOST = "127.0.78.1"
BINARIES = pathlib.Path(os.environ["VT_BIN_DIR"])
SERVICE = "shop"

# These tests run only in `make test-long`.
collect_ignore = [] if os.environ.get("TEST_LONG") else ["test_slo_alerts.py"]
# These take minutes, and have their own scripts: alertmanager.sh and previous_release.sh.
collect_ignore += ["test_alertmanager.py", "test_previous_release.py"]


class Node:
    """A process with an HTTP address."""

    def __init__(self, program, directory, port, *flags, binaries=BINARIES):
        self.program = program
        self.addr = f"{HOST}:{port}"
        self.log = directory / f"{program}-{port}.log"
        # The tests' own variables would be parsed as flags.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("VT_")}
        self.process = subprocess.Popen(
            [binaries / program, f"--httpListenAddr={self.addr}", *flags],
            stderr=self.log.open("w"),
            stdin=subprocess.DEVNULL,
            env=environment,
        )

    def wait_until_ready(self):
        until(lambda: self.process.poll() is not None or get(self.addr, "/health")[0] == 200, self.log.read_text)
        assert self.process.poll() is None, self.log.read_text()

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def metrics(self):
        return get(self.addr, "/metrics")[1].decode()


def until(holds, why):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        assert time.monotonic() < deadline, why()
        time.sleep(0.1)


def free_ports(count):
    sockets = [socket.socket() for _ in range(count)]
    try:
        for one in sockets:
            one.bind((HOST, 0))
        return [one.getsockname()[1] for one in sockets]
    finally:
        for one in sockets:
            one.close()


def get(addr, path, data=None, kind=None, user_agent=None):
    request = urllib.request.Request(f"http://{addr}{path}", data=data, headers={"Content-Type": kind} if kind else {})
    if user_agent:
        request.add_header("User-Agent", user_agent)
    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()
    except OSError as error:
        return 0, str(error).encode()


def spans(first, count, service=SERVICE, error_every=8, seconds_ago=0):
    """OTLP/JSON."""
    now = time.time_ns() - seconds_ago * 10**9
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]}
    made = [
        {
            "traceId": f"{n:032x}",
            "spanId": f"{n:016x}",
            "name": "order",
            "kind": 2,
            "startTimeUnixNano": str(now),
            "endTimeUnixNano": str(now + 1_000_000 * (n % 50 + 1)),
            "status": {"code": 2 if n % error_every == 0 else 0},
            "attributes": [{"key": "http.route", "value": {"stringValue": "/orders"}}],
        }
        for n in range(first, first + count)
    ]
    return json.dumps({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": made}]}]}).encode()


def use(insert, select):
    """Sends a valid write, and queries of each kind."""
    # TraceQL metrics omit the last 30 seconds and the current interval.
    sent = spans(1, 200, seconds_ago=120)
    status, body = get(insert.addr, "/insert/opentelemetry/v1/traces", sent, "application/json")
    assert status == 200, body
    for path in (
        "/select/jaeger/api/services",
        f"/select/jaeger/api/traces?service={SERVICE}&limit=5",
        f"/select/jaeger/api/traces/{1:032x}",
        "/select/logsql/query?query=*",
    ):
        status, body = get(select.addr, path)
        assert status == 200, (path, body)


def misuse(insert, select):
    """Sends a write and a query that are rejected."""
    assert get(insert.addr, "/insert/opentelemetry/v1/traces", b"{", "application/json")[0] == 400
    assert get(select.addr, "/select/logsql/query?query=(")[0] == 400


def bucket_in(directory):
    """Returns flags for tiered storage and a backup location. Some metrics exist only with them."""
    for name in ("bucket", "backups"):
        (directory / name).mkdir(exist_ok=True)
    return [f"--bucket.url=file://{directory}/bucket", "--bucket.after=3d", f"--backup.url=file://{directory}/backups"]


@pytest.fixture(scope="session")
def single(tmp_path_factory):
    """A single node that has served writes and queries."""
    directory = tmp_path_factory.mktemp("single")
    (port,) = free_ports(1)
    flags = ["--otlpGRPCListenAddr=127.0.0.1:0", f"--storageDataPath={directory}/data", *bucket_in(directory)]
    node = Node("vtsingle", directory, port, *flags)
    try:
        node.wait_until_ready()
        use(node, node)
        node.metrics_when_well = node.metrics()
        misuse(node, node)
        yield node
    finally:
        node.kill()


@pytest.fixture(scope="session")
def cluster(tmp_path_factory):
    """The nodes of a cluster by role. The last storage node was killed, and spans have arrived since."""
    directory = tmp_path_factory.mktemp("cluster")
    ports = free_ports(5)
    peers = ",".join(f"{HOST}:{port}" for port in ports[:3])
    storage = [
        Node(
            "vtstorage",
            directory,
            port,
            f"--storageDataPath={directory}/{port}",
            f"--cluster.peers={peers}",
            f"--cluster.advertiseAddr={HOST}:{port}",
            "--replicationFactor=2",
            *bucket_in(directory),
        )
        for port in ports[:3]
    ]
    insert = Node("vtinsert", directory, ports[3], f"--storageNode={peers}", "--otlpGRPCListenAddr=127.0.0.1:0")
    select = Node("vtselect", directory, ports[4], f"--storageNode={peers}")
    nodes = [*storage, insert, select]
    try:
        for node in nodes:
            node.wait_until_ready()
        status, body = get(storage[0].addr, f"/cluster/in_sync?wait={TIMEOUT_SECONDS}s")
        assert status == 200, body
        use(insert, select)
        for node in nodes:
            node.metrics_when_well = node.metrics()
        misuse(insert, select)
        storage.pop().kill()
        body = spans(1000, 500)
        until(lambda: get(insert.addr, "/insert/opentelemetry/v1/traces", body, "application/json")[0] == 200, insert.metrics)
        until(lambda: any("vt_hints{" in node.metrics() for node in storage), lambda: storage[0].metrics())
        yield [*storage, insert, select]
    finally:
        for node in nodes:
            node.kill()
