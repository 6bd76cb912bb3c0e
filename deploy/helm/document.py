#!/usr/bin/env python3
"""Writes what follows from each chart's values.yaml, and copies the templates that both charts share; with --check, says whether all
of it is up to date.

- README.md and values.schema.json. A comment `# -- text` above a key of values.yaml documents it. Types are those of the defaults, where
  the tables below say nothing else.
- files/values.json: which values there are, those of VictoriaTraces' charts (brought.yaml) among them. The templates find misspelt ones
  by it, and those that are missing.
- templates/_shared_*: copies of shared/, since a chart must hold all its files and Helm warns of links.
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
from generated import keep

HERE = pathlib.Path(__file__).parent
Json = dict[str, Any]
TEXT_OR_NUMBER = {"type": ["string", "number"]}
PORT = {"type": "integer", "minimum": 0, "maximum": 65535}
COUNT = {"type": "integer", "minimum": 0}
TEXTS = {"type": "array", "items": {"type": "string"}}
OBJECTS = {"type": "array", "items": {"type": "object"}}
TEXT = {"type": "string"}
RIGHTS = {"type": "array", "minItems": 1, "items": {"enum": ["insert", "select", "metrics", "admin", "erase"]}}


def table_of(required: str, optional: str, **types: Json) -> Json:
    """A table of the file of users. It has no other keys, and texts where `types` say nothing else."""
    keys = {key: types.get(key, TEXT) for key in f"{required} {optional}".split()}
    return {"type": "object", "properties": keys, "required": required.split(), "additionalProperties": False}


USER = table_of("name rights", "password_hash token_sha256 tenants", rights=RIGHTS, tenants=TEXTS)
PROVIDER = table_of(
    "name issuer",
    """label client_id client_secret client_secret_file clientSecretRef scopes audiences header session name_claim end_session ca_file
    caCertificate allow_http jwks_url jwks_token_file jwks_file alb_keys_url alb_arn""",
    clientSecretRef=table_of("name key", ""),
    scopes=TEXTS,
    audiences=TEXTS,
    end_session={"type": "boolean"},
    allow_http={"type": "boolean"},
)
GRANT = table_of(
    "provider claim value rights", "tenants", value={**TEXTS, "type": ["string", "array"]}, rights=RIGHTS, tenants=TEXTS
)
# By the last part of a key's path, whatever its default.
BY_NAME: dict[str, Json] = {
    "replicaCount": COUNT,
    "replicationFactor": {"type": "integer", "minimum": 1, "maximum": 16},
    "bootstrapExpect": COUNT,
    # Empty in VictoriaTraces' charts
    "servicePort": {**PORT, "type": ["integer", "string"], "pattern": "^[0-9]*$"},
    "otlpGRPCPort": PORT,
    "tag": TEXT_OR_NUMBER,
    "gigabytePrice": TEXT_OR_NUMBER,
    "bucketGigabytePrice": TEXT_OR_NUMBER,
    "retentionPeriod": {"type": ["string", "integer"]},
    "retentionDiskSpaceUsage": TEXT_OR_NUMBER,
    "retentionMaxDiskUsagePercent": TEXT_OR_NUMBER,
    "secretOptional": {"type": ["boolean", "string"]},
    "pullPolicy": {"enum": ["Always", "IfNotPresent", "Never"]},
    "pathType": {"enum": ["Prefix", "Exact", "ImplementationSpecific"]},
    "imagePullSecrets": {"type": "array", "items": {"type": ["string", "object"]}},
    "accessModes": TEXTS,
    "trustedProxies": TEXTS,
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
    **dict.fromkeys(["env", "envFrom", "extraVolumes", "extraVolumeMounts", "extraContainers", "initContainers"], OBJECTS),
    **dict.fromkeys(["tolerations", "topologySpreadConstraints", "from", "metrics"], OBJECTS),
}
# Objects of Kubernetes: what may be in them is not for the charts to say.
OPAQUE = {
    "extraArgs", "readiness", "liveness", "startup", "resources", "podSecurityContext", "securityContext", "affinity",
    "nodeSelector", "labels", "annotations", "extraLabels", "extraAnnotations", "podLabels", "podAnnotations", "lifecycle",
    "behavior",
}  # fmt: skip

# They guard access or secrets: at a wrong place, or with other keys within, they would leave it open.
GUARDS = {"audit", "auth", "cluster", "loadBalancerSourceRanges", "mask", "networkPolicy", "tls"}

# Without these nothing can be made, whereas `null` for any other text or number says that there is none.
NEEDED = {"dnsDomain", "maxReplicas", "maxUnavailable", "mountPath", "pathType", "replicationFactor", "repository", "size"}


def schema(name: str, value: Any) -> Json:
    if name in BY_NAME:
        return BY_NAME[name]
    if isinstance(value, dict):
        if name in OPAQUE or not value:
            return {"type": "object"}
        return {"type": "object", "properties": {key: schema(key, of) for key, of in value.items()}}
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
    """All keys that have a value of their own."""
    for key, of in value.items():
        if isinstance(of, dict) and of and key not in OPAQUE:
            yield from leaves(of, (*path, key))
        else:
            yield ".".join((*path, key)), of


def table(values: Json, documented: dict[str, str]) -> str:
    rows = ["| Key | Default | Meaning |", "|---|---|---|"]
    for path, value in leaves(values):
        default = json.dumps(value).replace("|", "\\|")
        meaning = documented.get(path, "").replace("|", "\\|")
        rows.append(f"| `{path}` | `{default}` | {meaning} |")
    return "\n".join(rows)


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

{brought(chart.name)}

`deploy/helm/document.py` generates this page from `values.yaml`.
"""


