"""Zipkin exporters, as used by older services."""

import pytest
from backend import Backend
from opentelemetry.exporter.zipkin.json import ZipkinExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.trace import SpanKind, Status, StatusCode
from py_zipkin import Encoding
from py_zipkin.zipkin import zipkin_client_span, zipkin_server_span


@pytest.fixture(scope="module")
def ports(tmp_path_factory):
    backend = Backend(tmp_path_factory.mktemp("backend"), ["--zipkin.listenAddr=127.0.0.1:0"])
    yield backend
    backend.stop()


def spans_of(ports, trace_id):
    """Returns the spans by name; empty until the trace exists."""
    answer = ports.http.get(f"/select/jaeger/api/traces/{trace_id}")
    if answer.status_code != 200:
        return {}
    trace = answer.json()["data"][0]
    for span in trace["spans"]:
        span["tags"] = {tag["key"]: tag["value"] for tag in span["tags"]}
        span["service"] = trace["processes"][span["processID"]]["serviceName"]
    return {span["operationName"]: span for span in trace["spans"]}


def test_spans_of_the_sdk_keep_kind_status_and_events(ports):
    provider = TracerProvider(resource=Resource.create({"service.name": "shop"}))
    exporter = ZipkinExporter(endpoint=f"http://{ports.listening['zipkin']}/api/v2/spans")
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracer = provider.get_tracer("lib", "3")
    with (
        tracer.start_as_current_span("parent", kind=SpanKind.SERVER, attributes={"a": "x"}) as parent,
        tracer.start_as_current_span("child", kind=SpanKind.CLIENT) as child,
    ):
        child.add_event("retry", {"attempt": "2"})
        child.set_status(Status(StatusCode.ERROR, "boom"))
    provider.shutdown()
    trace_id = format(parent.get_span_context().trace_id, "032x")
    spans = spans_of(ports, trace_id)
    parent, child = spans["parent"], spans["child"]
    assert parent["service"] == "shop"
    assert parent["tags"] | {"a": "x", "span.kind": "server", "otel.scope.name": "lib"} == parent["tags"]
    assert child["references"][0]["spanID"] == parent["spanID"]
    assert child["tags"] | {"span.kind": "client", "error": True} == child["tags"]
    # The exporter puts an event's attributes into its text.
    assert "retry" in child["logs"][0]["fields"][0]["value"]


@pytest.mark.parametrize("encoding", [Encoding.V1_JSON, Encoding.V2_JSON, Encoding.V2_PROTO3])
def test_all_zipkin_encodings_give_the_same_spans(ports, encoding):
    version = "v1" if encoding == Encoding.V1_JSON else "v2"
    types = {Encoding.V2_PROTO3: "application/x-protobuf"}
    statuses = []

    def send(body):
        headers = {"Content-Type": types.get(encoding, "application/json")}
        url = f"http://{ports.listening['zipkin']}/api/{version}/spans"
        statuses.append(ports.http.post(url, content=body, headers=headers).status_code)

    options = {"service_name": "old", "transport_handler": send, "sample_rate": 100.0, "encoding": encoding}
    with zipkin_server_span(span_name="serve", **options) as server:
        trace_id = server.zipkin_attrs.trace_id
        with zipkin_client_span(service_name="old", span_name="call") as client:
            client.update_binary_annotations({"error": "timeout"})
            client.add_sa_binary_annotation(port=5432, service_name="db", host="127.0.0.1")
    assert statuses == [202]
    spans = spans_of(ports, trace_id)
    assert {name: span["tags"]["span.kind"] for name, span in spans.items()} == {"serve": "server", "call": "client"}
    assert spans["call"]["references"][0]["spanID"] == spans["serve"]["spanID"]
    assert spans["call"]["tags"]["error"] is True
    assert spans["call"]["tags"]["service.peer.name"] == "db"
    assert {span["service"] for span in spans.values()} == {"old"}
