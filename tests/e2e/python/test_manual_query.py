"""The commands, configuration files and example queries of docs/query work as written."""

import json
import re

import duckdb
import yaml
from backend import wait_until
from manual_shell import runs
from receiver import Receiver
from sample_data import OLD_DAY, count_spans, sample_traces, send


def rows(output):
    return [json.loads(line) for line in output.splitlines() if line.startswith("{")]


def query(server, path, **parameters):
    response = server.http.get(f"/select/{path}", params=parameters)
    assert response.status_code == 200, f"{parameters}: {response.text}"
    return response.text


@runs("query/anomalies.md")
def test_anomalies(shell, sample_server):
    shell.connect(sample_server)
    assert "SELECT stock" in shell.run("findings")


@runs("query/deployments.md")
def test_deployments(shell, sample_server):
    shell.connect(sample_server)
    shell.redirect("vtselect:10471", sample_server.listening["http"])
    assert shell.run("$ vtctl", status=3).startswith("worse\n")
    shell.environment["VERSION"] = "1.1.0"
    shell.replacements.update({"sleep 60": "", "kubectl ": "echo kubectl "})
    assert "kubectl rollout undo" in shell.run("for attempt", status=3)


@runs("query/export.md")
def test_export(shell, sample_server):
    shell.connect(sample_server)
    shell.run("vtctl export")
    files = {path.name for path in shell.directory.glob("spans-*")}
    assert files == {f"spans-{OLD_DAY}.parquet", f"spans-5-0-{OLD_DAY}.parquet", f"spans-{OLD_DAY}.jsonl"}
    sql = shell.page.example("sql").replace("december/", f"{shell.directory}/december/")
    assert ("frontend", "/orders", 20) in [row[:3] for row in duckdb.sql(sql).fetchall()]


@runs("query/grafana.md")
def test_grafana(shell, sample_server):
    shell.connect(sample_server)
    shell.environment["TOKEN"] = "ignored on loopback"
    assert shell.run("curl http") == "echo\n"
    for source in yaml.safe_load(shell.localize(shell.page.example("yaml", "datasources")))["datasources"]:
        path = {"tempo": "/api/search/tags", "prometheus": "/api/v1/labels", "jaeger": "/api/services"}[source["type"]]
        sample_server.http.get(source["url"] + path).raise_for_status()
    shell.run("openssl rand")
    shell.start("--auth.config=auth.toml")
    assert shell.run("AccountID: 1") == "echo\n"


@runs("query/llm-observability.md")
def test_llm_observability(shell):
    shell.write("prices.toml", shell.page.example("toml"))
    server = shell.start_with_inline_flags("--prices.config=")
    send(server, sample_traces())
    [row] = rows(shell.run("curl"))
    assert row["genai:model"] == "example-large" and float(row["cost"]) > 0

    table = shell.page.text.partition("| Goal | TraceQL | LogsQL | PromQL |\n")[2].partition("\n\n")[0].splitlines()[1:]
    assert table
    for line in table:
        _goal, traceql, logsql, promql = (cell.strip(" `").replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1])
        query(server, "tempo/api/metrics/query_range" if "_over_time" in traceql else "tempo/api/search", q=traceql, since="1h")
        if logsql:
            query(server, "logsql/query", query=logsql)
        if promql:
            query(server, "prometheus/api/v1/query", query=promql)


@runs("query/logsql.md")
def test_logsql(shell, sample_server):
    shell.connect(sample_server)
    assert [row["name"] for row in rows(shell.run("limit=10"))] == ["GET /cart"] * 10
    assert "payment" in [row["resource_attr:service.name"] for row in rows(shell.run("status_code:=error"))]
    assert "FROM stock" in query(sample_server, "logsql/query", query=shell.page.example("logsql", "derived:operation"))
    assert count_spans(sample_server, shell.page.example("logsql", "end_time_unix_nano")) < count_spans(sample_server, "_time:7d")


@runs("query/mcp.md")
def test_mcp(shell, sample_server):
    shell.connect(sample_server)
    assert "SELECT stock" in shell.run("find_problems")


@runs("query/remote-write.md")
def test_remote_write(shell):
    with Receiver() as prometheus:
        shell.redirect("prometheus:9090", prometheus.address)
        server = shell.start_as_documented("--remoteWrite.url")
        shell.write("series.toml", shell.page.example("toml"))
        # By default, the first samples are written after two minutes.
        server = shell.start(
            *server.flags, "--remoteWrite.config=series.toml", "--remoteWrite.interval=1s", "--remoteWrite.delay=1s"
        )

        def has_written():
            send(server, sample_traces("--live"))
            return prometheus.requests

        path, headers = wait_until(has_written, "no samples")[0]
        assert (path, headers["X-Scope-OrgID"]) == ("/api/v1/write", "shop")


@runs("query/rollups.md")
def test_rollups(shell):
    send(shell.start_as_documented("--rollups.dimensions"), sample_traces())
    assert "rows_from_rollups" in shell.run("explain=1")


@runs("query/sampled-spans.md")
def test_sampled_spans(shell):
    server = shell.start_as_documented("--search.samplingSources")
    request = json.loads(sample_traces("--live"))
    spans = [span for resource in request["resourceSpans"] for span in resource["scopeSpans"][0]["spans"]]
    for span in spans:
        span["attributes"].append({"key": "X-SampleRatio", "value": {"doubleValue": 0.25}})
    send(server, json.dumps(request))
    output = shell.run("extrapolate=1")
    assert rows(output) == [{"count(*)": str(4 * len(spans))}] and "warning" not in output.lower()


@runs("query/span-metrics.md")
def test_span_metrics(shell, sample_server):
    shell.connect(sample_server)
    assert len(json.loads(shell.run("topk"))["data"]["result"]) == 5
    [group] = yaml.safe_load(shell.page.example("yaml"))["groups"]
    for rule in group["rules"]:
        query(sample_server, "prometheus/api/v1/query", query=rule["expr"])


@runs("query/traceql.md")
def test_traceql(shell, sample_server):
    shell.connect(sample_server)
    output = shell.run("api/search")
    assert '"rootServiceName":"shop"' in output and '"samples"' in output


@runs("query/web-ui-links.md")
def test_web_ui_links(shell):
    # vt does not call these URLs.
    (shell.directory / "ui.toml").write_text(shell.page.example("toml"))
    assert "logs.example" in query(shell.start_with_inline_flags("--ui.config"), "ui/about")
