#!/usr/bin/env python3
"""Generates files from each chart's values.yaml. With --check, verifies that they are up to date.

- README.md and values.schema.json. A comment `# -- text` above a key documents it. Types come from the defaults or the tables below.
- The tables of values in docs/reference/charts.md.
- files/values.json: all known values, including those of VictoriaTraces, to detect misspelled and missing ones.
- files/alerts.json and files/dashboard.json: copies from deploy/alerts and deploy/grafana. A chart can read only its own files.
- vt-single/files/archive-*.sh: copies from vt-cluster.
"""

import json
import pathlib
import re
import sys
import textwrap
from collections.abc import Iterator
from typing import Any

import yaml

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from generated_files import with_generated_part, write_or_check

HERE = pathlib.Path(__file__).parent
MANUAL_PAGE = HERE.resolve().parents[1] / "docs/reference/charts.md"
TABLE_HEAD = "| Key | Default | Meaning |\n|---|---|---|"
Json = dict[str, Any]
STRING_OR_NUMBER = {"type": ["string", "number"]}
PORT = {"type": "integer", "minimum": 0, "maximum": 65535}
COUNT = {"type": "integer", "minimum": 0}
STRINGS = {"type": "array", "items": {"type": "string"}}
OBJECTS = {"type": "array", "items": {"type": "object"}}
STRING = {"type": "string"}
WEIGHT_PATTERN = "^([1-9][0-9]{0,4}([.][0-9]+)?|0[.]0?[1-9][0-9]*)$"
PERMISSION = {"enum": ["insert", "select", "metrics", "admin", "tenant_admin", "erase", "federate", "archive"]}
PERMISSIONS = {"type": "array", "minItems": 1, "items": PERMISSION}


def table_schema(required: str, optional: str, **types: Json) -> Json:
    """The schema of a table in the auth config. Keys are strings unless `types` overrides that, and other keys are rejected."""
    keys = {key: types.get(key, STRING) for key in f"{required} {optional}".split()}
    return {"type": "object", "properties": keys, "required": required.split(), "additionalProperties": False}


