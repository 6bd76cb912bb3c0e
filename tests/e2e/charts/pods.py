"""Runs a container of the rendered manifests as a process, on a loopback address of its own."""

import os
import pathlib
import subprocess
import time
import urllib.error
import urllib.request

from rendered import BINARIES, RELEASE, find

TIMEOUT_SECONDS = 60
SERVICE = f"{RELEASE}-vt-cluster-vtstorage"
STORAGE_HOST = f"{SERVICE}.tracing.svc.cluster.local"
SECRET = "/etc/vt/cluster/secret"
QUERY_TOKEN = "/etc/vt/query-token/token"


class Pod:
    """A running container of a pod."""

    def __init__(self, container, ip, directory, ordinal, peers, command_prefix=()):
        self.port = next(p["containerPort"] for p in container["ports"] if p["name"] == "http")
        self.base = f"http://{ip}:{self.port}"
        self.probe = container["readinessProbe"]["httpGet"]["path"]
        values = {"POD_NAME": f"{SERVICE}-{ordinal}", "BOOTSTRAP_EXPECT": "3"}
        arguments = [self.resolve(a, values, ip, directory, peers) for a in container["args"]]
        self.container = container
        self.log = directory / f"{ip}.log"
        self.command = [*command_prefix, BINARIES / pathlib.Path(container["command"][0]).name, *arguments]
        self.start()

    def start(self):
        # The tests' own variables would be parsed as flags.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("VT_")}
        self.process = subprocess.Popen(self.command, stderr=self.log.open("a"), stdin=subprocess.DEVNULL, env=environment)

    @staticmethod
    def resolve(argument, values, ip, directory, peers):
        for name, value in values.items():
            argument = argument.replace(f"$({name})", value)
        # First the pod's own name, then the service name, which resolves to all pods.
        argument = argument.replace(f"{values['POD_NAME']}.{STORAGE_HOST}", ip)
        if STORAGE_HOST in argument:
            flag, addr = argument.split("=", 1)
            port = addr.rsplit(":", 1)[1]
            argument = f"{flag}={','.join(f'{peer}:{port}' for peer in peers)}"
        flag, _, value = argument.partition("=")
        if value.startswith(":"):
            return f"{flag}={','.join(ip + addr for addr in value.split(','))}"
        if value.startswith("/storage"):
            return f"{flag}={directory}/{ip}"
        if value in (SECRET, QUERY_TOKEN):
            return f"{flag}={directory}/{pathlib.Path(value).name}"
        return argument

    def wait_until_ready(self):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while get(self.base + self.probe)[0] != 200:
            assert self.process.poll() is None, self.log.read_text()
            assert time.monotonic() < deadline, self.log.read_text()
            time.sleep(0.1)

    def wait_until_stopped(self):
        assert self.process.wait(TIMEOUT_SECONDS) == 0, self.log.read_text()


def get(url):
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_SECONDS) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()
    except OSError as error:
        return 0, str(error).encode()


def container(objects, kind, component):
    return find(objects, kind, component)["spec"]["template"]["spec"]["containers"][0]
