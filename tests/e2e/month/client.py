"""A client of the query APIs."""

import json
from dataclasses import dataclass

import httpx
from clock import SECOND
from deployment import LimitedPod


@dataclass
class QueryClient:
    """Queries one tenant and time range. It never retries, and a partial result is a failure."""

    pod: LimitedPod
    tenant: int
    start: int
    end: int

    def get(self, path: str, statuses: tuple[int, ...] = (200,), **params) -> httpx.Response:
        response = self.pod.request("GET", f"/select/{path}", params=params, headers={"AccountID": str(self.tenant)})
        assert response.status_code in statuses, f"{response.url}: {response.status_code} {response.text}"
        assert "X-Partial-Response" not in response.headers, f"{response.url}: {response.headers.get('X-Partial-Reason')}"
        return response

    def get_in_range(self, path: str, **params) -> httpx.Response:
        return self.get(path, start=self.start // SECOND, end=self.end // SECOND, **params)

    def logsql(self, query: str, **params) -> list[dict]:
        return [json.loads(line) for line in self.get_in_range("logsql/query", query=query, **params).text.splitlines()]

    def ui_page(self, endpoint: str, **params) -> dict:
        return self.get_in_range(f"logsql/{endpoint}", query="*", **params).json()

    def traceql(self, query: str) -> list[str]:
        """Returns the ids of the matching traces."""
        return [trace["traceID"].zfill(32) for trace in self.get_in_range("tempo/api/search", q=query).json()["traces"]]

    def trace(self, trace_id: str) -> list[dict]:
        """Returns the spans of a trace in Jaeger's format, regardless of the time range."""
        response = self.get(f"jaeger/api/traces/{trace_id}", statuses=(200, 404), raw="true")
        return response.json()["data"][0]["spans"] if response.is_success else []
