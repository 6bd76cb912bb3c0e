"""Builds the container image as one tar file, without a container engine.

The file is an OCI image layout (https://github.com/opencontainers/image-spec) plus Docker's `manifest.json`, as `docker save` writes it. It
behaves like the image of deploy/docker/Dockerfile.
"""

import datetime
import hashlib
import json
from typing import Any

from archives import Entry, Packer
from base import USER

Json = dict[str, Any]
MEDIA = "application/vnd.oci.image"
SECOND = 1_000_000_000
# The ports of vtsingle, vtstorage, vtinsert and vtselect.
HTTP_PORTS = [10428, 10491, 10481, 10471]


def runtime_config(version: str) -> Json:
    return {
        "User": f"{USER}:{USER}",
        "Env": ["PATH=/usr/local/bin:/usr/bin", "VT_otlp_optionalListenAddr=:4318", "VT_listenOnAllInterfaces=true"],
        "Cmd": ["/usr/local/bin/vtsingle", "--storageDataPath=/storage"],
        "WorkingDir": "/",
        "Volumes": {"/storage": {}},
        "ExposedPorts": {f"{port}/tcp": {} for port in [4317, 4318, *HTTP_PORTS]},
        # vtctl reads the flags of the container's server, and checks only that one.
        "Healthcheck": {
            "Test": ["CMD", "vtctl", "get", "/health", "--addr=" + ",".join(f"127.0.0.1:{port}" for port in HTTP_PORTS)],
            "Interval": 10 * SECOND,
            "Timeout": 10 * SECOND,
            "StartPeriod": 120 * SECOND,
        },
        "Labels": {
            "org.opencontainers.image.title": "vt",
            "org.opencontainers.image.version": version,
            "org.opencontainers.image.licenses": "Apache-2.0",
        },
    }


def image(packer: Packer, layers: list[dict[str, Entry]], *, registry: str, version: str, architecture: str) -> bytes:
    blobs: dict[str, Entry] = {}

    def blob(kind: str, content: bytes) -> Json:
        descriptor = {"mediaType": f"{MEDIA}.{kind}", "digest": digest(content), "size": len(content)}
        blobs[path_of(descriptor)] = Entry(content)
        return descriptor

    tars = [packer.tar(layer) for layer in layers]
    packed = [blob("layer.v1.tar+gzip", packer.gzip(tar)) for tar in tars]
    platform = {"architecture": architecture, "os": "linux"}
    created = datetime.datetime.fromtimestamp(packer.time, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    about = {
        **platform,
        "created": created,
        "config": runtime_config(version),
        "rootfs": {"type": "layers", "diff_ids": [digest(tar) for tar in tars]},
        "history": [{"created": created, "created_by": "make release"} for _ in tars],
    }
    config = blob("config.v1+json", encoded(about))
    manifest = {"schemaVersion": 2, "mediaType": f"{MEDIA}.manifest.v1+json", "config": config, "layers": packed}
    # A tag cannot contain build metadata. The charts omit it too.
    tag = version.partition("+")[0]
    # The full name, as Kubernetes expands `vt/vt`. Podman would expand the short name to localhost/vt/vt.
    name = f"{registry or 'docker.io'}/vt/vt:{tag}"
    names = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": tag}
    listed = blob("manifest.v1+json", encoded(manifest)) | {"platform": platform, "annotations": names}
    beside = {
        "oci-layout": {"imageLayoutVersion": "1.0.0"},
        "index.json": {"schemaVersion": 2, "mediaType": f"{MEDIA}.index.v1+json", "manifests": [listed]},
        "manifest.json": [{"Config": path_of(config), "RepoTags": [name], "Layers": [path_of(layer) for layer in packed]}],
    }
    return packer.tar(blobs | {path: Entry(encoded(content)) for path, content in beside.items()})


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def path_of(descriptor: Json) -> str:
    return "blobs/" + descriptor["digest"].replace(":", "/")


def encoded(value: Any) -> bytes:
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()