SECRET_REF = table_schema("name key", "")
URLS = {"type": "array", "items": {**STRING, "pattern": "^https?://"}}
USER = table_schema("name permissions", "password_hash token_sha256 tenants", permissions=PERMISSIONS, tenants=STRINGS)
PROVIDER = table_schema(
    "name issuer",
    """label client_id client_secret client_secret_file clientSecretRef scopes audiences header session name_claim end_session ca_file
    caCertificate allow_http jwks_url jwks_token_file jwks_file alb_keys_url alb_arn cli_client_id cli_scopes mcp_oauth mcp_scopes
    denied_users sessions_not_before assume_email_verified sign_out_url cli_public_secret""",
    clientSecretRef=SECRET_REF,
    scopes=STRINGS,
    audiences=STRINGS,
    denied_users=STRINGS,
    end_session={"type": "boolean"},
    assume_email_verified={"type": "boolean"},
    allow_http={"type": "boolean"},
    cli_scopes=STRINGS,
    mcp_oauth={"type": "boolean"},
    mcp_scopes=STRINGS,
)
GRANT = table_schema(
    "provider claim value permissions",
    "tenants subgroups",
    permissions=PERMISSIONS,
    value={**STRINGS, "type": ["string", "array"]},
    tenants=STRINGS,
    subgroups={"type": "boolean"},
)
MEMBER = table_schema(
    "name",
    """urls tenants from until tokenSecretRef caSecretRef token_file username password_file tls_ca_file tls_cert_file tls_key_file
    tls_server_name""",
    urls=URLS,
    tenants={"type": "object", "additionalProperties": STRING},
    tokenSecretRef=SECRET_REF,
    caSecretRef=SECRET_REF,
)
# Schemas by the last segment of a key's path. They override the type of the default.
BY_NAME: dict[str, Json] = {
    "replicaCount": COUNT,
    "replicationFactor": {"type": "integer", "minimum": 1, "maximum": 16},
    "bootstrapExpect": COUNT,
    # `--set` passes a fraction as a string.
    "weights": {"type": "array", "items": {**STRING_OR_NUMBER, "pattern": WEIGHT_PATTERN, "minimum": 0.01, "maximum": 100000}},
    # Empty in VictoriaTraces' charts
    "servicePort": {**PORT, "type": ["integer", "string"], "pattern": "^[0-9]*$"},
    "otlpGRPCPort": PORT,
    "otlpHTTPPort": PORT,
    "tag": STRING_OR_NUMBER,
    "gigabytePrice": STRING_OR_NUMBER,
    "bucketGigabytePrice": STRING_OR_NUMBER,
    "retentionPeriod": {"type": ["string", "integer"]},
    "retentionDiskSpaceUsage": STRING_OR_NUMBER,
    "retentionMaxDiskUsagePercent": STRING_OR_NUMBER,
    "secretOptional": {"type": ["boolean", "string"]},
    "pullPolicy": {"enum": ["Always", "IfNotPresent", "Never"]},
    "pathType": {"enum": ["Prefix", "Exact", "ImplementationSpecific"]},
    "imagePullSecrets": {"type": "array", "items": {"type": ["string", "object"]}},
    "whenUnsatisfiable": {"enum": ["DoNotSchedule", "ScheduleAnyway"]},
    "kind": {"enum": ["PrometheusRule", "VMRule"]},
    "extraDnsNames": STRINGS,
    "accessModes": STRINGS,
    "trustedProxies": STRINGS,
    "urls": URLS,
    "members": {"type": "array", "items": MEMBER},
    "users": {"type": "array", "items": USER},
    "providers": {"type": "array", "items": PROVIDER},
    "grants": {"type": "array", "items": GRANT},
    "hosts": OBJECTS,
    "extraObjects": {"type": "array", "items": {"type": ["string", "object"]}},
    "maxUnavailable": {"type": ["integer", "string"]},
    "minReplicas": COUNT,
    "maxReplicas": {"type": "integer", "minimum": 1},
    "terminationGracePeriodSeconds": COUNT,
    "minReadySeconds": COUNT,
    "previousReplicaCount": COUNT,
    "drainTimeoutSeconds": COUNT,
    "timeoutSeconds": {"type": "integer", "minimum": 1},
    "keepLast": COUNT,
    # Otherwise a mistake would show only when the CronJob runs.
    "keepWithin": {**STRING, "pattern": "^([1-9][0-9]*[hdwy])?$"},
    "restoreFrom": {**STRING, "pattern": "^((s3|gs|az|file)://.+/.+)?$"},
    **dict.fromkeys(["env", "envFrom", "extraVolumes", "extraVolumeMounts", "extraContainers", "initContainers"], OBJECTS),
    **dict.fromkeys(["tolerations", "topologySpreadConstraints", "from", "egressTo", "metrics"], OBJECTS),
}
# Values with arbitrary content, mostly Kubernetes objects.
OPAQUE = {
    "extraArgs", "readiness", "liveness", "startup", "resources", "podSecurityContext", "securityContext", "affinity",
    "nodeSelector", "labels", "annotations", "extraLabels", "extraAnnotations", "podLabels", "podAnnotations", "lifecycle",
    "behavior",
}  # fmt: skip

# Security settings. Ignoring a misplaced one, or an unknown key inside one, would leave access or secrets unprotected.
SECURITY_KEYS = {"audit", "auth", "cluster", "loadBalancerSourceRanges", "mask", "networkPolicy", "tls"}

# Required to render the chart. For any other string or number, `null` means unset.
NEEDED = {
    "dnsDomain", "kind", "maxReplicas", "maxUnavailable", "mountPath", "otlpHTTPPort", "pathType", "replicationFactor",
    "repository", "schedule", "size", "timeoutSeconds", "topologyKey", "whenUnsatisfiable",
}  # fmt: skip


def schema(name: str, value: Any) -> Json:
    if name in BY_NAME:
        return BY_NAME[name]
    if name == "confirm":
        # Its keys are also names of other values, which cannot be empty.
        return {"type": "object", "properties": dict.fromkeys(value, STRING_OR_NUMBER), "additionalProperties": False}
    if isinstance(value, dict):
        if name in OPAQUE or not value:
            return {"type": "object"}
        return {"type": "object", "properties": {key: schema(key, child) for key, child in value.items()}}
    if isinstance(value, bool):
        return {"type": "boolean"}
    if isinstance(value, int):
        return {"type": "integer"}
    if isinstance(value, list):
        return {"type": "array"}
    return {"type": "string"}


def comments(text: str) -> dict[str, str]:
    """The comments of keys, by path."""
    found: dict[str, str] = {}
    path: list[str] = []
    pending: list[str] = []
    for line in text.splitlines():
        comment = re.match(r"\s*# ?(.*)", line)
        if comment:
            begins = comment[1].startswith("-- ")
            pending = [comment[1][3:]] if begins else pending + [comment[1]] if pending else []
            continue
        key = re.match(r"( *)([\w.]+):", line)
        if key:
            depth = len(key[1]) // 2
            path = path[:depth] + [key[2]]
            if pending:
                found[".".join(path)] = " ".join(pending)
        pending = []
    return found


