"""Sends spans when they are due. Like a collector, it queues them during an outage and retries temporary errors."""

from collections import defaultdict

from deployment import Deployment
from ledger import Ledger
from waiting import eventually
from workload import Span

BATCH_SPANS = 512
RETRYABLE_STATUSES = (429, 502, 503, 504)


class SpanSender:
    def __init__(self, deployment: Deployment, ledger: Ledger) -> None:
        self._deployment = deployment
        self._ledger = ledger
        self.queue: list[Span] = []

    def send_due_spans(self) -> None:
        if not self._deployment.insert.is_up:
            return
        now = self._deployment.clock.last_step
        by_tenant = defaultdict(list)
        for span in sorted(self.queue, key=lambda span: span.arrival):
            if span.arrival <= now:
                by_tenant[span.tenant].append(span)
        self.queue = [span for span in self.queue if span.arrival > now]
        for tenant, spans in by_tenant.items():
            for first in range(0, len(spans), BATCH_SPANS):
                self._send(tenant, spans[first : first + BATCH_SPANS])

    def _send(self, tenant: int, spans: list[Span]) -> None:
        body = _encode_request(spans)

        def post():
            response = self._deployment.insert.request("POST", "/v1/traces", json=body, headers={"AccountID": str(tenant)})
            assert response.status_code not in RETRYABLE_STATUSES, response.text
            return response

        response = eventually(post)
        assert response.status_code == 200 and not response.json().get("partialSuccess"), response.text
        self._ledger.add(spans)


def _encode_request(spans: list[Span]) -> dict:
    by_service = defaultdict(list)
    for span in spans:
        by_service[span.service].append(_encode_span(span))
    resources = [
        {"resource": {"attributes": _encode_attributes({"service.name": service})}, "scopeSpans": [{"spans": encoded}]}
        for service, encoded in by_service.items()
    ]
    return {"resourceSpans": resources}


def _encode_span(span: Span) -> dict:
    return {
        "traceId": span.trace_id,
        "spanId": span.span_id,
        "parentSpanId": span.parent.span_id if span.parent else "",
        "name": span.name,
        "kind": span.kind,
        "startTimeUnixNano": str(span.start),
        "endTimeUnixNano": str(span.start + span.duration),
        "attributes": _encode_attributes(span.attributes),
        "links": [{"traceId": span.link.trace_id, "spanId": span.link.span_id}] if span.link else [],
        "status": {"code": 2, "message": span.error} if span.error else {},
    }


def _encode_attributes(attributes: dict) -> list[dict]:
    return [
        {"key": key, "value": {"intValue" if isinstance(value, int) else "stringValue": str(value)}}
        for key, value in attributes.items()
    ]
