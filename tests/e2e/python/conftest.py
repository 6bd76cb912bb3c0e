"""Fixtures: the backend, transports, services with unique names, and a shell for the manual's commands."""

import itertools
import logging
import os
import signal

import pytest
from backend import TIMEOUT_SECONDS, Backend
from manual_shell import ManualShell
from opentelemetry.sdk.resources import Resource
from sample_data import OLD_DAY, sample_traces, send
from sending import TRANSPORTS, Service

collect_ignore = [] if os.environ.get("TEST_LONG") else ["test_manual_clusters.py", "test_read_errors_in_clusters.py"]

# Clean up on termination.
signal.signal(signal.SIGTERM, signal.default_int_handler)

# Only the tests configure the SDK's exporters, here and in child processes.
for name in [name for name in os.environ if name.startswith("OTEL_")]:
    del os.environ[name]
os.environ["OTEL_EXPORTER_OTLP_TIMEOUT"] = str(TIMEOUT_SECONDS)
os.environ["no_proxy"] = os.environ["NO_PROXY"] = "127.0.0.1"


class Collected(logging.Handler):
    """Keeps warnings and errors."""

    def __init__(self):
        super().__init__(logging.WARNING)
        self.messages = []

    def emit(self, record):
        self.messages.append(record.getMessage())


@pytest.fixture(autouse=True)
def complaints():
    """The SDK's warnings and errors. A test removes those that it expects, and none may remain."""
    handler = Collected()
    logger = logging.getLogger("opentelemetry")
    logger.addHandler(handler)
    yield handler.messages
    logger.removeHandler(handler)
    assert handler.messages == []


@pytest.fixture(scope="module")
def backend(tmp_path_factory, request):
    failed_before = request.session.testsfailed
    backend = Backend(tmp_path_factory.mktemp("backend"))
    yield backend
    if request.session.testsfailed > failed_before:
        print(backend.log.read_text())
    backend.stop()


@pytest.fixture(params=TRANSPORTS)
def transport(request):
    return request.param


_numbers = itertools.count(1)


@pytest.fixture
def service_name():
    """A name that no other test has."""
    return f"service-{next(_numbers)}"


@pytest.fixture
def new_service(backend, transport):
    """A factory of services, which are shut down after the test."""
    made = []

    def make(resource, **options):
        if isinstance(resource, str):
            resource = Resource.create({"service.name": resource})
        made.append(Service(backend, transport, resource, **options))
        return made[-1]

    yield make
    for service in made:
        service.provider.shutdown()


@pytest.fixture
def service(new_service, service_name):
    return new_service(service_name)


@pytest.fixture
def shell(tmp_path):
    shell = ManualShell(tmp_path)
    yield shell
    shell.close()


@pytest.fixture(scope="session")
def sample_server(tmp_path_factory):
    """A server for pages that only read. It has the last hour, and an old day in the tenants 0, 2 and 5."""
    server = Backend(tmp_path_factory.mktemp("sample"), ["--retentionPeriod=30d", "--usage.gigabytePrice=0.08"])
    try:
        # The names that the pages use.
        renamed = {"frontend": "shop", "checkout": "orders", "3.0.2": "1.0.0", "3.1.0": "1.1.0", "demo": "production"}
        send(server, sample_traces(400, renamed=renamed).replace('"name":"cart.get"', '"name":"GET /cart"'))
        for tenant in [0, 2, 5]:
            send(server, sample_traces(day=OLD_DAY), tenant)
        server.write_blocks()
        yield server
    finally:
        server.stop()
