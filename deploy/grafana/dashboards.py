#!/usr/bin/env python3
"""Generates the files in dashboards/. With --check, verifies that they are up to date."""

import json
import pathlib
import sys
from collections.abc import Callable
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from generated_files import write_or_check

HERE = pathlib.Path(__file__).parent / "dashboards"
Json = dict[str, Any]
# A title, then panels as (title, description, unit, (expression, legend)...).
Row = tuple[str, list[Any]]
# Grafana units.
BYTES, PER_SECOND, SPANS_PER_SECOND, BYTES_PER_SECOND, SECONDS, COUNT, RATIO = (
    "bytes", "reqps", "cps", "Bps", "s", "short", "percentunit"
)  # fmt: skip
OF = 'job=~"$job", instance=~"$instance"'


def rate(metric: str, by: str, more: str = "") -> str:
    return f"sum by ({by}) (rate({metric}{{{OF}{more}}}[$__rate_interval]))"


def now(metric: str, by: str = "instance", more: str = "", how: str = "sum") -> str:
    return f"{how} by ({by}) ({metric}{{{OF}{more}}})"


def or_none(expression: str, label: str) -> str:
    """A line at 0 where there are no series, so that the panel does not look broken."""
    return f'{expression} or on() label_replace(vector(0), "{label}", "none", "", "")'


def quantile(share: float, path: str, by: str = "path") -> str:
    buckets = rate("vt_http_request_duration_seconds_bucket", f"le, {by}", f', path=~"{path}"')
    return f"histogram_quantile({share}, {buckets})"


