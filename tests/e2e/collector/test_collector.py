"""A real OpenTelemetry Collector exports to vt during overload, across crashes and outages, and with the wrong TLS setting."""

import collections
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import urllib.parse

import pytest
import yaml
from observability.conftest import HOST, TIMEOUT_SECONDS, Node, free_ports, get, spans, until

ROOT = pathlib.Path(__file__).parents[3]
GATEWAY = "deploy/otel-collector/gateway.yaml"
AGENT = "deploy/otel-collector/agent.yaml"
MANUAL = "docs/ingest/sending.md"
SPANS_PER_REQUEST = 10


class Collector:
    """A Collector process on free ports. It records the ids of the spans that it acknowledges."""

    def __init__(self, directory):
        self.directory = directory
        self.log = directory / "collector.log"
        self.http, self.grpc, self.vt_endpoint = (f"{HOST}:{port}" for port in free_ports(3))
        self.first_ids = itertools.count(1, SPANS_PER_REQUEST)
        self.acknowledged = []
        self.process = None

    def start(self, config):
        """Runs a configuration file, of which only the listen addresses are replaced."""
        protocols = {"grpc": {"endpoint": self.grpc}, "http": {"endpoint": self.http}}
        listeners = self.directory / "listeners.yaml"
        listeners.write_text(json.dumps({"receivers": {"otlp": {"protocols": protocols}}}))
        command = [os.environ["COLLECTOR_BINARY"], f"--config={config}", f"--config={listeners}"]
        environment = {"VT_ENDPOINT": self.vt_endpoint, "VT_QUEUE_DIR": self.directory / "queue"}
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stderr=log)
        wait_for_log(self, "Everything is ready")

    def start_shipped(self, name):
        """Runs a file of the repository, or the example on a page of the manual."""
        text = (ROOT / name).read_text()
        if name.endswith(".md"):
            text = re.search(r"```yaml\n(.*?)```", text, re.DOTALL)[1]
            text = text.replace("vt.example:4317", self.vt_endpoint).replace("/var/lib/otelcol", str(self.directory))
        config = yaml.safe_load(text)
        # This build omits the processor, because it links several cloud SDKs.
        if config.get("processors", {}).pop("resourcedetection", None):
            config["service"]["pipelines"]["traces"]["processors"].remove("resourcedetection")
        file = self.directory / "shipped.yaml"
        file.write_text(json.dumps(config))
        self.start(file)

    def start_with_defaults(self, **exporter_settings):
        exporters = {"otlp_grpc": {"endpoint": self.vt_endpoint, **exporter_settings}}
        pipelines = {"traces": {"receivers": ["otlp"], "exporters": ["otlp_grpc"]}}
        config = self.directory / "defaults.yaml"
        config.write_text(json.dumps({"exporters": exporters, "service": {"pipelines": pipelines}}))
        self.start(config)

    def send(self):
        """Sends new spans without retrying, and returns whether they were acknowledged."""
        first = next(self.first_ids)
        try:
            status, _ = get(self.http, "/v1/traces", spans(first, SPANS_PER_REQUEST), "application/json")
        except http.client.HTTPException:  # The Collector was killed during its response.
            return False
        if status == 200:
            self.acknowledged.extend(range(first, first + SPANS_PER_REQUEST))
        return status == 200

    def wait_for_more_spans(self):
        target = len(self.acknowledged) + 30 * SPANS_PER_REQUEST
        until(lambda: len(self.acknowledged) >= target, self.log.read_text)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


@pytest.fixture
def collector(tmp_path):
    collector = Collector(tmp_path)
    yield collector
    collector.kill()


@pytest.fixture
def start_node(tmp_path):
    with contextlib.ExitStack() as cleanup:

        def start(binary, *flags, port=None):
            node = Node(binary, tmp_path, port or free_ports(1)[0], *flags)
            cleanup.callback(node.kill)
            node.wait_until_ready()
            return node

        yield start


@pytest.fixture
def start_single(start_node, collector, tmp_path):
    """Starts a vtsingle at the Collector's export address, always with the same data directory."""
    common_flags = [f"--storageDataPath={tmp_path}/data", f"--otlpGRPCListenAddr={collector.vt_endpoint}"]
    return lambda *flags: start_node("vtsingle", *common_flags, *flags)


@contextlib.contextmanager
def continuous_traffic(collector):
    stopped = threading.Event()

    def send_until_stopped():
        while not stopped.wait(0.02):
            collector.send()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        sender = pool.submit(send_until_stopped)
        try:
            yield
        finally:
            stopped.set()
            sender.result()


def wait_for_log(server, pattern):
    until(lambda: server.process.poll() is not None or re.search(pattern, server.log.read_text()), server.log.read_text)
    assert server.process.poll() is None, server.log.read_text()


def stored_counts(node):
    """Returns how often each span id is stored."""
    query = urllib.parse.urlencode({"query": "* | stats by (span_id) count() as spans"})
    status, body = get(node.addr, f"/select/logsql/query?{query}")
    assert status == 200, body
    return collections.Counter({int(row["span_id"], 16): int(row["spans"]) for row in map(json.loads, body.splitlines())})