def leaves(value: Json, path: tuple[str, ...] = ()) -> Iterator[tuple[str, Any]]:
    """Yields the path and value of each leaf key."""
    for key, child in value.items():
        if isinstance(child, dict) and child and key not in OPAQUE:
            yield from leaves(child, (*path, key))
        else:
            yield ".".join((*path, key)), child


def table(values: Json, documented: dict[str, str]) -> str:
    rows = [TABLE_HEAD]
    for path, value in leaves(values):
        rows.append(table_row(path, value, documented.get(path, "")))
    return "\n".join(rows)


def table_row(path: str, value: Any, comment: str) -> str:
    default = json.dumps(value).replace("|", "\\|")
    meaning = comment.replace("|", "\\|")
    return f"| `{path}` | `{default}` | {meaning} |"


def manual_rows(text: str) -> dict[str, str]:
    """The table rows of a values file by path, with links that work from the manual."""
    documented = comments(text)
    rows = {}
    for path, value in leaves(yaml.safe_load(text)):
        comment = re.sub(r"(?<!/)docs/(([\w/-]+\.md)(#[\w-]+)?)", r"[\2](../\1)", documented.get(path, ""))
        rows[path] = table_row(path, value, comment.replace("](../../../docs/", "](../"))
    return rows


def manual_tables() -> str:
    """The values of both charts. A value that has the same default and comment in both is listed once."""
    charts = {name: manual_rows((HERE / name / "values.yaml").read_text()) for name in ("vt-cluster", "vt-single")}
    shared = {path: row for path, row in charts["vt-cluster"].items() if charts["vt-single"].get(path) == row}
    sections = {"Values of both charts": list(shared.values())}
    for name, rows in charts.items():
        components = {component for component, _ in groups(name)}
        for path, row in rows.items():
            top_key = path.partition(".")[0]
            title = f"`{top_key}` in {name}" if top_key in components else f"Values of {name}"
            if path not in shared:
                sections.setdefault(title, []).append(row)
    return "\n".join("\n".join([f"### {title}", "", TABLE_HEAD, *rows, ""]) for title, rows in sections.items())


def readme(chart: pathlib.Path, text: str, values: Json) -> str:
    about = yaml.safe_load((chart / "Chart.yaml").read_text())
    head = "\n".join(line[2:] if line.startswith("# ") else "" for line in text.split("\n\n")[0].splitlines())
    return f"""# {about["name"]}

{about["description"]}.

{head}

No image is published yet. [Build one](../../../docs/internals/releasing.md) and push it to your registry:

```sh
make release REGISTRY=registry.example
docker load -i dist/vt-{about["appVersion"]}-image-amd64.tar && docker push registry.example/vt/vt:{about["appVersion"]}
helm install traces deploy/helm/{about["name"]} --namespace tracing --create-namespace --set global.image.registry=registry.example
```

See [Kubernetes and Helm](../../../docs/operate/kubernetes.md) for installation and operation.

## Values

{table(values, comments(text))}

{upstream(chart.name)}

`deploy/helm/generate.py` generates this page from `values.yaml`.
"""


def upstream(chart: str) -> str:
    """The README section about values that only the VictoriaTraces chart has."""
    guards = "TLS in `http`, or `vmauth`" if "cluster" in chart else "TLS in `http`"
    listed = "\n".join(f"- {item}" for item in idle(chart))
    text = f"""The installation notes list any of these that you set. If you configure {guards}, the installation fails and names the value to use
        instead."""
    return f"""Other values of the VictoriaTraces chart also work, except the following, which have no effect:

{wrapped(listed)}

{wrapped(text)}"""


def wrapped(text: str) -> str:
    """Wraps at 140 characters and preserves list items."""
    items = re.split(r"\n(?=- )", text)
    return "\n".join(
        textwrap.fill(
            " ".join(item.split()), 140, break_on_hyphens=False, subsequent_indent="  " if item.startswith("- ") else ""
        )
        for item in items
    )


def idle(chart: str) -> Iterator[str]:
    """Yields list items with the VictoriaTraces values that have no effect, starting with those common to all components."""
    paths: dict[str, list[str]] = {}
    for component, group in groups(chart):
        for path in group.get("idle", {}):
            paths.setdefault(path, []).append(component)
    components = [component for component, _ in groups(chart) if component]
    common = [path for path, used_by in paths.items() if set(used_by) == set(components)]
    names = sorted(set(components))
    # Use full paths, because the top-level `fullnameOverride` does have an effect.
    prefix = names[0] if len(names) == 1 else "COMPONENT"
    legend = "" if len(names) == 1 else f" (`COMPONENT` is one of {', '.join(f'`{name}`' for name in names)})"
    yield ", ".join(f"`{prefix}.{path}`" for path in common) + legend
    for name in names:
        if own := [path for path, used_by in paths.items() if name in used_by and path not in common]:
            yield ", ".join(f"`{name}.{path}`" for path in own)
    yield "listeners in `http` other than the primary one"