INSERT, SELECT = ".*/v1/traces", ".*/select/.*"
INGESTION: Row = ("Ingestion", [
    ("Spans stored", "Acknowledged spans, by protocol", SPANS_PER_SECOND,
     (rate("vt_rows_ingested_total", "type"), "{{type}}")),
    ("Bytes received", "Size of requests after decompression", BYTES_PER_SECOND,
     (rate("vt_bytes_ingested_total", "type"), "{{type}}")),
    ("Spans rejected", "By reason. Reported to clients in partial_success", SPANS_PER_SECOND,
     (rate("vt_rows_dropped_total", "reason"), "{{reason}}")),
    ("Insert requests in progress", "With the limit, above which requests wait", COUNT,
     (now("vt_concurrent_insert_current"), "{{instance}}"),
     (now("vt_concurrent_insert_capacity", how="max"), "{{instance}} at most")),
    ("Insert requests queued or rejected", "Overload: add insert nodes or memory", PER_SECOND,
     (rate("vt_concurrent_insert_limit_reached_total", "instance"), "{{instance}} waited"),
     (rate("vt_concurrent_insert_limit_timeout_total", "instance"), "{{instance}} refused")),
    ("Memory of insert requests", "Bodies and decoded spans of requests in progress. --insert.maxInflightBytes limits it", BYTES,
     (now("vt_insert_bytes_in_flight"), "{{instance}}")),
])  # fmt: skip
ERRORS: Row = ("Errors", [
    ("Requests", "By path", PER_SECOND, (rate("vt_http_requests_total", "path"), "{{path}}")),
    ("Request errors", "By path: status 4xx and 5xx", PER_SECOND,
     (rate("vt_http_errors_total", "path"), "{{path}}")),
    ("Warnings and errors in the logs", "Messages, by level", PER_SECOND,
     (rate("vt_log_messages_total", "level, instance", ', level=~"WARN|ERROR"'), "{{level}} {{instance}}")),
])  # fmt: skip
LATENCY: Row = ("Latency", [
    ("Insert requests, 99th percentile", "Time from the first byte of a request to its response", SECONDS,
     (quantile(0.99, INSERT), "{{path}}")),
    ("Queries, median", "By path", SECONDS, (quantile(0.5, SELECT), "{{path}}")),
    ("Queries, 99th percentile", "By path", SECONDS, (quantile(0.99, SELECT), "{{path}}")),
    ("Queries in progress", "With the limit, above which queries wait", COUNT,
     (now("vt_concurrent_select_current"), "{{instance}}"),
     (now("vt_concurrent_select_capacity", how="max"), "{{instance}} at most")),
    ("Slow queries", "Slower than --search.logSlowQueryDuration. The log shows them", PER_SECOND,
     (rate("vt_slow_queries_total", "instance"), "{{instance}}")),
    ("Queries queued or rejected", "Because of the concurrency limit", PER_SECOND,
     (rate("vt_concurrent_select_limit_reached_total", "instance"), "{{instance}} waited"),
     (rate("vt_concurrent_select_limit_timeout_total", "instance"), "{{instance}} refused")),
])  # fmt: skip
STORAGE: Row = ("Storage", [
    ("Spans on disk", "In blocks, counting every replica", COUNT, (now("vt_storage_rows"), "{{instance}}")),
    ("Size on disk", "Blocks (storage), and headers, index and catalogue (indexdb)", BYTES,
     (now("vt_data_size_bytes", "instance, type"), "{{instance}} {{type}}")),
    ("Bytes per span", "On disk, with indexes", BYTES,
     (f"{now('vt_data_size_bytes')} / {now('vt_storage_rows')}", "{{instance}}")),
    ("Free disk space", "Below --storage.minFreeDiskSpaceBytes, the node rejects writes", BYTES,
     (now("vt_free_disk_space_bytes", how="min"), "{{instance}}"),
     (now("vt_total_disk_space_bytes", how="max"), "{{instance}} in all")),
    ("Spans not in blocks yet", "They are in memory and in the write-ahead log", COUNT, (now("vt_head_spans"), "{{instance}}")),
    ("Memory by component", "Of the storage engine", BYTES,
     (now("vt_head_bytes"), "{{instance}} spans not in blocks"),
     (now("vt_header_bytes"), "{{instance}} headers"),
     (now("vt_cache_bytes"), "{{instance}} cache"),
     (now("vt_memtable_bytes"), "{{instance}} memtables")),
    ("Blocks and partitions", "Retention deletes whole daily partitions", COUNT,
     (now("vt_storage_blocks"), "{{instance}} blocks"), (now("vt_partitions"), "{{instance}} days")),
    ("Flushes and merges", "Flushes write spans from memory into blocks; merges join small blocks", PER_SECOND,
     (rate("vt_flushes_total", "instance"), "{{instance}} flushes"),
     (rate("vt_merges_total", "instance"), "{{instance}} merges")),
    ("Storage errors", "Every line should be at 0", COUNT,
     (now("vt_storage_is_read_only"), "{{instance}} read-only"),
     (rate("vt_flush_failures_total", "instance"), "{{instance}} failed flushes"),
     (rate("vt_merge_failures_total", "instance"), "{{instance}} failed merges"),
     (rate("vt_wal_sync_failures_total", "instance"), "{{instance}} failed syncs"),
     (rate("vt_overloaded_writes_total", "instance"), "{{instance}} refused writes"),
     (now("vt_damaged_blocks"), "{{instance}} damaged blocks"),
     (now("vt_quarantined_records_total"), "{{instance}} unreadable records")),
])  # fmt: skip
OLD_DAYS: Row = ("Downsampling and tiered storage", [
    ("Pending partitions", "Due for downsampling or tiering. Should return to 0 every day", COUNT,
     (now("vt_thinning_partitions_waiting"), "{{instance}} to be downsampled"),
     (now("vt_bucket_partitions_waiting"), "{{instance}} to be moved"),
     (now("vt_bucket_partitions_to_thin"), "{{instance}} to be downsampled in the bucket")),
    ("Downsampling and tiering failures", "Should be 0. `vtctl downsampling` shows the cause", COUNT,
     (now("vt_thinning_failing"), "{{instance}} downsampling"), (now("vt_bucket_failing"), "{{instance}} bucket")),
    ("Spans deleted by downsampling", "Full copies after the undo period, and downsampled copies after an undo. Counts every replica", SPANS_PER_SECOND,
     (rate("vt_edition_rows_deleted_total", "instance"), "{{instance}}")),
    ("Size in the bucket", "All cold partitions", BYTES, (now("vt_bucket_stored_bytes", "job", how="max"), "{{job}}")),
    ("Requests to the bucket", "By kind, and those that failed", PER_SECOND,
     (or_none(rate("vt_bucket_requests_total", "kind"), "kind"), "{{kind}}"),
     (rate("vt_bucket_errors_total", "kind"), "{{kind}} failed")),
    ("Cost of bucket requests per hour", "By --bucket.pricePerMillionReads and --bucket.pricePerMillionWrites", COUNT,
     (or_none(f"{rate('vt_bucket_price_millionths_total', 'instance')} * 3600 / 1e6", "instance"), "{{instance}}")),
])  # fmt: skip
REPLICATION: Row = ("Replication", [
    ("Under-replicated slots", "As each storage node sees it. Should be 0", COUNT,
     (now("vt_cluster_under_replicated_slots", how="max"), "{{instance}}")),
    ("Members", "Known, live and stale members", COUNT,
     (now("vt_cluster_members", "job", how="max"), "known"),
     (now("vt_cluster_live_members", "job", how="max"), "live"),
     (now("vt_cluster_out_of_sync_members", "job", how="max"), "out of sync")),
    ("In sync", "1 while the node misses no writes", COUNT, (now("vt_cluster_in_sync"), "{{instance}}")),
    ("Hint size", "Writes stored for nodes that are down, by holder and target", BYTES,
     (or_none(now("vt_hint_bytes", "instance, node"), "instance"), "{{instance}} {{node}}")),
    ("Age of the oldest hint", "By target node. It falls once that node is back", SECONDS,
     (or_none(now("vt_hint_age_seconds", "node", how="max"), "node"), "{{node}}")),
    ("Hints stored, delivered and rejected", "By the nodes that store them", PER_SECOND,
     (rate("vt_hints_stored_total", "instance"), "{{instance}} taken"),
     (rate("vt_hints_delivered_total", "instance"), "{{instance}} delivered"),
     (rate("vt_hints_refused_total", "instance"), "{{instance}} refused")),
    ("Storage node reachability from insert nodes", "1: the node receives writes. 0: it is only checked from time to time", COUNT,
     (now("vt_insert_node_up", "node", how="min"), "{{node}}")),
    ("Bytes to storage nodes", "Uncompressed, counting every replica", BYTES_PER_SECOND,
     (rate("vt_insert_node_bytes_total", "node"), "{{node}}")),
    ("Under-replicated writes", "Stored as hints, or with fewer replicas than configured", PER_SECOND,
     (rate("vt_insert_hinted_requests_total", "instance"), "{{instance}} hinted"),
     (rate("vt_insert_under_replicated_requests_total", "instance"), "{{instance}} fewer copies")),
    ("Partial results", "Query results that lack spans because storage nodes are down", PER_SECOND,
     (rate("vt_partial_responses_total", "instance"), "{{instance}}")),
    ("Failed writes to storage nodes", "They are retried, or stored on another node", PER_SECOND,
     (rate("vt_insert_node_errors_total", "node"), "{{node}}")),
])  # fmt: skip
MOVES: Row = ("Moves", [
    ("Transfers in progress", "Nodes copy spans after a node joined, is drained, or lost its disk", COUNT,
     (now("vt_transfers"), "{{instance}}")),
    ("Bytes copied by transfers", "Compressed", BYTES_PER_SECOND,
     (rate("vt_transfer_bytes_total", "instance"), "{{instance}}")),
    ("Spans received and dropped by rebalancing", "By the nodes that hold them now, and by those that held them before", SPANS_PER_SECOND,
     (rate("vt_transfer_spans_total", "instance"), "{{instance}} received"),
     (rate("vt_transfer_dropped_spans_total", "instance"), "{{instance}} given up")),
    ("Transfers completed and failed", "Failed transfers are retried", PER_SECOND,
     (rate("vt_transfers_completed_total", "instance"), "{{instance}} completed"),
     (rate("vt_transfer_failures_total", "instance"), "{{instance}} failed")),
])  # fmt: skip
RAFT: Row = ("Raft", [
    ("Leader", "1 on the leader", COUNT, (now("vt_raft_is_leader"), "{{instance}}")),
    ("Has a leader", "Should be 1. Without a leader, the cluster cannot be changed", COUNT,
     (now("vt_raft_has_leader"), "{{instance}}")),
    ("Term", "Grows with each election of a leader", COUNT, (now("vt_raft_term", how="max"), "{{instance}}")),
    ("Applied entries", "Should be equal on all nodes", COUNT, (now("vt_raft_applied_index"), "{{instance}}")),
    ("Metadata version and placement epoch", "The epoch grows whenever the placement of replicas changes", COUNT,
     (now("vt_cluster_version"), "{{instance}} version"), (now("vt_cluster_epoch"), "{{instance}} epoch")),
    ("Read lease", "Remaining time. At 0, the node's results count as partial", SECONDS,
     (now("vt_cluster_lease_seconds"), "{{instance}}")),
])  # fmt: skip
PROCESS: Row = ("Processes", [
    ("CPU", "Number of cores in use", COUNT, (rate("process_cpu_seconds_total", "instance"), "{{instance}}")),
    ("Memory", "Resident, and the budget", BYTES,
     (now("process_resident_memory_bytes"), "{{instance}}"), (now("vt_memory_allowed_bytes", how="max"), "{{instance}} budget")),
    ("Open files", "Files and connections, and the maximum", COUNT,
     (now("process_open_fds"), "{{instance}}"), (now("process_max_fds", how="max"), "{{instance}} at most")),
    ("Connections", "By listener", COUNT, (now("vt_tcp_connections", "instance, listener"), "{{instance}} {{listener}}")),
    ("Disk reads and writes", "Bytes that reach the disk", BYTES_PER_SECOND,
     (rate("process_io_storage_read_bytes_total", "instance"), "{{instance}} read"),
     (rate("process_io_storage_written_bytes_total", "instance"), "{{instance}} written")),
    ("Uptime", "Time since the last start", SECONDS, (now("vt_app_uptime_seconds", how="min"), "{{instance}}")),
])  # fmt: skip

