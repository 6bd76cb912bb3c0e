#!/usr/bin/env -S python3 -B
"""The SBOM in CycloneDX format, and the license texts: the crates in the binaries and the Debian packages in the image.

`components.py TARGET…` prints the license texts for these Rust targets.
"""

import json
import pathlib
import platform
import re
import subprocess
import sys
import tomllib
import urllib.parse
from typing import Any

from base import Package

Json = dict[str, Any]
LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice|unlicense", re.IGNORECASE)


def crates(root: pathlib.Path, targets: list[str]) -> list[Json]:
    """Returns the third-party crates linked into the binaries, as `cargo metadata` describes them, with their checksums."""

    def cargo(*arguments: str) -> str:
        return subprocess.run(["cargo", *arguments, "--locked"], cwd=root, stdout=subprocess.PIPE, text=True, check=True).stdout

    # `cargo metadata` alone also lists what only tests and build scripts need.
    excluded = [f"--exclude={name}" for name in ("tests", "common-macros", "common-memory-store", "common-testing")]
    options = ["--workspace", *excluded, "--edges=normal,no-proc-macro", "--prefix=none", "--color=never"]
    tree = cargo("tree", *options, *(f"--target={target}" for target in targets))
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    locked = tomllib.loads((root / "Cargo.lock").read_text())["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    described = json.loads(cargo("metadata", "--format-version=1"))["packages"]
    others = {(crate["name"], crate["version"]): crate for crate in described if crate["source"]}
    return [others[key] | {"checksum": checksums[key]} for key in sorted(linked & others.keys())]


def cyclonedx(version: str, linked: list[Json], packages: list[Package]) -> bytes:
    """Omits the serial number and timestamp, which would differ between builds."""
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": {"type": "application", "name": "vt", "version": version, "licenses": [{"expression": "Apache-2.0"}]}
        },
        "components": [*map(crate_component, linked), *map(package_component, packages)],
    }
    return json.dumps(document, indent=1).encode() + b"\n"


def crate_component(crate: Json) -> Json:
    return component("cargo", crate["name"], crate["version"]) | {
        # Old crates write a slash for OR.
        "licenses": [{"expression": re.sub(r"\s*/\s*", " OR ", crate["license"])}],
        "hashes": [{"alg": "SHA-256", "content": crate["checksum"]}],
    }


def package_component(package: Package) -> Json:
    vendor = platform.freedesktop_os_release()["ID"]
    described = component(f"deb/{vendor}", package.name, package.version, f"?arch={package.architecture}")
    return described | {"description": "In the image only"}


def component(kind: str, name: str, version: str, qualifiers: str = "") -> Json:
    url = f"pkg:{kind}/{urllib.parse.quote(name)}@{urllib.parse.quote(version, safe=':')}{qualifiers}"
    return {"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url}


def licences(linked: list[Json]) -> bytes:
    """Returns the distinct license texts to ship. Those of bundled libraries, such as RocksDB, are one directory down."""
    users: dict[str, list[str]] = {}
    for crate in linked:
        folder = pathlib.Path(crate["manifest_path"]).parent
        paths = sorted(path for path in [*folder.glob("*"), *folder.glob("*/*")] if LICENCE_FILE.match(path.name))
        texts = [path.read_text("utf-8", "replace").strip() for path in paths if path.is_file() and path.suffix != ".rs"]
        for text in dict.fromkeys(texts or ["The crate brings no text of its licence."]):
            users.setdefault(text, []).append(f"{crate['name']} {crate['version']} ({crate['license']})")
    rule = "=" * 100
    return "".join("\n".join([rule, *names, rule, "", text, "", ""]) for text, names in users.items()).encode()


if __name__ == "__main__":
    sys.stdout.buffer.write(licences(crates(pathlib.Path(__file__).resolve().parents[2], sys.argv[1:])))
