"""A real Prometheus receives vt's span metrics through remote write, and returns the same results as vt."""

import json
import shutil
import subprocess
import urllib.parse

import pytest
from conftest import HOST, SERVICE, Node, free_ports, get, spans, until

pytestmark = pytest.mark.skipif(not shutil.which("prometheus"), reason="no server of Prometheus (Debian package prometheus)")
INTERVAL = 2
CALLS = "sum by (status_code) (traces_spanmetrics_calls_total)"


class Prometheus:
    """A server that scrapes nothing and accepts remote writes."""

    def __init__(self, directory, port, config="global: {}\n"):
        self.addr = f"{HOST}:{port}"
        self.log = directory / "prometheus.log"
        (directory / "prometheus.yaml").write_text(config)
        self.command = [
            "prometheus",
            f"--config.file={directory}/prometheus.yaml",
            f"--storage.tsdb.path={directory}/prometheus",
            f"--web.listen-address={self.addr}",
            "--web.enable-remote-write-receiver",
        ]
        self.start()

    def start(self):
        self.process = subprocess.Popen(
            self.command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=self.log.open("a")
        )
        until(lambda: self.process.poll() is not None or get(self.addr, "/-/ready")[0] == 200, self.log.read_text)
        assert self.process.poll() is None, self.log.read_text()

    def stop(self):
        self.process.terminate()
        self.process.wait()


def instant_query(addr, query):
    """Returns the values by series labels, without the metric name."""
    status, body = get(addr, "/api/v1/query?" + urllib.parse.urlencode({"query": query}))
    assert status == 200, (query, body)
    return {tuple(sorted(series["metric"].items())): float(series["value"][1]) for series in json.loads(body)["data"]["result"]}


def test_every_span_is_counted_once_across_outages(tmp_path):
    vt_port, port = free_ports(2)
    prometheus = Prometheus(tmp_path, port)
    flags = [
        "--otlpGRPCListenAddr=127.0.0.1:0",
        f"--storageDataPath={tmp_path}/data",
        f"--remoteWrite.url=http://{prometheus.addr}/api/v1/write",
        f"--remoteWrite.queuePath={tmp_path}/queue",
        f"--remoteWrite.interval={INTERVAL}s",
        "--remoteWrite.delay=1s",
    ]
    nodes = [Node("vtsingle", tmp_path, vt_port, *flags)]

    def send(first):
        status, body = get(nodes[-1].addr, "/v1/traces", spans(first, 80), "application/json")
        assert status == 200, body

    def arrive(calls, failed):
        wanted = {(("status_code", "STATUS_CODE_ERROR"),): failed, (("status_code", "STATUS_CODE_UNSET"),): calls - failed}
        until(
            lambda: instant_query(prometheus.addr, CALLS) == wanted,
            lambda: (instant_query(prometheus.addr, CALLS), nodes[-1].log.read_text()),
        )

    try:
        nodes[0].wait_until_ready()
        send(1)
        arrive(80, 10)
        # Samples are queued while Prometheus is down, and the queue survives a crash of the writer.
        prometheus.stop()
        send(1000)
        until(lambda: any((tmp_path / "queue").glob("*.request")), nodes[0].log.read_text)
        nodes[0].kill()
        nodes.append(Node("vtsingle", tmp_path, vt_port, *flags))
        nodes[-1].wait_until_ready()
        prometheus.start()
        send(2000)
        arrive(240, 30)
        assert set(instant_query(prometheus.addr, "resets(traces_spanmetrics_calls_total[10m])").values()) == {0}
        # Send the same queries to both.
        for query in (
            "sum by (client, server) (traces_service_graph_request_total)",
            "sum by (service, span_name) (traces_spanmetrics_latency_count)",
            'sum by (le) (traces_spanmetrics_latency_bucket{le=~"0.008|\\\\+Inf"})',
        ):
            found = instant_query(prometheus.addr, query)
            assert found and found == instant_query(f"{nodes[-1].addr}/select/prometheus", query), query
        assert instant_query(prometheus.addr, "count(traces_service_graph_request_total) by (server)").keys() == {
            (("server", SERVICE),)
        }
    finally:
        prometheus.stop()
        for node in nodes:
            node.kill()