DASHBOARDS = {
    "vt-single": ("vt: single node", "vtsingle", [INGESTION, ERRORS, LATENCY, STORAGE, OLD_DAYS, PROCESS]),
    "vt-cluster": (
        "vt: cluster",
        "vt(insert|storage|select)",
        [INGESTION, ERRORS, LATENCY, STORAGE, OLD_DAYS, REPLICATION, MOVES, RAFT, PROCESS],
    ),
}
DATA_SOURCE = {"type": "prometheus", "uid": "${datasource}"}
WIDTH, HEIGHT, PER_ROW = 8, 7, 3


def panel(number: int, x: int, y: int, title: str, description: str, unit: str, *targets: tuple[str, str]) -> Json:
    return {
        "id": number,
        "type": "timeseries",
        "title": title,
        "description": description,
        "datasource": DATA_SOURCE,
        "gridPos": {"x": x, "y": y, "w": WIDTH, "h": HEIGHT},
        "fieldConfig": {"defaults": {"unit": unit, "min": 0, "custom": {"fillOpacity": 5}}, "overrides": []},
        "options": {"tooltip": {"mode": "multi", "sort": "desc"}, "legend": {"displayMode": "list"}},
        "targets": [
            {"refId": chr(ord("A") + n), "expr": expression, "legendFormat": legend, "datasource": DATA_SOURCE}
            for n, (expression, legend) in enumerate(targets)
        ],
    }


