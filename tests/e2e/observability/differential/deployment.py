"""A vtsingle or a cluster that can be restarted with the binaries of another release."""

import pathlib
import re
import shlex
import subprocess
import urllib.parse

from conftest import BINARIES, HOST, TIMEOUT_SECONDS, Node, bucket_in, free_ports, get

from .outcomes import Outcome, parse_output, parse_response
from .workload import Call, to_otlp

# TraceQL's `&&` does not separate parameters.
PARAMETER_VALUE = re.compile(r"(?<==)(&&|[^&#])*")


class Deployment:
    def __init__(self, topology: str, directory: pathlib.Path, *common_flags: str) -> None:
        """All servers and vtctl get `common_flags`."""
        self.common_flags = common_flags
        self.topology = topology
        self.directory = directory
        self.binaries = BINARIES
        self.ports = sorted(free_ports(5))
        self.nodes: list[Node] = []

    def start(self, binaries: pathlib.Path, *extra_storage_flags: str) -> None:
        self.binaries = binaries
        # Responses count the blocks, and two deployments would reach the default interval at different requests.
        all_flags = ["--storage.flushInterval=1h", *bucket_in(self.directory), *extra_storage_flags]
        storage_flags = {flag.partition("=")[0]: flag for flag in all_flags}.values()
        if self.topology == "single":
            flags = ["--otlpGRPCListenAddr=", f"--storageDataPath={self.directory}/0", *storage_flags]
            self.storage = [self.start_node("vtsingle", *flags)]
            self.insert = self.select = self.storage[0]
        else:
            peers = ",".join(f"{HOST}:{port}" for port in self.ports[:3])
            flags = [f"--cluster.peers={peers}", "--replicationFactor=2", f"--selectNode={HOST}:{self.ports[4]}", *storage_flags]
            self.storage = [
                self.start_node(
                    "vtstorage", f"--storageDataPath={self.directory}/{index}", f"--cluster.advertiseAddr={addr}", *flags
                )
                for index, addr in enumerate(peers.split(","))
            ]
            self.insert = self.start_node("vtinsert", f"--storageNode={peers}", "--otlpGRPCListenAddr=")
            self.select = self.start_node("vtselect", f"--storageNode={peers}")
        for node in self.nodes:
            node.wait_until_ready()
        if self.topology == "cluster":
            assert get(self.storage[0].addr, f"/cluster/in_sync?wait={TIMEOUT_SECONDS}s")[0] == 200

    def start_node(self, program: str, *flags: str) -> Node:
        node = Node(program, self.directory, self.ports[len(self.nodes)], *flags, *self.common_flags, binaries=self.binaries)
        self.nodes.append(node)
        return node

    def kill(self) -> None:
        while self.nodes:
            self.nodes.pop().kill()

    def write(self, calls: list[Call]) -> None:
        self.write_otlp(to_otlp(calls))

    def write_otlp(self, body: bytes) -> None:
        assert get(self.insert.addr, "/v1/traces", body, "application/json")[0] == 200

    def flush(self) -> None:
        for node in self.storage:
            assert get(node.addr, "/internal/force_flush", b"")[0] == 200

    def send(self, request: str) -> Outcome:
        if request.startswith("vtctl "):
            return self.vtctl(shlex.split(request.replace("PEER", self.storage[-1].addr))[1:])
        path = PARAMETER_VALUE.sub(lambda value: urllib.parse.quote(value[0]), request.replace("#browser", ""))
        status, body = get(self.select.addr, f"/select/{path}", user_agent="Mozilla/5.0" if "#browser" in request else None)
        assert status, (request, body)
        return parse_response(request, status, body.decode())

    def vtctl(self, arguments: list[str]) -> Outcome:
        result = subprocess.run(
            [self.binaries / "vtctl", f"--addr={self.storage[0].addr}", *self.common_flags, *arguments],
            input="",
            capture_output=True,
            text=True,
            env={"HOME": str(self.directory)},
            timeout=TIMEOUT_SECONDS,
        )
        return parse_output(
            result.returncode, *(text.replace(str(self.directory), "") for text in (result.stdout, result.stderr))
        )
