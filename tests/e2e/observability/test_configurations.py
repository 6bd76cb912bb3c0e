"""The compose file, data sources and span rules are consistent with each other and with the binaries."""

import json
import pathlib
import re
import subprocess
import tomllib

import yaml
from conftest import BINARIES

DEPLOY = pathlib.Path(__file__).parents[3] / "deploy"
COMPOSE = DEPLOY / "compose"


def read(*path):
    return yaml.safe_load(DEPLOY.joinpath(*path).read_text())


def compose():
    return read("compose", "compose.yaml")


def known_flags(program):
    text = subprocess.run([BINARIES / program, "--help"], capture_output=True, text=True, check=True).stdout
    return set(re.findall(r"^\s+(?:-\w, )?--([\w.]+)", text, re.MULTILINE))


def test_compose_references_resolve():
    file = compose()
    services, volumes = file["services"], set(file["volumes"])
    for name, service in services.items():
        assert set(service.get("depends_on", [])) <= set(services), name
        for volume in service.get("volumes", []):
            source = volume.split(":")[0]
            exists = (COMPOSE / source).exists() if source.startswith(".") else source in volumes
            assert exists, f"{name}: {source}"
        build = service.get("build")
        assert not build or (COMPOSE / build["context"] / build["dockerfile"]).exists()
    images = [service["image"] for service in services.values()]
    assert all(":" in image and not image.endswith(":latest") for image in images)


def test_the_image_is_built_from_all_of_the_workspace():
    manifest = DEPLOY.parent.joinpath("Cargo.toml").read_text()
    members = tomllib.loads(manifest)["workspace"]["members"]
    sent = DEPLOY.parent.joinpath(".dockerignore").read_text().split()
    assert members and {"!" + path.split("/")[0] for path in members} <= set(sent)


def test_compose_flags_are_supported():
    programs = 0
    for name, service in compose()["services"].items():
        program = pathlib.Path(service.get("command", [""])[0]).name
        if not (BINARIES / program).is_file():
            continue
        programs += 1
        flags = {flag.lstrip("-").split("=")[0] for flag in service["command"][1:]}
        assert flags <= known_flags(program), name
    assert programs == 5


def test_the_file_descriptor_limit_covers_max_connections():
    """--http.maxConnections is 10,000 by default. Docker and systemd often allow 1,024."""
    units = [unit.read_text() for unit in (DEPLOY / "systemd").glob("*.service")]
    given = [int(re.search(r"^LimitNOFILE=(\d+)$", unit, re.MULTILINE)[1]) for unit in units]
    services = compose()["services"]
    given += [services[name]["ulimits"]["nofile"] for name in services if name.startswith("vt")]
    assert len(given) == 4 + 5 and min(given) > 20000


def test_referenced_hosts_are_services():
    services = compose()["services"]
    text = "\n".join(
        DEPLOY.joinpath(*path).read_text()
        for path in (("compose", "prometheus.yaml"), ("compose", "compose.yaml"), ("grafana", "provisioning", "datasources.yaml"))
    )
    lines = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith("#"))
    hosts = set(re.findall(r"\b([a-z][a-z0-9-]+):\d{4,5}\b", lines))
    assert hosts and hosts <= set(services), hosts - set(services)


def test_all_readers_get_the_generated_query_token():
    services = compose()["services"]
    token = "/etc/vt/query/token"
    assert token in services["secrets"]["command"][-1]
    assert f"--auth.queryTokenFile={token}" in services["vtselect"]["command"]
    assert f"-datasource.bearerTokenFile={token}" in services["vmalert"]["command"]
    assert services["grafana"]["environment"] == {"GF_SECURITY_ADMIN_PASSWORD__FILE": token}
    for name in ("vtselect", "vmalert", "grafana"):
        assert "query-token:/etc/vt/query:ro" in services[name]["volumes"], name
    for source in read("grafana", "provisioning", "datasources.yaml")["datasources"]:
        if "vtselect" in source["url"]:
            assert source["jsonData"]["httpHeaderName1"] == "Authorization"
            assert source["secureJsonData"] == {"httpHeaderValue1": f"Bearer $__file{{{token}}}"}


def test_the_image_and_the_units_listen_on_all_interfaces():
    for path in [DEPLOY / "docker" / "Dockerfile", *(DEPLOY / "systemd").glob("*.service")]:
        assert re.search(r"(?m)^(ENV |Environment=)VT_listenOnAllInterfaces=true$", path.read_text()), path


def test_data_sources_refer_to_each_other():
    sources = read("grafana", "provisioning", "datasources.yaml")["datasources"]
    # Logs are stored elsewhere; the file explains how to add their data source.
    uids = {source["uid"] for source in sources} | {"logs"}
    assert set(re.findall(r"datasourceUid\W+(\w+)", json.dumps(sources))) <= uids
    assert {source["type"] for source in sources} == {"jaeger", "tempo", "prometheus"}


def test_metrics_queried_by_data_sources_are_recorded():
    text = (DEPLOY / "grafana" / "provisioning" / "datasources.yaml").read_text()
    groups = read("vmalert", "rules.yaml")["groups"]
    recorded = {rule.get("record") for group in groups for rule in group["rules"]}
    asked = set(re.findall(r"vt:[a-z0-9_]+:[a-z0-9]+", text))
    assert asked and asked <= recorded
