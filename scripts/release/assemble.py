#!/usr/bin/env -S python3 -B
"""Makes all files of a release from programs that are built already. docs/internals/releasing.md lists them.

The same programs, checkout and Debian packages give the same bytes. All files have the time SOURCE_DATE_EPOCH, by default that of the
last commit.
"""

import argparse
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import tomllib
from typing import NoReturn

import base
import components
from archives import Entry, Packer
from image import image

ROOT = pathlib.Path(__file__).resolve().parents[2]
PROGRAMS = ["vtsingle", "vtstorage", "vtinsert", "vtselect", "vtctl"]
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
CHARTS = sorted(path.parent for path in ROOT.glob("deploy/helm/*/Chart.yaml"))
TARGETS = {"amd64": "x86_64-unknown-linux-gnu", "arm64": "aarch64-unknown-linux-gnu"}
# A host, which a dot, a port or its name tells from a user of Docker Hub, and perhaps a path
REGISTRY = re.compile(r"(localhost|[a-z0-9-]+(?=[.:])[a-z0-9.-]*)(:\d+)?(/[a-z0-9]+([._-]+[a-z0-9]+)*)*")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("programs", nargs="*", type=pathlib.Path, help="a folder of programs for each architecture, this machine's first")
    add("--out", required=True, type=pathlib.Path, help="the folder to make")
    add("--registry", default="", help="where the image will be published, as REGISTRY/vt/vt")
    add("--tag", default="", help="the tag that is released, which must be that of this version")
    add("--record", type=pathlib.Path, help="a text that says how the programs were built, to be added")
    add("--level", type=int, choices=range(1, 10), default=9, help="how hard to compress")
    add("--check", action="store_true", help="only say what stands in the way")
    return parser.parse_args()


def die(why: str) -> NoReturn:
    raise SystemExit(f"release: {why}")


def check(given: argparse.Namespace) -> None:
    if given.out.exists() and (not given.out.is_dir() or any(given.out.iterdir())):
        die(f"{given.out} is not empty: remove it, or name another folder (make release OUT=FOLDER)")
    if given.registry and not REGISTRY.fullmatch(given.registry):
        die(f"{given.registry!r} is no registry: write a host and perhaps a path, in lower case, such as registry.example/team")
    if absent := base.missing():
        die(f"the image is made of this machine's Debian packages, and these are missing: {', '.join(absent)}")
    for chart in CHARTS:
        if set(re.findall(r"^(?:appV|v)ersion: (.*)", (chart / "Chart.yaml").read_text(), re.MULTILINE)) != {VERSION}:
            die(f"{chart.relative_to(ROOT)}/Chart.yaml has another version than Cargo.toml, {VERSION}")
    heading, _ = changes()
    if given.tag and given.tag != f"v{VERSION}":
        die(f"the tag is {given.tag}, but Cargo.toml has the version {VERSION}: its tag is v{VERSION}")
    if given.tag and "not released" in heading:
        die(f"CHANGELOG.md says {heading!r}")


def changes() -> tuple[str, str]:
    """The heading and the text that the changelog has for this version."""
    changelog = (ROOT / "CHANGELOG.md").read_text("utf-8")
    found = re.search(rf"^## ({re.escape(VERSION)}(?:[, ][^\n]*)?)\n(.*?)(?=^## |\Z)", changelog, re.MULTILINE | re.DOTALL)
    if not found:
        die(f"CHANGELOG.md has no heading for {VERSION}")
    return found[1], found[2].strip()


def notes() -> bytes:
    # Links into the repository lead nowhere from the page of a release.
    text = re.sub(r"\[([^\]]+)\]\((?!\w+:)([^)#]+)[^)]*\)", r"\1 (`\2`)", changes()[1])
    return f"# vt {VERSION}\n\n{text}\n".encode()


def packages(folders: list[pathlib.Path], out: pathlib.Path, packer: Packer) -> list[str]:
    """Makes the .deb and the archive of each folder, and returns their architectures."""
    variables = {"SOURCE_DATE_EPOCH": str(packer.time), "PACKAGE_GZIP": str(packer.level), "VTCTL": str(folders[0] / "vtctl")}
    architectures = []
    for folder in folders:
        command = [ROOT / "scripts/package.sh", folder, out]
        made = subprocess.run(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True)
        if made.returncode:
            die(f"no packages of {folder}")
        architectures += re.findall(r"-linux-(\w+)\.tar\.gz$", made.stdout, re.MULTILINE)
    return architectures


def stripped(program: pathlib.Path) -> bytes:
    with tempfile.TemporaryDirectory() as scratch:
        small = pathlib.Path(scratch, program.name)
        subprocess.run(["strip", "--strip-debug", "-o", small, program], check=True)
        return small.read_bytes()


def chart_archive(chart: pathlib.Path, registry: str, packer: Packer) -> bytes:
    """As `helm package` makes it, which would write the time of now into it."""
    files = {path.relative_to(chart).as_posix(): path.read_bytes() for path in chart.rglob("*") if path.is_file()}
    # That of `global` is the first.
    files["values.yaml"] = files["values.yaml"].replace(b'registry: ""', f'registry: "{registry}"'.encode(), 1)
    entries = {f"{chart.name}/{path}": Entry(content) for path, content in files.items()}
    return packer.gzip(packer.tar(entries, with_parents=False))


def assemble(given: argparse.Namespace, out: pathlib.Path) -> None:
    time = os.environ.get("SOURCE_DATE_EPOCH") or subprocess.check_output(["git", "-C", ROOT, "log", "-1", "--format=%ct"])
    packer = Packer(int(time), given.level)
    folders = [folder.resolve() for folder in given.programs]
    architectures = packages(folders, out, packer)
    crates = components.crates(ROOT, [TARGETS[architecture] for architecture in architectures])
    licences = components.licences(crates)

    programs = [folders[0] / name for name in PROGRAMS]
    below = base.base_for(programs)
    own = {f"usr/local/bin/{program.name}": Entry(stripped(program), mode=0o755) for program in programs}
    own["usr/share/doc/vt/LICENSE"] = Entry((ROOT / "LICENSE").read_bytes())
    own["usr/share/doc/vt/licenses.txt"] = Entry(licences)
    files = {
        f"vt-{VERSION}-image-{architectures[0]}.tar": image(
            packer, [below.entries, own], registry=given.registry, version=VERSION, architecture=architectures[0]
        ),
        **{f"{chart.name}-{VERSION}.tgz": chart_archive(chart, given.registry, packer) for chart in CHARTS},
        f"vt-{VERSION}.cdx.json": components.cyclonedx(VERSION, crates, below.packages),
        f"vt-{VERSION}-licenses.txt": licences,
        "NOTES.md": notes(),
    }
    if given.record:
        files[f"vt-{VERSION}-build.txt"] = given.record.read_bytes()
    for name, content in files.items():
        (out / name).write_bytes(content)
    sums = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in sorted(out.iterdir())]
    (out / "SHA256SUMS").write_text("".join(sums))


def main() -> None:
    given = arguments()
    check(given)
    if given.check:
        return
    if not given.programs:
        die("name the folder of the built programs")
    # Elsewhere first: what fails leaves nothing that looks like a release.
    with tempfile.TemporaryDirectory() as scratch:
        assemble(given, pathlib.Path(scratch))
        given.out.mkdir(parents=True, exist_ok=True)
        for path in sorted(pathlib.Path(scratch).iterdir()):
            print(f"{path.stat().st_size / 1e6:7.1f} MB  {given.out / path.name}")
            shutil.move(path, given.out)


if __name__ == "__main__":
    main()
