"""The commands of the README, the tutorial and docs/ingest/sending.md work as written. Only addresses are replaced."""

import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from backend import TIMEOUT_SECONDS, Backend

ROOT = Path(__file__).parents[3]
TUTORIAL = "docs/start/tutorial.md"
SENDING = "docs/ingest/sending.md"
SPAN = "from opentelemetry import trace\nwith trace.get_tracer('x').start_as_current_span('by environment'): pass"


@pytest.fixture
def backend(tmp_path):
    """An empty server for each test, as the pages show complete responses."""
    backend = Backend(tmp_path)
    yield backend
    backend.stop()


def code_blocks(page):
    """The language and the text of each code block."""
    found = re.findall(r"^ *```(\w*)\n(.*?)^ *```$", ROOT.joinpath(page).read_text(), re.DOTALL | re.MULTILINE)
    return [(language, textwrap.dedent(text)) for language, text in found]


def example(page, language, containing):
    """The only block of a page that contains this text."""
    [found] = [text for kind, text in code_blocks(page) if kind == language and containing in text]
    return found


def commands(page):
    """Each shell block without its `make` commands, and the response that the page shows for it, if any."""
    blocks = code_blocks(page)
    for (language, text), (next_language, next_text) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
        script = re.sub(r"^make .*\n", "", text, flags=re.MULTILINE)
        if language == "sh" and script:
            yield script, next_text if next_language == "text" else None


def run(command, script):
    done = subprocess.run([*command, script], cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    assert done.returncode == 0, f"{script}\n{done.stdout}\n{done.stderr}"
    return done


def shell(backend, script):
    """Runs a script against the backend. An HTTP error fails it."""
    script = script.replace("localhost:10428", backend.url.removeprefix("http://")).replace("localhost:4317", backend.grpc)
    assert "localhost" not in script, f"an address that is not the backend's: {script}"
    return run(["bash", "-euo", "pipefail", "-c"], script.replace("curl ", "curl -sS --fail-with-body "))


def test_the_readmes_commands(backend):
    # The README assumes a running demo.
    shell(backend, example(TUTORIAL, "sh", "sample-traces.sh"))
    output = "".join(shell(backend, script).stdout for script, _ in commands("README.md"))
    assert '"traceID"' in output and '"payment"' in output, output


def test_the_tutorials_commands_give_the_responses_that_it_shows(backend):
    compared = 0
    for script, shown in commands(TUTORIAL):
        output = shell(backend, script).stdout
        if shown:
            pattern = ".*".join(re.escape(part) for part in shown.strip().split("…"))
            assert re.fullmatch(pattern, output.strip()), f"{script}\nshown: {shown}\nreceived: {output}"
            compared += 1
    assert compared == ROOT.joinpath(TUTORIAL).read_text().count("```text") > 0


@pytest.mark.parametrize("page", ["README.md", TUTORIAL])
def test_the_make_targets_exist(page):
    named = set(re.findall(r"(?:^|`)make ([a-z-]+)", ROOT.joinpath(page).read_text(), re.MULTILINE))
    targets = set(re.findall(r"^([a-z-]+):", ROOT.joinpath("Makefile").read_text(), re.MULTILINE))
    assert "demo" in named and named <= targets


@pytest.mark.parametrize("protocol", ["grpc", "http/protobuf"])
def test_the_guides_environment(backend, protocol):
    variables = example(SENDING, "sh", "OTEL_SERVICE_NAME")
    assert protocol in variables
    variables += f"export OTEL_EXPORTER_OTLP_PROTOCOL={protocol}\n"
    instrument = Path(sys.executable).with_name("opentelemetry-instrument")
    done = shell(backend, f'{variables}"{instrument}" "{sys.executable}" -c "{SPAN}"')
    assert "rror" not in done.stderr, done.stderr
    assert backend.operations("shop") == {("by environment", "internal")}
    assert '"shop"' in shell(backend, example(SENDING, "sh", "api/services")).stdout


def test_the_guides_program(backend):
    program = example(SENDING, "python", "OTLPSpanExporter").replace("localhost:4317", backend.grpc)
    done = run([sys.executable, "-c"], program)
    assert not done.stderr
    assert backend.operations("shop") == {("GET /cart", "internal")}