def brought(chart: str) -> str:
    """What becomes of values that only VictoriaTraces' chart has."""
    guards = "TLS in `http`, or `vmauth`" if "cluster" in chart else "TLS in `http`"
    listed = "\n".join(f"- {item}" for item in idle(chart))
    text = f"""The installation notes list any of these that you set. If you configure {guards}, the installation fails and names the value to use
        instead."""
    return f"""Other values of the VictoriaTraces chart also work, except the following, which have no effect:

{wrapped(listed)}

{wrapped(text)}"""


def wrapped(text: str) -> str:
    """Lines of at most 140 letters. Those that begin an item of a list stay so."""
    items = re.split(r"\n(?=- )", text)
    return "\n".join(
        textwrap.fill(
            " ".join(item.split()), 140, break_on_hyphens=False, subsequent_indent="  " if item.startswith("- ") else ""
        )
        for item in items
    )


def idle(chart: str) -> Iterator[str]:
    """Their values that have no effect, as items of a list: first those of all components."""
    paths: dict[str, list[str]] = {}
    for component, group in groups(chart):
        for path in group.get("idle", {}):
            paths.setdefault(path, []).append(component)
    components = [component for component, _ in groups(chart) if component]
    common = [path for path, at in paths.items() if set(at) == set(components)]
    names = sorted(set(components))
    # With their whole paths: `fullnameOverride` at the top does have an effect.
    prefix = names[0] if len(names) == 1 else "COMPONENT"
    whose = "" if len(names) == 1 else f" (`COMPONENT` is one of {', '.join(f'`{name}`' for name in names)})"
    yield ", ".join(f"`{prefix}.{path}`" for path in common) + whose
    for name in names:
        if own := [path for path, at in paths.items() if name in at and path not in common]:
            yield ", ".join(f"`{name}.{path}`" for path in own)
    yield "listeners in `http` other than the primary one"


def known(value: Json) -> Json:
    """The keys within a value; nothing where any may be."""
    return {key: {} if key in OPAQUE or not isinstance(of, dict) else known(of) for key, of in value.items()}


def needed(value: Json) -> Json:
    """The keys within a value that the templates read without asking whether they are there."""
    within = {key: needed(of) for key, of in value.items() if isinstance(of, dict) and of and key not in OPAQUE | {"probe"}}
    return within | {key: {} for key in value if key in NEEDED}


def groups(chart: str) -> Iterator[tuple[str, Json]]:
    """What VictoriaTraces' chart has beside ours: of each component, the groups of brought.yaml."""
    brought = yaml.safe_load((HERE / "brought.yaml").read_text())
    for component, names in brought["charts"][chart].items():
        for name in names:
            yield component, brought["groups"][name]


def add(tree: Json, path: str, leaf: Json) -> None:
    *parents, last = path.split(".")
    for key in parents:
        tree = tree.setdefault(key, {})
    tree[last] = leaf


def lookup(chart: str, values: Json) -> Json:
    """What the templates know of values."""
    # By the first two a parent chart switches this one on.
    tree: Json = {"enabled": {}, "tags": {}, **known(values)}
    # A value that stands at a wrong place is found by its name.
    components = {component for component, _ in groups(chart) if component}
    places: dict[str, list[str]] = {}
    within = [(f"{key}.{inner}", of) for key in values if key in components for inner, of in values[key].items()]
    for path, of in [*values.items(), *within]:
        if path.rpartition(".")[2] in GUARDS:
            places[f"{path}."] = [f"{path}.{key}" for key in of]
    groups_at: dict[str, list[str]] = {}
    for key, of in values.items():
        if key in components:
            for inner, default in of.items():
                if inner in GUARDS or not isinstance(default, dict) and inner not in ("enabled", "env"):
                    places.setdefault(inner, []).append(f"{key}.{inner}")
                elif isinstance(default, dict):
                    groups_at.setdefault(inner, []).append(f"{key}.{inner}")
        elif key in GUARDS or not isinstance(of, dict):
            places.setdefault(key, []).append(key)
            for inner in of if key in GUARDS else []:
                places.setdefault(inner, []).append(f"{key}.{inner}")
    for component, group in groups(chart):
        prefix = f"{component}." if component else ""
        for path in group.get("taken", []):
            add(tree, prefix + path, {})
            name = path.rpartition(".")[2]
            if name in GUARDS:
                places.setdefault(name, []).append(prefix + path)
        for path, default in group.get("idle", {}).items():
            add(tree, prefix + path, {"idle": default})
    return {"known": tree, "places": places, "groups": groups_at, "defaults": values, "needed": needed(values)}


def shared(chart: pathlib.Path) -> Iterator[tuple[pathlib.Path, str]]:
    """The copies of shared templates."""
    for source in sorted((HERE / "shared").iterdir()):
        head = f"{{{{- /* A copy of deploy/helm/shared/{source.name}, by document.py: to be changed there. */}}}}\n"
        yield chart / "templates" / f"_shared{source.name}", head + source.read_text()


def main() -> None:
    files: dict[pathlib.Path, str] = {}
    for chart in sorted(path.parent for path in HERE.glob("*/Chart.yaml")):
        text = (chart / "values.yaml").read_text()
        values = yaml.safe_load(text)
        root = {"$schema": "http://json-schema.org/draft-07/schema#", **schema("", values)}
        files[chart / "README.md"] = readme(chart, text, values)
        files[chart / "values.schema.json"] = json.dumps(root, indent=1) + "\n"
        files[chart / "files" / "values.json"] = json.dumps(lookup(chart.name, values), separators=(",", ":")) + "\n"
        files.update(shared(chart))
    keep(__file__, files)


if __name__ == "__main__":
    main()
