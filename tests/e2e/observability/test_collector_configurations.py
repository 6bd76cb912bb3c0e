"""Every Collector configuration in deploy and in the manual keeps acknowledged spans across a crash and an outage of vt.

tests/e2e/collector shows with a real Collector that these settings have that effect.
"""

import pathlib
import re

import pytest
import yaml

ROOT = pathlib.Path(__file__).parents[3]
COMPLETE_FILES = sorted((ROOT / "deploy" / "otel-collector").glob("*.yaml"))
# These pass each request on before they respond. Others, such as batch and tail_sampling, acknowledge spans that are only in memory.
SYNCHRONOUS_PROCESSORS = {"memory_limiter", "resourcedetection"}


def find_configurations():
    """Returns the text of each YAML file and code block that has exporters, by its location."""
    paths = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md"), *(ROOT / "deploy").rglob("*")]
    found = {}
    for path in sorted(path for path in paths if path.suffix in (".md", ".yaml", ".yml", ".tpl", ".txt")):
        text = path.read_text()
        blocks = re.findall(r"```\w*\n(.*?)```", text, re.DOTALL) if path.suffix == ".md" else [text]
        for number, block in enumerate(block for block in blocks if "exporters:" in block):
            found[f"{path.relative_to(ROOT)}:{number}"] = block
    return found


CONFIGURATIONS = find_configurations()


def read(*path):
    return yaml.safe_load(ROOT.joinpath("deploy", *path).read_text())


def causes_of_loss(config):
    service = config["service"]
    for pipeline in service["pipelines"].values():
        for processor in set(pipeline.get("processors", [])) - SYNCHRONOUS_PROCESSORS:
            yield f"{processor} may hold spans in memory"
    for name, exporter in config["exporters"].items():
        if name == "nop":
            continue
        queue = exporter.get("sending_queue", {})
        storage = queue.get("storage")
        if not queue.get("enabled", True) or storage not in service.get("extensions", []):
            yield f"{name} has no disk queue"
        elif not config["extensions"][storage].get("fsync"):
            yield f"{storage} does not sync"
        if queue.get("sizer") != "bytes" or queue.get("queue_size", 0) < 2**30:
            yield f"the queue of {name} is too small for an outage"
        retry = exporter.get("retry_on_failure", {})
        if not retry.get("enabled", True) or retry.get("max_elapsed_time") != "0s":
            yield f"{name} stops retrying"


def test_files_and_code_blocks_are_found():
    assert {"deploy/otel-collector/gateway.yaml:0", "docs/ingest/sending.md:0"} <= set(CONFIGURATIONS)


@pytest.mark.parametrize("location", CONFIGURATIONS)
def test_no_configuration_loses_acknowledged_spans(location):
    assert not list(causes_of_loss(yaml.safe_load(CONFIGURATIONS[location])))


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("processors: [memory_limiter]", "processors: [batch]", "batch may hold spans in memory"),
        ("storage: file_storage", "wait_for_result: true", "otlp_grpc has no disk queue"),
        ("extensions: [file_storage]", "extensions: []", "otlp_grpc has no disk queue"),
        ("fsync: true", "fsync: false", "file_storage does not sync"),
        ("queue_size:", "num_consumers:", "the queue of otlp_grpc is too small for an outage"),
        ("max_elapsed_time: 0s", "max_interval: 30s", "otlp_grpc stops retrying"),
    ],
)
def test_each_cause_of_loss_is_detected(old, new, cause):
    text = CONFIGURATIONS["deploy/otel-collector/gateway.yaml:0"].replace(old, new)
    assert list(causes_of_loss(yaml.safe_load(text))) == [cause]


@pytest.mark.parametrize("path", COMPLETE_FILES, ids=lambda path: path.name)
def test_the_pipelines_use_what_is_configured(path):
    config = yaml.safe_load(path.read_text())
    for pipeline in config["service"]["pipelines"].values():
        for kind in ("receivers", "processors", "exporters"):
            assert pipeline[kind] and set(pipeline[kind]) == set(config[kind]), kind
        # Spans must be rejected for lack of memory before any other work.
        assert pipeline["processors"][0] == "memory_limiter"
    assert set(config["receivers"]["otlp"]["protocols"]) == {"grpc", "http"}
    # The exporter name `otlp` is deprecated, and the Collector warns about it on each start.
    exporter = config["exporters"]["otlp_grpc"]
    # The default of 5 s is shorter than vt's --write.timeout.
    assert exporter["timeout"] == "30s"


def test_the_gateway_accepts_the_largest_batch_of_an_agent():
    batch = read("otel-collector", "agent.yaml")["exporters"]["otlp_grpc"]["sending_queue"]["batch"]
    grpc = read("otel-collector", "gateway.yaml")["receivers"]["otlp"]["protocols"]["grpc"]
    assert batch["sizer"] == "bytes"
    assert 0 < batch["max_size"] < grpc["max_recv_msg_size_mib"] * 2**20


def test_the_queue_of_the_compose_file_outlives_its_container():
    compose = read("compose", "compose.yaml")
    collector = compose["services"]["otel-collector"]
    sources = {target: source for source, target, *_ in (volume.split(":") for volume in collector["volumes"])}
    assert sources[collector["environment"]["VT_QUEUE_DIR"]] in compose["volumes"]
