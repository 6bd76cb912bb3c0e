"""The base layer of the image: shared libraries, a few tools, CA certificates and time zones.

Everything is copied from this machine's Debian packages. So the libraries are those that the binaries were linked against, and no base
image is pulled.
"""

import os
import pathlib
import re
import shutil
import subprocess
from dataclasses import dataclass

from archives import DIRECTORY, Entry

USER = 1000
# Tools for the charts' scripts, the compose file, docs/operate/snapshots.md and basic debugging.
TOOLS = [
    "base64", "bash", "cat", "df", "du", "getent", "grep", "head", "ls", "mkdir", "rm", "sed", "seq", "sha256sum", "sleep", "tar",
    "tr",
]  # fmt: skip
# Not /etc/ssl/certs, which also has the CAs that were added on this machine.
AUTHORITIES = pathlib.Path("/usr/share/ca-certificates/mozilla")
ZONES = pathlib.Path("/usr/share/zoneinfo")


@dataclass(frozen=True)
class Package:
    name: str
    version: str
    architecture: str
    source: str

    @property
    def copyright(self) -> pathlib.Path:
        return pathlib.Path("/usr/share/doc", self.name, "copyright")


@dataclass(frozen=True)
class Base:
    entries: dict[str, Entry]
    packages: list[Package]


def missing() -> list[str]:
    """Returns the prerequisites that this machine lacks."""
    tools = [name for name in [*TOOLS, "dpkg-query", "ldd"] if not shutil.which(name, path=os.defpath)]
    return tools + [name for name, path in [("ca-certificates", AUTHORITIES), ("tzdata", ZONES / "UTC")] if not path.exists()]


def base_for(programs: list[pathlib.Path]) -> Base:
    tools = [pathlib.Path(str(shutil.which(name, path=os.defpath))) for name in TOOLS]
    copied = tools + libraries(programs + tools)
    packages = describe_packages({owner(path) for path in copied} | {"ca-certificates", "tzdata"})
    entries = skeleton() | zones()
    entries |= {below_usr(path): Entry(path.read_bytes(), mode=0o755) for path in copied}
    entries["etc/ssl/certs/ca-certificates.crt"] = Entry(b"\n".join(map(pathlib.Path.read_bytes, sorted(AUTHORITIES.iterdir()))))
    for package in packages:
        # Vulnerability scanners read these, and etc/os-release.
        status = f"Package: {package.name}\nStatus: install ok installed\nVersion: {package.version}\n"
        status += f"Architecture: {package.architecture}\nSource: {package.source}\n"
        entries[f"var/lib/dpkg/status.d/{package.name}"] = Entry(status.encode())
        if package.copyright.exists():
            entries[below_usr(package.copyright)] = Entry(package.copyright.read_bytes())
    return Base(entries, packages)


def skeleton() -> dict[str, Entry]:
    users = f"root:x:0:0::/:/bin/false\nvt:x:{USER}:{USER}::/:/bin/false\n"
    return {
        **{name: Entry(link=f"usr/{name}") for name in ("bin", "lib", "lib64")},
        **dict.fromkeys(["dev", "proc", "sys", "usr/lib64"], DIRECTORY),
        # The default --remoteWrite.queuePath resolves to the second.
        **dict.fromkeys(["storage", "vt-remote-write"], Entry(mode=0o755, owner=USER)),
        "tmp": Entry(mode=0o1777),
        "usr/bin/sh": Entry(link="bash"),
        "etc/passwd": Entry(users.encode()),
        "etc/group": Entry(f"root:x:0:\nvt:x:{USER}:\n".encode()),
        "etc/nsswitch.conf": Entry(b"passwd: files\ngroup: files\nhosts: files dns\n"),
        "etc/os-release": Entry(pathlib.Path("/etc/os-release").read_bytes()),
    }


def zones() -> dict[str, Entry]:
    """Time zones for the TZ variable, which sets day boundaries in LogsQL."""
    paths = [path for path in ZONES.rglob("*") if path.relative_to(ZONES).parts[0] not in ("localtime", "posix", "right")]
    return {below_usr(path): Entry(path.read_bytes()) for path in paths if path.is_file()}


def libraries(programs: list[pathlib.Path]) -> list[pathlib.Path]:
    """Returns the shared libraries under the names that the loader uses, including the loader itself."""
    listed = output("ldd", *map(str, programs))
    if absent := re.findall(r"(\S+) => not found", listed):
        raise SystemExit(f"release: this machine lacks libraries that the binaries need: {', '.join(absent)}")
    found = {pathlib.Path(path) for path in re.findall(r"(/\S+) \(0x", listed)}
    # Before version 2.34, the C library loads these when it looks up a name.
    folder = next(path.parent for path in found if path.name == "libc.so.6")
    late = [folder / name for name in ("libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2")]
    return sorted(found.union(filter(pathlib.Path.exists, late)))


def below_usr(path: pathlib.Path) -> str:
    """Returns the path in the image, where /bin and /lib are symlinks into /usr."""
    return "usr" + str(path).removeprefix("/usr")


def owner(path: pathlib.Path) -> str:
    """Returns the package that owns a file. dpkg may know the path with or without /usr."""
    short = str(path.resolve()).removeprefix("/usr")
    found = re.search(r"^([a-z0-9.+-]+)(:\w+)?: /", output("dpkg-query", "--search", short, f"/usr{short}"), re.MULTILINE)
    if not found:
        raise SystemExit(f"release: {path} belongs to no Debian package, so the SBOM cannot list it")
    return found[1]


def describe_packages(names: set[str]) -> list[Package]:
    form = "${Package}\t${Version}\t${Architecture}\t${source:Package} (${source:Version})\n"
    lines = output("dpkg-query", "--show", f"--showformat={form}", *sorted(names)).splitlines()
    own = ("all", output("dpkg", "--print-architecture").strip())
    return [package for package in (Package(*line.split("\t")) for line in lines) if package.architecture in own]


def output(*command: str) -> str:
    """Runs a command without the caller's locale and library path. The exit status is ignored, because callers check the output."""
    return subprocess.run(command, env={"PATH": os.defpath}, capture_output=True, text=True).stdout
