"""OTLP requests. Large ones are encoded once and then get new trace ids, which costs one copy per request."""

import random
import re
import struct
import time

from .servers import Deployment

SPANS_PER_LLM_REQUEST = 80
# The first bytes of a trace id: field 1 of a span or a link, which the span id in field 2 follows.
TRACE_ID_PREFIX = re.compile(rb"(?<=\x0a\x10).{4}(?=.{12}\x12\x08)", re.DOTALL)


class RequestTemplate:
    """Makes requests that differ in their trace ids, because the server would store repeated spans only once."""

    def __init__(self, body: bytes) -> None:
        self.parts = TRACE_ID_PREFIX.split(body)

    def render(self) -> bytes:
        return random.randbytes(4).join(self.parts)


def generated_request(deployment: Deployment, spans: int) -> RequestTemplate:
    """Returns a request with whole traces of `vtgen` from the last ten minutes."""
    requests = generated_requests(deployment, f"--spans={2 * spans}", f"--batch={spans}", "--flush-delay=0", "--history=10m")
    return RequestTemplate(requests[0])


def generated_requests(deployment: Deployment, *vtgen_flags: str) -> list[bytes]:
    """Returns the requests that `vtgen` would send."""
    path = deployment.folder / "corpus"
    deployment.run_tool("vtgen", f"--corpus={path}", *vtgen_flags)
    requests = []
    with path.open("rb") as corpus:
        while length := corpus.read(4):
            requests.append(corpus.read(int.from_bytes(length, "little")))
    return requests


def llm_request(size: int) -> RequestTemplate:
    """Returns a request of about `size` bytes, nearly all of them in prompts that compress like prose."""
    vocabulary = ["".join(random.choices("etaoinshrdlucmfwyp", k=random.randint(2, 8))) for _ in range(5000)]
    prompt_size = size // SPANS_PER_LLM_REQUEST
    spans = []
    for _ in range(SPANS_PER_LLM_REQUEST):
        prompt = " ".join(random.choices(vocabulary, k=prompt_size // 5))[:prompt_size]
        attributes = {"gen_ai.operation.name": "chat", "gen_ai.input.messages": prompt}
        spans.append(encode_span(random.randbytes(16), 1, 0, "chat", time.time_ns(), attributes))
    return RequestTemplate(encode_request("assistant", spans))


def trace_part(service: str, trace_id: bytes, span_ids: range, start: int) -> bytes:
    """Returns a request with some spans of a trace. Span 1 is the root, and each span has up to ten children."""
    spans = [
        encode_span(trace_id, span_id, (span_id + 8) // 10, f"task {span_id % 16}", start + span_id * 100_000, {})
        for span_id in span_ids
    ]
    return encode_request(service, spans)


def encode_request(service: str, spans: list[bytes]) -> bytes:
    resource = delimited(1, encode_attribute("service.name", service))
    scope_spans = b"".join(delimited(2, span) for span in spans)
    return delimited(1, delimited(1, resource) + delimited(2, scope_spans))


def encode_span(trace_id: bytes, span_id: int, parent_id: int, name: str, start: int, attributes: dict[str, str]) -> bytes:
    """Encodes a server span of a millisecond. A root has the `parent_id` 0."""
    fields = [delimited(1, trace_id), delimited(2, span_id.to_bytes(8))]
    if parent_id:
        fields.append(delimited(4, parent_id.to_bytes(8)))
    server_kind = bytes([6 << 3, 2])
    fields += [delimited(5, name.encode()), server_kind, fixed64(7, start), fixed64(8, start + 1_000_000)]
    fields += [delimited(9, encode_attribute(key, value)) for key, value in attributes.items()]
    return b"".join(fields)


def encode_attribute(key: str, value: str) -> bytes:
    return delimited(1, key.encode()) + delimited(2, delimited(1, value.encode()))


def fixed64(number: int, value: int) -> bytes:
    return struct.pack("<BQ", number << 3 | 1, value)


def delimited(number: int, value: bytes) -> bytes:
    header = bytearray([number << 3 | 2])
    length = len(value)
    while length >= 0x80:
        header.append(length & 0x7F | 0x80)
        length >>= 7
    header.append(length)
    return bytes(header) + value
