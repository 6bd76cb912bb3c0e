"""A dead dependency notifies once per severity through a real Alertmanager, and resolves once, although two nodes report it."""

import collections
import contextlib
import http.server
import json
import random
import re
import subprocess
import threading
import time

import pytest
import yaml
from conftest import HOST, Node, free_ports, get, until

REQUESTS_PER_SECOND = 3
BASELINE_SECONDS = 40 * 60
MAX_SECONDS_TO_NOTIFY = 180
MAX_SECONDS_TO_RESOLVE = 600
# Two intervals of the notifier, in which a duplicate notification would arrive.
QUIET_SECONDS = 60


@pytest.fixture
def receiver():
    """A webhook receiver, with the bodies that it has received in `notifications`."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            server.notifications.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.HTTPServer((HOST, 0), Handler) as server:
        server.notifications = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def alertmanager(tmp_path, receiver):
    """The address of an Alertmanager that notifies `receiver`."""
    addr = f"{HOST}:{free_ports(1)[0]}"
    webhook = {"url": f"http://{HOST}:{receiver.server_port}/", "send_resolved": True}
    route = {"receiver": "mock", "group_by": ["..."], "group_wait": "10s", "group_interval": "10s"}
    config = tmp_path / "alertmanager.yaml"
    config.write_text(yaml.safe_dump({"route": route, "receivers": [{"name": "mock", "webhook_configs": [webhook]}]}))
    flags = [f"--config.file={config}", f"--storage.path={tmp_path}/alertmanager", f"--web.listen-address={addr}"]
    log = tmp_path / "alertmanager.log"
    with log.open("w") as output:
        process = subprocess.Popen(["prometheus-alertmanager", "--cluster.listen-address=", *flags], stderr=output)
    try:
        until(lambda: get(addr, "/-/ready")[0] == 200, log.read_text)
        yield addr
    finally:
        process.kill()
        process.wait()


@pytest.fixture
def start(tmp_path):
    """Starts nodes, and stops them after the test."""
    with contextlib.ExitStack() as stack:

        def start_node(program, port, *flags):
            node = Node(program, tmp_path, port, *flags)
            stack.callback(node.kill)
            node.wait_until_ready()
            return node

        yield start_node


def checkout(second, is_database_dead):
    """The spans of a request that starts within `second`: the server span, and its call to a database."""
    trace_id = random.randbytes(16).hex()
    begin = int((second + random.random() * 0.9) * 1e9)
    duration = int(random.uniform(5e6, 15e6))
    status = {"code": 2, "message": "connection refused"} if is_database_dead else {}

    def span(name, kind, margin):
        times = {"startTimeUnixNano": str(begin - margin), "endTimeUnixNano": str(begin + duration + margin)}
        return {"traceId": trace_id, "spanId": random.randbytes(8).hex(), "name": name, "kind": kind, "status": status, **times}

    server = span("POST /checkout", 2, 2_000_000)
    database = {"db.system": "postgresql", "server.address": "orders-db"}
    attributes = [{"key": key, "value": {"stringValue": value}} for key, value in database.items()]
    return [server, span("INSERT orders", 3, 0) | {"parentSpanId": server["spanId"], "attributes": attributes}]


class Traffic:
    """Sends a baseline, and then requests in real time."""

    def __init__(self, insert):
        self.insert = insert
        self.next_second = int(time.time()) - BASELINE_SECONDS
        self.catch_up(is_database_dead=False)

    def catch_up(self, is_database_dead):
        seconds = range(self.next_second, int(time.time()))
        spans = [span for second in seconds for _ in range(REQUESTS_PER_SECOND) for span in checkout(second, is_database_dead)]
        resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "orders"}}]}
        request = json.dumps({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}).encode()
        status, body = get(self.insert.addr, "/insert/opentelemetry/v1/traces", request, "application/json")
        assert status == 200, body
        self.next_second = seconds.stop

    def run(self, max_seconds, is_database_dead, is_done=lambda: False):
        """Returns the seconds that it has run."""
        began = time.monotonic()
        while not is_done() and time.monotonic() - began < max_seconds:
            time.sleep(1)
            self.catch_up(is_database_dead)
        return time.monotonic() - began


def test_an_incident_fires_once_and_resolves_once(tmp_path, receiver, alertmanager, start):
    storage_port, insert_port, *select_ports = free_ports(4)
    peer = f"{HOST}:{storage_port}"
    cluster = [f"--cluster.peers={peer}", f"--cluster.advertiseAddr={peer}", "--replicationFactor=1"]
    storage = start("vtstorage", storage_port, f"--storageDataPath={tmp_path}/data", *cluster)
    until(lambda: get(storage.addr, "/-/ready")[0] == 200, storage.log.read_text)
    traffic = Traffic(start("vtinsert", insert_port, f"--storageNode={peer}", f"--otlpGRPCListenAddr={HOST}:0"))
    flags = [f"--storageNode={peer}", f"--notifier.url=http://{alertmanager}"]
    selects = [start("vtselect", port, *flags) for port in select_ports]

    def statuses():
        return [notification["status"] for notification in receiver.notifications]

    def critical_alerts():
        alerts = [alert for notification in receiver.notifications for alert in notification["alerts"]]
        return [alert for alert in alerts if alert["labels"]["severity"] == "critical"]

    def assert_each_alert_was(*expected):
        histories = collections.defaultdict(list)
        for notification in receiver.notifications:
            histories[notification["groupKey"]].append(notification["status"])
        assert {tuple(history) for history in histories.values()} == {expected}, histories

    def is_resolved():
        return statuses().count("resolved") == statuses().count("firing")

    traffic.run(QUIET_SECONDS, is_database_dead=False)
    assert statuses() == []

    seconds = traffic.run(MAX_SECONDS_TO_NOTIFY, is_database_dead=True, is_done=critical_alerts)
    assert critical_alerts(), selects[0].log.read_text()
    print(f"\nnotified {seconds:.0f} s after the fault: {critical_alerts()[0]['annotations']['summary']}")

    selects[0].kill()
    selects[0] = start("vtselect", select_ports[0], *flags)
    traffic.run(QUIET_SECONDS, is_database_dead=True)
    assert_each_alert_was("firing")
    for select in selects:
        assert re.search(r"(?m)^vt_notifier_alerts [1-3]$", select.metrics())

    seconds = traffic.run(MAX_SECONDS_TO_RESOLVE, is_database_dead=False, is_done=is_resolved)
    assert_each_alert_was("firing", "resolved")
    print(f"resolved {seconds:.0f} s after the recovery")
    traffic.run(QUIET_SECONDS, is_database_dead=False)
    assert_each_alert_was("firing", "resolved")
    for notification in receiver.notifications:
        labels = {name: value for name, value in notification["commonLabels"].items() if name not in ("severity", "outage")}
        assert labels == {"alertname": "VtAnomaly", "tenant": "0:0", "suspect": "orders-db"}
