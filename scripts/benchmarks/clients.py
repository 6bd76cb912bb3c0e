"""Sends HTTP requests from many threads, and counts their statuses."""

import collections
import contextlib
import http.client
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

# The status of a request that got no complete response.
NO_RESPONSE = 0
TIMEOUT_SECONDS = 120
# The pause of a client after an error. Without it, the benchmark would spend its CPU time on rejected requests.
RETRY_SECONDS = 0.5


class BenchmarkError(Exception):
    """A benchmark cannot continue."""


@dataclass
class Response:
    status: int
    body: bytes
    seconds: float
    is_partial: bool = False

    def require_success(self, path: str) -> "Response":
        if self.status != 200:
            raise BenchmarkError(f"{path}: status {self.status}: {self.body[:300]!r}")
        return self


def connect(address: str) -> contextlib.AbstractContextManager[http.client.HTTPConnection]:
    return contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS))


def request(address: str, path: str, body: bytes | None = None, tenant: int = 0) -> Response:
    """Sends a request on a new connection."""
    with connect(address) as connection:
        return request_on(connection, path, body, tenant)


def request_on(connection: http.client.HTTPConnection, path: str, body: bytes | None, tenant: int) -> Response:
    """Sends a GET request, or a POST request with an OTLP body."""
    headers = {"AccountID": str(tenant)}
    if body:
        headers["Content-Type"] = "application/x-protobuf"
    started = time.monotonic()
    try:
        # A server may respond before it has read the whole body.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            connection.request("GET" if body is None else "POST", path, body, headers)
        response = connection.getresponse()
        return Response(response.status, response.read(), time.monotonic() - started, "X-Partial-Response" in response.headers)
    except (OSError, http.client.HTTPException) as error:
        return Response(NO_RESPONSE, repr(error).encode(), time.monotonic() - started)


class Tally:
    """The outcomes of one kind of request. It fails on a status that is not tolerated, or if no request succeeds."""

    def __init__(self, name: str, tolerated: tuple[int, ...] = ()) -> None:
        self.name = name
        self.tolerated = tolerated
        self.statuses: collections.Counter[int] = collections.Counter()
        self.first_errors: dict[int, str] = {}
        self.seconds: list[float] = []
        self.lock = threading.Lock()

    def add(self, response: Response, label: str = "") -> bool:
        """Counts a response, and returns whether it is a success."""
        with self.lock:
            self.statuses[response.status] += 1
            self.seconds.append(response.seconds)
            if response.status != 200:
                message = response.body[:300].decode(errors="replace").strip()
                self.first_errors.setdefault(response.status, f"{label}: {message}" if label else message)
        return response.status == 200

    def has_passed(self) -> bool:
        return 200 in self.statuses and set(self.statuses) <= {200, *self.tolerated}

    def __str__(self) -> str:
        counts = ", ".join(f"{count} x {status or 'no response'}" for status, count in sorted(self.statuses.items()))
        errors = "".join(f"\n         {status}: {message!r}" for status, message in sorted(self.first_errors.items()))
        return f"{self.name}: {counts or 'none'}; slowest {max(self.seconds, default=0):.1f} s{errors}"


def run_concurrently(clients: int, count: int, action: Callable[[int], object]) -> None:
    """Calls `action` with each number below `count`."""
    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(action, range(count)))


@contextlib.contextmanager
def repeating(clients: int, action: Callable[[], bool], pause: float = 0) -> Iterator[None]:
    """Repeats `action`, which returns whether it succeeded, in each of several threads until the block ends."""
    stopped = threading.Event()

    def repeat() -> None:
        while not stopped.is_set():
            stopped.wait(pause if action() else max(pause, RETRY_SECONDS))

    with ThreadPoolExecutor(max(clients, 1)) as pool:
        threads = [pool.submit(repeat) for _ in range(clients)]
        try:
            yield
        finally:
            stopped.set()
        for thread in threads:
            thread.result()
