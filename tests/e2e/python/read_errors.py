"""Servers whose disks return I/O errors on demand."""

import contextlib
import os
import subprocess
from pathlib import Path

import httpx
from backend import TIMEOUT_SECONDS, wait_until
from manual_cluster import reserved_address

WHOLE_FILE = 2**62
# Files can still be opened, because RocksDB keeps their indexes at the end.
FIRST_SECTOR = 1
# This reads the blocks, and not only their headers.
COUNT_QUERY = 'name:~".." "resource_attr:service.name":~".." span_id:~".." | count() n'


def compile_library(directory):
    library = directory / "read_errors.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-Wall", "-o", library, Path(__file__).with_suffix(".c"), "-ldl"], check=True)
    return library


class FaultyServer(contextlib.ExitStack):
    """A server with its data in `directory`. It is killed when the context ends."""

    def __init__(self, library, directory, program):
        super().__init__()
        directory.mkdir(exist_ok=True)
        self.program = program
        self.data = directory / "store"
        self.log = directory / "log"
        self.rule = directory / "read-errors"
        self.environment = {"LD_PRELOAD": str(library), "READ_ERRORS": str(self.rule)}
        self.address = self.enter_context(reserved_address())
        self.http = self.enter_context(httpx.Client(base_url=f"http://{self.address}", timeout=TIMEOUT_SECONDS, trust_env=False))
        self.flags = [f"--httpListenAddr={self.address}"]
        if program in ("vtsingle", "vtstorage"):
            self.flags.append(f"--storageDataPath={self.data}")
        if program in ("vtsingle", "vtinsert"):
            self.flags.append("--otlpGRPCListenAddr=127.0.0.1:0")
        self.process = None
        self.callback(self.kill)

    def start(self):
        self.kill()
        command = [Path(os.environ["VT_BIN_DIR"]) / self.program, *self.flags]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stderr=log)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def is_ready(self):
        assert self.process.poll() is None, self.log.read_text()
        with contextlib.suppress(httpx.TransportError):
            return self.http.get("/-/ready").is_success

    def restart(self):
        """This also empties the caches."""
        self.start()
        wait_until(self.is_ready, f"{self.program} does not come up")

    @contextlib.contextmanager
    def read_errors(self, pattern, end=WHOLE_FILE):
        self.rule.write_text(f"{pattern} {end}")
        yield
        self.rule.unlink()

    def admin(self, method, path):
        token = (self.data / "operator.token").read_text().strip()
        return self.http.request(method, path, headers={"Authorization": f"Bearer {token}"})

    def damage(self):
        return self.admin("GET", "/internal/damage").raise_for_status().json()

    def count(self):
        """Returns the number of spans, or None if the query fails."""
        response = self.http.post("/select/logsql/query", data={"query": COUNT_QUERY})
        return int(response.json()["n"]) if response.is_success else None