def panels(rows: list[Row]) -> list[Json]:
    made: list[Json] = []
    y = 0
    for title, row in rows:
        made.append(
            {"id": len(made) + 1, "type": "row", "title": title, "gridPos": {"x": 0, "y": y, "w": 24, "h": 1}, "panels": []}
        )
        y += 1
        for n, spec in enumerate(row):
            made.append(panel(len(made) + 1, n % PER_ROW * WIDTH, y + n // PER_ROW * HEIGHT, *spec))
        y += -(-len(row) // PER_ROW) * HEIGHT
    return made


def variable(name: str, query: str) -> Json:
    return {
        "name": name,
        "type": "query",
        "datasource": DATA_SOURCE,
        "query": {"query": query, "refId": name},
        "refresh": 2,
        "multi": True,
        "includeAll": True,
        "allValue": ".*",
        "current": {"text": "All", "value": "$__all"},
    }


def dashboard(uid: str, title: str, app: str, rows: list[Row]) -> Json:
    return {
        "uid": uid,
        "title": title,
        "tags": ["vt", "tracing"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "templating": {
            "list": [
                {"name": "datasource", "type": "datasource", "query": "prometheus"},
                variable("job", f'label_values(vt_app_version{{app=~"{app}"}}, job)'),
                variable("instance", 'label_values(vt_app_version{job=~"$job"}, instance)'),
            ]
        },
        "panels": panels(rows),
    }


# Application panels, in TraceQL.
TRACES = {"type": "tempo", "uid": "${datasource}"}
CHOSEN = 'resource.service.name =~ "$service"'
SERVED = f"kind = server && {CHOSEN}"
HAS_FAILED = 'derived:outcome = "failed"'
TABLES = [
    ("Failed", "Spans with an error that nothing below them had", f"{{ {HAS_FAILED} }} !<< {{ {HAS_FAILED} && {CHOSEN} }}"),
    ("Slowest", "The longest requests first", f'{{ {SERVED} }} with(order="slowest")'),
    ("Calls of other services", "Spans whose parent is of another service",
     f"{{ parent.resource.service.name != resource.service.name && {CHOSEN} }}"),
    ("Traces of many spans", "Which ask too often, perhaps", f"{{ {CHOSEN} }} | count() > 100"),
]  # fmt: skip
# Each has a message for an empty result, so that it does not look broken.
SERIES = [
    ("Requests", "By service", "reqps", "No requests", f"{{ {SERVED} }} | rate() by (resource.service.name)"),
    ("Failed requests", "By service", "reqps", "No request failed",
     f"{{ {SERVED} && {HAS_FAILED} }} | rate() by (resource.service.name)"),
    ("Time of requests", "Median, 95th and 99th percentile", "s", "No requests",
     f"{{ {SERVED} }} | quantile_over_time(duration, 0.5, 0.95, 0.99)"),
]  # fmt: skip


def traces_panel(number: int, x: int, y: int, width: int, title: str, description: str, query: str, **more: Any) -> Json:
    target = {"refId": "A", "datasource": TRACES, "queryType": "traceql", "query": query, "limit": 20, "filters": []}
    return {
        "id": number,
        "title": title,
        "description": description,
        "datasource": TRACES,
        "gridPos": {"x": x, "y": y, "w": width, "h": 9},
        "targets": [target | more.pop("target", {})],
        **more,
    }


def traces_dashboard() -> Json:
    panels = []
    for n, (title, description, unit, nothing, query) in enumerate(SERIES):
        shown = {"defaults": {"unit": unit, "min": 0, "noValue": nothing, "custom": {"fillOpacity": 5}}, "overrides": []}
        panels.append(traces_panel(n + 1, n * 8, 0, 8, title, description, query, type="timeseries", fieldConfig=shown))
    for n, (title, description, query) in enumerate(TABLES):
        place = (len(panels) + 1, n % 2 * 12, 9 + n // 2 * 9, 12)
        panels.append(traces_panel(*place, title, description, query, type="table", target={"tableType": "traces", "spss": 3}))
    service = {
        "name": "service",
        "type": "query",
        "datasource": TRACES,
        "query": {"refId": "service", "type": 1, "label": "service.name"},
        "refresh": 2,
        "multi": True,
        "includeAll": True,
        "allValue": ".*",
        "current": {"text": "All", "value": "$__all"},
    }
    return {
        "uid": "vt-traces",
        "title": "vt: what applications do",
        "tags": ["vt", "tracing"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "1m",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {"list": [{"name": "datasource", "type": "datasource", "query": "tempo"}, service]},
        "panels": panels,
    }


# Which service fails or is slow, in which operation, and since when: PromQL over spans.
SPANS = {"type": "prometheus", "uid": "${datasource}"}
REQUESTS = 'traces_spanmetrics_calls_total{span_kind=~"SPAN_KIND_SERVER|SPAN_KIND_CONSUMER", service=~"$service"'
DURATIONS = REQUESTS.replace("calls_total", "latency_bucket")
FAILED = ', status_code="STATUS_CODE_ERROR"'


def requests(by: str, over: str, more: str = "") -> str:
    return f"sum by ({by}) (rate({REQUESTS}{more}}}[{over}]))"


def failing(by: str, over: str) -> str:
    """0 where nothing fails, so that the panel does not look broken."""
    served = requests(by, over)
    return f"({requests(by, over, FAILED)} or 0 * {served}) / {served}"


def slow(by: str, over: str, share: float = 0.95) -> str:
    return f"histogram_quantile({share}, sum by ({by}, le) (rate({DURATIONS}}}[{over}])))"


SERVICE, OPERATION = "service", "service, span_name"
# vt needs no second sample for a rate, so a window can be exactly one step. Long ranges then have windows of whole minutes or hours,
# whereas $__rate_interval adds the scrape interval to the step.
STEP = "$__interval"
# A line at 0 for as long as nothing fails: an empty panel would look broken.
NONE_FAILS = f"vector(0) unless on() (sum(rate({REQUESTS}{FAILED}}}[{STEP}])) > 0)"
RED_CHARTS = [
    ("Requests", "By service", "reqps", requests(SERVICE, STEP), "{{service}}"),
    ("Requests that fail", "Their share, by service", "percentunit", failing(SERVICE, STEP), "{{service}}"),
    ("Time of requests", "95th percentile, by service", "s", slow(SERVICE, STEP), "{{service}}"),
    ("Since when operations fail", "Those with the most failed requests", "reqps",
     f"topk(8, {requests(OPERATION, STEP, FAILED)})", "{{service}}: {{span_name}}",
     NONE_FAILS, "none fails"),
    ("Since when operations are slow", "95th percentile of the slowest ones", "s",
     f"topk(8, {slow(OPERATION, STEP)})", "{{service}}: {{span_name}}"),
]  # fmt: skip
RED_TABLE = [
    ("Requests", "reqps", requests(OPERATION, "$__range")),
    ("Failed", "percentunit", failing(OPERATION, "$__range")),
    ("Median", "s", slow(OPERATION, "$__range", 0.5)),
    ("95th percentile", "s", slow(OPERATION, "$__range")),
]


def red_chart(
    number: int, x: int, y: int, width: int, title: str, description: str, unit: str, expression: str, legend: str,
    none: str | None = None, none_legend: str = "",
) -> Json:  # fmt: skip
    targets = [{"refId": "A", "expr": expression, "legendFormat": legend, "exemplar": True, "datasource": SPANS}]
    if none:
        targets.append({"refId": "B", "expr": none, "legendFormat": none_legend, "datasource": SPANS})
    return panel(number, x, y, title, description, unit) | {
        "datasource": SPANS,
        "gridPos": {"x": x, "y": y, "w": width, "h": 8},
        "targets": targets,
    }


def red_table(number: int, y: int) -> Json:
    names = [chr(ord("A") + n) for n in range(len(RED_TABLE))]
    targets = [
        {"refId": name, "expr": expression, "instant": True, "format": "table", "datasource": SPANS}
        for name, (_, _, expression) in zip(names, RED_TABLE)
    ]
    shown = {f"Value #{name}": title for name, (title, _, _) in zip(names, RED_TABLE)}
    units = [
        {"matcher": {"id": "byName", "options": title}, "properties": [{"id": "unit", "value": unit}]}
        for title, unit, _ in RED_TABLE
    ]
    renamed = shown | {"service": "Service", "span_name": "Operation"}
    return {
        "id": number,
        "type": "table",
        "title": "Operations",
        "description": "Over the whole time range, those first that fail most",
        "datasource": SPANS,
        "gridPos": {"x": 0, "y": y, "w": 24, "h": 10},
        "fieldConfig": {"defaults": {}, "overrides": units},
        "options": {"sortBy": [{"displayName": "Failed", "desc": True}]},
        "transformations": [
            {"id": "merge", "options": {}},
            {"id": "organize", "options": {"excludeByName": {"Time": True}, "renameByName": renamed}},
        ],
        "targets": targets,
    }


def red_dashboard() -> Json:
    panels = [red_chart(n + 1, n * 8, 0, 8, *chart) for n, chart in enumerate(RED_CHARTS[:3])]
    panels += [red_chart(n + 4, n * 12, 8, 12, *chart) for n, chart in enumerate(RED_CHARTS[3:])]
    panels.append(red_table(len(panels) + 1, 16))
    service = variable("service", "label_values(traces_spanmetrics_calls_total, service)") | {"datasource": SPANS}
    source = {"name": "datasource", "type": "datasource", "query": "prometheus", "current": {"text": "Spans", "value": "spans"}}
    return {
        "uid": "vt-red",
        "title": "vt: which service, which operation, since when",
        "tags": ["vt", "tracing"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "1m",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {"list": [source, service]},
        "panels": panels,
    }


# Cost and behavior of models and tools: PromQL over spans, the same for all instrumentations.
MODEL, TOOL = "gen_ai_request_model", "gen_ai_tool_name"
COST, CALLS, TOOLS = "traces_genai_cost_total", "gen_ai_client_inference_duration_seconds", "gen_ai_execute_tool_duration_seconds"
INPUT, CACHED, OUTPUT = (f"gen_ai_client_inference_usage_{of}_tokens_total" for of in ("input", "cache_read_input", "output"))


def genai_rate(metric: str, by: str, more: str = "") -> str:
    return f'sum by ({by}) (rate({metric}{{service=~"$service"{more}}}[$__rate_interval]))'


def genai_share(part: str, whole: str) -> str:
    return f"({part} or 0 * {whole}) / {whole}"


def genai_failing(histogram: str, by: str) -> str:
    return genai_share(genai_rate(f"{histogram}_count", by, ', error_type!=""'), genai_rate(f"{histogram}_count", by))


def genai_slow(histogram: str, by: str) -> str:
    return f"histogram_quantile(0.95, {genai_rate(f'{histogram}_bucket', f'{by}, le')})"


BY_MODEL, BY_TOOL = "{{gen_ai_request_model}}", "{{gen_ai_tool_name}}"
GENAI_CHARTS = [
    ("Cost per hour, by model", "At the prices of --prices.config. Calls without a price are not in it", COUNT,
     f"3600 * {genai_rate(COST, f'{MODEL}, currency')}", BY_MODEL + ", {{currency}}"),
    ("Cost per hour, by service", "At the prices of --prices.config. Calls without a price are not in it", COUNT,
     f"3600 * {genai_rate(COST, 'service, currency')}", "{{service}}, {{currency}}"),
    ("Calls without a price", "Per hour. Add these models to the file of --prices.config", COUNT,
     or_none(f"3600 * {genai_rate('traces_genai_unpriced_calls_total', 'gen_ai_response_model')}", "gen_ai_response_model"),
     "{{gen_ai_response_model}}"),
    ("Input tokens", "Those of caches included", SPANS_PER_SECOND, genai_rate(INPUT, MODEL), BY_MODEL),
    ("Input read from the cache", "Its share of all input", RATIO,
     genai_share(genai_rate(CACHED, MODEL), genai_rate(INPUT, MODEL)), BY_MODEL),
    ("Output tokens", "Those of reasoning included", SPANS_PER_SECOND, genai_rate(OUTPUT, MODEL), BY_MODEL),
    ("Calls of models that fail", "Their share", RATIO, genai_failing(CALLS, MODEL), BY_MODEL),
    ("Time of calls", "95th percentile", SECONDS, genai_slow(CALLS, MODEL), BY_MODEL),
    ("Time to the first token", "95th percentile, of answers that are streamed", SECONDS,
     genai_slow("gen_ai_client_inference_time_to_first_chunk_seconds", MODEL), BY_MODEL),
    ("Calls of tools that fail", "Their share", RATIO, genai_failing(TOOLS, TOOL), BY_TOOL),
    ("Time of tools", "95th percentile", SECONDS, genai_slow(TOOLS, TOOL), BY_TOOL),
    ("Time of agents' runs", "95th percentile", SECONDS,
     genai_slow("gen_ai_invoke_agent_duration_seconds", "gen_ai_agent_name"), "{{gen_ai_agent_name}}"),
    ("Calls with unknown usage", "Per hour. Their tokens and cost are missing from the other panels", COUNT,
     or_none(f"3600 * {genai_rate('traces_genai_unreadable_calls_total', 'service')}", "service"), "{{service}}"),
]  # fmt: skip


def genai_dashboard() -> Json:
    panels = [red_chart(n + 1, n % 3 * 8, n // 3 * 8, 8, *chart) for n, chart in enumerate(GENAI_CHARTS)]
    for chart in panels:
        # An exemplar is a span's duration: it has no place among costs and tokens.
        chart["targets"][0]["exemplar"] = chart["fieldConfig"]["defaults"]["unit"] == SECONDS
    return red_dashboard() | {"uid": "vt-genai", "title": "vt: models, tools and their cost", "panels": panels}


# The error budgets of one service, computed from spans without recording rules. The defaults are those of deploy/slo.
SLO_PERIOD = "30d"
SLO_REQUESTS = 'service="$service", span_kind="SPAN_KIND_SERVER"'
LATENCY_BOUNDS = [f"{2**exponent / 1000}" for exponent in range(1, 15)]


def slo_rate(metric: str, window: str, more: str = "") -> str:
    return f"sum(rate(traces_spanmetrics_{metric}{{{SLO_REQUESTS}{more}}}[{window}]))"


def failed_ratio(window: str) -> str:
    return f"({slo_rate('calls_total', window, FAILED)} or vector(0)) / ({slo_rate('calls_total', window)} > 0)"


def slow_ratio(window: str) -> str:
    fast = slo_rate("latency_bucket", window, ', le="$threshold"')
    return f"1 - {fast} / ({slo_rate('latency_count', window)} > 0)"


def slo_stat(number: int, x: int, y: int, title: str, description: str, expression: str, minimum: float | None = None) -> Json:
    """A percentage, which is red below `minimum`."""
    # The subquery moves the evaluation to the last whole minute.
    target = {"refId": "A", "expr": f"last_over_time(({expression})[1m:1m])", "instant": True, "datasource": SPANS}
    colors: list[Json] = [{"color": "text", "value": None}]
    if minimum is not None:
        colors = [{"color": "red", "value": None}, {"color": "green", "value": minimum}]
    shown = {"unit": RATIO, "decimals": 3, "noValue": "No requests", "thresholds": {"mode": "absolute", "steps": colors}}
    return {
        "id": number,
        "type": "stat",
        "title": title,
        "description": description,
        "datasource": SPANS,
        "gridPos": {"x": x, "y": y, "w": 4, "h": 4},
        "fieldConfig": {"defaults": shown, "overrides": []},
        "targets": [target],
    }


def slo_panels(first: int, y: int, name: str, good: str, bad_ratio: Callable[[str], str]) -> list[Json]:
    """One row for the SLO whose objective is in the variable `name`."""

    def burn_rate(window: str) -> str:
        return f"({bad_ratio(window)}) / (1 - ${name} / 100)"

    title = name.capitalize()
    remaining = f"1 - {burn_rate(SLO_PERIOD)}"
    budget_help = "Share of the error budget of the preceding 30 days that is left. Below 0, the objective is missed"
    budget = panel(first + 2, 4, y, f"{title}: error budget over time", budget_help, RATIO, (remaining, "remaining"))
    # An overspent budget is negative.
    del budget["fieldConfig"]["defaults"]["min"]
    burn_help = "At 1, the budget lasts exactly 30 days. The example rules page above 14.4 for 1 hour, or above 6 for 6 hours"
    burn = panel(first + 3, 14, y, f"{title}: burn rate", burn_help, COUNT, (burn_rate("1h"), "1h"), (burn_rate("6h"), "6h"))
    return [
        slo_stat(first, 0, y, f"{title}: last 30 days", f"Share of requests that {good}", f"1 - ({bad_ratio(SLO_PERIOD)})"),
        slo_stat(first + 1, 0, y + 4, f"{title}: error budget left", budget_help, remaining, minimum=0),
        budget | {"gridPos": {"x": 4, "y": y, "w": 10, "h": 8}, "interval": "1h"},
        burn | {"gridPos": {"x": 14, "y": y, "w": 10, "h": 8}, "interval": "1m"},
    ]


def slo_variable(name: str, label: str, kind: str, query: str, default: str) -> Json:
    return {"name": name, "label": label, "type": kind, "query": query, "current": {"text": default, "value": default}}


def slo_dashboard() -> Json:
    red = red_dashboard()
    source, services = red["templating"]["list"]
    variables = [
        source,
        {key: services[key] for key in ("name", "type", "datasource", "query", "refresh")},
        slo_variable("availability", "Availability objective (%)", "textbox", "99.9", "99.9"),
        slo_variable("latency", "Latency objective (%)", "textbox", "99", "99"),
        slo_variable("threshold", "Latency threshold (s)", "custom", ",".join(LATENCY_BOUNDS), "0.512"),
    ]
    return red | {
        "uid": "vt-slo",
        "title": "vt: SLOs and error budgets",
        "refresh": "5m",
        "time": {"from": f"now-{SLO_PERIOD}", "to": "now"},
        "templating": {"list": variables},
        "panels": [
            *slo_panels(1, 0, "availability", "did not fail", failed_ratio),
            *slo_panels(5, 8, "latency", "took at most the threshold", slow_ratio),
        ],
    }


def main() -> None:
    made = {uid: dashboard(uid, title, app, rows) for uid, (title, app, rows) in DASHBOARDS.items()}
    made["vt-traces"] = traces_dashboard()
    made["vt-red"] = red_dashboard()
    made["vt-genai"] = genai_dashboard()
    made["vt-slo"] = slo_dashboard()
    write_or_check(__file__, {HERE / f"{uid}.json": json.dumps(one, indent=1) + "\n" for uid, one in made.items()})


if __name__ == "__main__":
    main()