def assert_stored_once(collector, node):
    acknowledged = set(collector.acknowledged)

    def missing():
        return acknowledged - stored_counts(node).keys()

    until(lambda: not missing(), lambda: f"{len(missing())} spans are missing:\n{collector.log.read_text()}")
    assert set(stored_counts(node).values()) == {1}


def metric(node, name):
    """Returns the sum of a metric's series."""
    return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", node.metrics(), re.MULTILINE)))


@pytest.mark.parametrize(
    ("exporter_settings", "reason"),
    [
        pytest.param({}, "--maxConcurrentInserts", id="defaults"),
        # This timeout ends before --write.replicaTimeout does.
        pytest.param({"timeout": "3s"}, "the sender's timeout", id="short-timeout"),
    ],
)
def test_overload_throttles_the_collector_and_loses_nothing(collector, start_node, tmp_path, exporter_settings, reason):
    (port,) = free_ports(1)
    peer = f"{HOST}:{port}"
    cluster_flags = [f"--cluster.peers={peer}", f"--cluster.advertiseAddr={peer}", "--replicationFactor=1"]
    storage = start_node("vtstorage", f"--storageDataPath={tmp_path}/data", *cluster_flags, port=port)
    assert get(peer, f"/cluster/in_sync?wait={TIMEOUT_SECONDS}s")[0] == 200
    insert_flags = [f"--otlpGRPCListenAddr={collector.vt_endpoint}", "--maxConcurrentInserts=1"]
    insert = start_node("vtinsert", f"--storageNode={peer}", *insert_flags)
    select = start_node("vtselect", f"--storageNode={peer}")
    collector.start_with_defaults(tls={"insecure": True}, **exporter_settings)
    assert collector.send()
    assert_stored_once(collector, select)
    timeouts_before = metric(insert, "vt_concurrent_insert_limit_timeout_total")

    # One export holds the only permit while it waits for the storage node, and the others wait in the queue.
    storage.process.send_signal(signal.SIGSTOP)
    for _ in range(4):
        assert collector.send()
    wait_for_log(collector, rf"Throttle \(1s\).*code = ResourceExhausted.*{reason}")
    assert metric(insert, "vt_concurrent_insert_limit_timeout_total") > timeouts_before

    storage.process.send_signal(signal.SIGCONT)
    # The first attempt of the blocked export may be stored too, so duplicates can appear until every retry has succeeded.
    until(lambda: metric(insert, "vt_rows_ingested_total") >= len(collector.acknowledged), collector.log.read_text)
    assert_stored_once(collector, select)


@pytest.mark.parametrize("config", [GATEWAY, AGENT, MANUAL])
def test_the_disk_queue_keeps_acknowledged_spans_across_crashes(collector, start_single, config):
    single = start_single()
    collector.start_shipped(config)
    with continuous_traffic(collector):
        for with_backlog in (False, True):
            collector.wait_for_more_spans()
            assert_stored_once(collector, single)
            if with_backlog:
                single.kill()
                wait_for_log(collector, "Exporting failed. Will retry")
            collector.wait_for_more_spans()
            single.kill()
            collector.kill()
            collector.start_shipped(config)
            collector.wait_for_more_spans()
            single = start_single()
    assert_stored_once(collector, single)


def test_a_graceful_restart_during_an_outage_loses_nothing(collector, start_single):
    collector.start_shipped(GATEWAY)
    with continuous_traffic(collector):
        wait_for_log(collector, "Exporting failed. Will retry")
        collector.wait_for_more_spans()
        collector.process.terminate()
        assert collector.process.wait(TIMEOUT_SECONDS) == 0
    collector.start_shipped(GATEWAY)
    assert_stored_once(collector, start_single())


def test_the_gateway_accepts_a_large_batch_from_an_agent(collector, start_single, tmp_path):
    """By default, its gRPC receiver rejects more than 4 MiB, and the agent does not retry that."""
    single = start_single()
    collector.start_shipped(GATEWAY)
    (tmp_path / "agent").mkdir()
    agent = Collector(tmp_path / "agent")
    agent.vt_endpoint = collector.grpc
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(agent.kill)
        agent.start_shipped(AGENT)
        request = json.loads(spans(1, 200))
        for span in request["resourceSpans"][0]["scopeSpans"][0]["spans"]:
            span["attributes"] = [{"key": "text", "value": {"stringValue": "x" * 30_000}}]
        assert get(agent.http, "/v1/traces", json.dumps(request).encode(), "application/json")[0] == 200
        agent.acknowledged.extend(range(1, 201))
        assert_stored_once(agent, single)


def test_a_tls_client_at_a_plain_port_is_logged(collector, start_single):
    single = start_single()
    collector.start_with_defaults()
    assert collector.send()
    wait_for_log(single, "the client uses TLS, but this port does not")


def test_a_plain_client_at_a_tls_port_is_logged(collector, start_single, tmp_path):
    certificate = tmp_path / "certificate.pem"
    key = tmp_path / "key.pem"
    openssl = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=vt", "-out", certificate, "-keyout", key]
    subprocess.run(openssl, capture_output=True, check=True)
    single = start_single("--otlpGRPC.tls", f"--otlpGRPC.tlsCertFile={certificate}", f"--otlpGRPC.tlsKeyFile={key}")
    collector.start_with_defaults(tls={"insecure": True})
    assert collector.send()
    wait_for_log(single, "the client does not use TLS")
