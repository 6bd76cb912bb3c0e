"""What a release is made of: the crates in its programs and the Debian packages in its image, as CycloneDX, and their licences."""

import json
import pathlib
import platform
import re
import subprocess
import tomllib
import urllib.parse
from typing import Any

from base import Package

Json = dict[str, Any]
LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice|unlicense", re.IGNORECASE)


def crates(root: pathlib.Path, targets: list[str]) -> list[Json]:
    """The crates of others that are linked into the programs, as `cargo metadata` describes them, with their checksums."""

    def cargo(*arguments: str) -> str:
        return subprocess.run(["cargo", *arguments, "--locked"], cwd=root, stdout=subprocess.PIPE, text=True, check=True).stdout

    # `cargo metadata` alone also lists what only tests and build scripts need.
    options = ["--workspace", "--exclude=tests", "--edges=normal,no-proc-macro", "--prefix=none", "--color=never"]
    tree = cargo("tree", *options, *(f"--target={target}" for target in targets))
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    locked = tomllib.loads((root / "Cargo.lock").read_text())["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    described = json.loads(cargo("metadata", "--format-version=1"))["packages"]
    others = {(crate["name"], crate["version"]): crate for crate in described if crate["source"]}
    return [others[key] | {"checksum": checksums[key]} for key in sorted(linked & others.keys())]


def cyclonedx(version: str, linked: list[Json], packages: list[Package]) -> bytes:
    """Without a serial number and a time, which would differ from build to build."""
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": {"type": "application", "name": "vt", "version": version, "licenses": [{"expression": "Apache-2.0"}]}
        },
        "components": [*map(of_crate, linked), *map(of_package, packages)],
    }
    return json.dumps(document, indent=1).encode() + b"\n"


def of_crate(crate: Json) -> Json:
    return component("cargo", crate["name"], crate["version"]) | {
        # Old crates write a slash for OR.
        "licenses": [{"expression": re.sub(r"\s*/\s*", " OR ", crate["license"])}],
        "hashes": [{"alg": "SHA-256", "content": crate["checksum"]}],
    }


def of_package(package: Package) -> Json:
    vendor = platform.freedesktop_os_release()["ID"]
    described = component(f"deb/{vendor}", package.name, package.version, f"?arch={package.architecture}")
    return described | {"description": "In the image only"}


def component(kind: str, name: str, version: str, qualifiers: str = "") -> Json:
    url = f"pkg:{kind}/{urllib.parse.quote(name)}@{urllib.parse.quote(version, safe=':')}{qualifiers}"
    return {"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url}


def licences(linked: list[Json]) -> bytes:
    """The texts that must go with the programs, each once. One folder down are those of bundled libraries, such as RocksDB."""
    users: dict[str, list[str]] = {}
    for crate in linked:
        folder = pathlib.Path(crate["manifest_path"]).parent
        paths = sorted(path for path in [*folder.glob("*"), *folder.glob("*/*")] if LICENCE_FILE.match(path.name))
        texts = [path.read_text("utf-8", "replace").strip() for path in paths if path.is_file() and path.suffix != ".rs"]
        for text in dict.fromkeys(texts or ["The crate brings no text of its licence."]):
            users.setdefault(text, []).append(f"{crate['name']} {crate['version']} ({crate['license']})")
    rule = "=" * 100
    return "".join("\n".join([rule, *names, rule, "", text, "", ""]) for text, names in users.items()).encode()
