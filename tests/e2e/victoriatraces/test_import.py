"""One `vtctl import` from VictoriaTraces gives vt the same spans as sending them directly."""

import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from servers import ENVIRONMENT, TIMEOUT_SECONDS, Server, run_victoriatraces, run_vt, vt_program, wait_until
from settings import SEED
from spans import END, HOUR, SPAN_COUNTS, START, generate_spans, rfc3339

# VictoriaTraces stores only text, so these find imported spans only if the types were restored.
SEARCHES = [
    "{ span.http.status_code >= 500 }",
    "{ span.rows = 0 || span.rows < -1 }",
    "{ span.load > 4.25 }",
    "{ span.cached = true }",
    '{ span.zip = "01234" }',
    "{ resource.process.pid = 77 }",
    "{ event.attempt >= 1 }",
    '{ link.reason = "batch" }',
    "{ status = error && duration > 1ms }",
]


@dataclass(frozen=True)
class Copies:
    sent: Server
    imported: Server


@pytest.fixture(scope="module")
def copies(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Copies]:
    with (
        run_victoriatraces(tmp_path_factory.mktemp("source"), with_index_rows=True) as source,
        run_vt(tmp_path_factory.mktemp("sent")) as sent,
        run_vt(tmp_path_factory.mktemp("imported")) as imported,
    ):
        for tenant in SPAN_COUNTS:
            for server in (source, sent):
                server.load(tenant, generate_spans(SEED, tenant))
        wait_until(lambda: all(source.rows(tenant, "-span_id:*") for tenant in SPAN_COUNTS), "no index rows appear")
        flags = ["--addr", imported.address, "--victoriatraces", f"http://{source.address}", "--start", rfc3339(START - HOUR)]
        command = [str(vt_program("vtctl")), "import", *flags]
        result = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        assert result.returncode == 0, result.stdout + result.stderr
        yield Copies(sent, imported)


@pytest.mark.parametrize("tenant", SPAN_COUNTS)
def test_each_tenant_has_the_same_rows(copies: Copies, tenant: str) -> None:
    query = "* | sort by (_time)"
    assert copies.imported.rows(tenant, query) == copies.sent.rows(tenant, query)


@pytest.mark.parametrize("search", SEARCHES)
def test_typed_searches_find_the_same_spans(copies: Copies, search: str) -> None:
    def span_ids(server: Server) -> set[str]:
        parameters = {"q": search, "start": str(START - HOUR), "end": str(END + HOUR), "limit": "500", "spss": "100"}
        traces = server.select("0:0", "tempo/api/search", list(parameters.items())).raise_for_status().json()["traces"]
        return {span["spanID"] for trace in traces for span_set in trace["spanSets"] for span in span_set["spans"]}

    expected = span_ids(copies.sent)
    assert expected
    assert span_ids(copies.imported) == expected