def known(value: Json) -> Json:
    """The tree of known keys. An empty node allows any key."""
    return {key: {} if key in OPAQUE or not isinstance(child, dict) else known(child) for key, child in value.items()}


def needed(value: Json) -> Json:
    """The tree of keys that the templates read without checking that they exist."""
    within = {
        key: needed(child) for key, child in value.items() if isinstance(child, dict) and child and key not in OPAQUE | {"probe"}
    }
    return within | {key: {} for key in value if key in NEEDED}


def groups(chart: str) -> Iterator[tuple[str, Json]]:
    """Yields each component with its groups of VictoriaTraces values from victoriatraces-values.yaml."""
    upstream = yaml.safe_load((HERE / "victoriatraces-values.yaml").read_text())
    for component, names in upstream["charts"][chart].items():
        for name in names:
            yield component, upstream["groups"][name]


def add(tree: Json, path: str, leaf: Json) -> None:
    *parents, last = path.split(".")
    for key in parents:
        tree = tree.setdefault(key, {})
    tree[last] = leaf


def lookup(chart: str, values: Json) -> Json:
    """The content of files/values.json."""
    # A parent chart enables this chart through the first two.
    tree: Json = {"enabled": {}, "tags": {}, **known(values)}
    # Maps a key to its valid paths, to suggest them for a misplaced value.
    components = {component for component, _ in groups(chart) if component}
    places: dict[str, list[str]] = {}
    within = [(f"{key}.{inner}", child) for key in values if key in components for inner, child in values[key].items()]
    for path, child in [*values.items(), *within]:
        if path.rpartition(".")[2] in SECURITY_KEYS:
            places[f"{path}."] = [f"{path}.{key}" for key in child]
    groups_at: dict[str, list[str]] = {}
    for key, child in values.items():
        if key in components:
            for inner, default in child.items():
                if inner in SECURITY_KEYS or not isinstance(default, dict) and inner not in ("enabled", "env"):
                    places.setdefault(inner, []).append(f"{key}.{inner}")
                elif isinstance(default, dict):
                    groups_at.setdefault(inner, []).append(f"{key}.{inner}")
        elif key in SECURITY_KEYS or not isinstance(child, dict):
            places.setdefault(key, []).append(key)
            for inner in child if key in SECURITY_KEYS else []:
                places.setdefault(inner, []).append(f"{key}.{inner}")
    for component, group in groups(chart):
        prefix = f"{component}." if component else ""
        for path in group.get("taken", []):
            add(tree, prefix + path, {})
            name = path.rpartition(".")[2]
            if name in SECURITY_KEYS:
                places.setdefault(name, []).append(prefix + path)
        for path, default in group.get("idle", {}).items():
            add(tree, prefix + path, {"idle": default})
    return {"known": tree, "places": places, "groups": groups_at, "defaults": values, "needed": needed(values)}


def compact(value: Json) -> str:
    return json.dumps(value, separators=(",", ":")) + "\n"


def main() -> None:
    files: dict[pathlib.Path, str] = {}
    for chart in sorted(path.parent for path in HERE.glob("*/Chart.yaml")):
        text = (chart / "values.yaml").read_text()
        values = yaml.safe_load(text)
        root = {"$schema": "http://json-schema.org/draft-07/schema#", **schema("", values)}
        files[chart / "README.md"] = readme(chart, text, values)
        files[chart / "values.schema.json"] = json.dumps(root, indent=1) + "\n"
        files[chart / "files" / "values.json"] = compact(lookup(chart.name, values))
        files[chart / "files" / "alerts.json"] = compact(yaml.safe_load((HERE.parent / "alerts/rules.yaml").read_text()))
        dashboard = HERE.parent / "grafana/dashboards" / f"{chart.name}.json"
        files[chart / "files" / "dashboard.json"] = compact(json.loads(dashboard.read_text()))
    for script in HERE.glob("vt-cluster/files/archive-*.sh"):
        files[HERE / "vt-single" / "files" / script.name] = script.read_text()
    files[MANUAL_PAGE] = with_generated_part(__file__, MANUAL_PAGE, manual_tables())
    write_or_check(__file__, files)


if __name__ == "__main__":
    main()
