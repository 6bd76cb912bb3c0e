"""What a newcomer copies from the README and from docs/ingest/sending.md works as it stands there, but for addresses."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
SPAN = "from opentelemetry import trace\nwith trace.get_tracer('x').start_as_current_span('by environment'): pass"


def example(page, language, containing):
    """The one block of a page that has this text."""
    blocks = re.findall(rf"```{language}\n(.*?)```", ROOT.joinpath(page).read_text(), re.DOTALL)
    [found] = [block for block in blocks if containing in block]
    return found


def run(command, script):
    done = subprocess.run([*command, script], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done


def test_the_readmes_requests(backend):
    script = example("README.md", "sh", "now=$(date").replace("localhost:10428", backend.url.removeprefix("http://"))
    done = run(["bash", "-euc"], script.replace("curl ", "curl -fsS "))
    # Services, the trace by its id, and a search.
    assert '"shop"' in done.stdout and done.stdout.count('"operationName":"GET /cart"') == 2, done.stdout


@pytest.mark.parametrize("protocol", ["grpc", "http/protobuf"])
def test_the_readmes_environment(backend, protocol):
    variables = example("README.md", "sh", "OTEL_SERVICE_NAME").replace("localhost:4317", backend.grpc)
    assert protocol in variables
    name = f"shop-{protocol[:4]}"
    variables += f"export OTEL_SERVICE_NAME={name} OTEL_EXPORTER_OTLP_PROTOCOL={protocol}\n"
    instrument = Path(sys.executable).with_name("opentelemetry-instrument")
    done = run(["bash", "-euc"], f'{variables}"{instrument}" "{sys.executable}" -c "{SPAN}"')
    assert "rror" not in done.stderr, done.stderr
    assert backend.operations(name) == {("by environment", "internal")}


def test_the_guides_program(backend):
    program = example("docs/ingest/sending.md", "python", "OTLPSpanExporter").replace("localhost:4317", backend.grpc)
    done = run([sys.executable, "-c"], program.replace('"shop"', '"shop-in-python"'))
    assert not done.stderr
    assert backend.operations("shop-in-python") == {("GET /cart", "internal")}
