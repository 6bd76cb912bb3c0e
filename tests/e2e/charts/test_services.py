"""Checks the settings of the packaged systemd units."""

import configparser

import pytest
from rendered import HELM

SERVICES = sorted((HELM.parent / "systemd").glob("*.service"))


def read(service):
    file = configparser.ConfigParser(strict=False, interpolation=None)
    file.optionxform = str
    file.read(service)
    return file


@pytest.mark.parametrize("service", SERVICES, ids=lambda path: path.stem)
def test_a_service_restarts_without_limit(service):
    """By default, systemd gives up after five starts within ten seconds."""
    file = read(service)
    assert file["Service"]["Restart"] == "always"
    interval = int(file["Unit"].get("StartLimitIntervalSec", 10))
    starts = int(file["Unit"].get("StartLimitBurst", 5))
    assert starts * int(file["Service"]["RestartSec"]) > interval


@pytest.mark.parametrize("name", ["vtsingle", "vtselect"])
def test_the_working_directory_is_writable(name):
    """The default --remoteWrite.queuePath is relative, and all other directories are read-only."""
    service = read(HELM.parent / "systemd" / f"{name}.service")["Service"]
    made = {f"{root}/{service.get(key)}" for root, key in [("/var/lib", "StateDirectory"), ("/var/cache", "CacheDirectory")]}
    assert service["WorkingDirectory"] in made
