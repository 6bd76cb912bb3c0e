"""Each value of the last release's charts still has an effect, and the same default.

A value is exempt if it is not in that release's manual, or has an upgrade step in the changelog: see tests/released/README.md.
"""

import json
import re
import shutil
import subprocess
import sys

import pytest
import yaml
from rendered import HELM, HERE, LAST_RELEASE, template

CHARTS = ["vt-cluster", "vt-single"]
ROOT = HERE.parents[2]
ADVICE = "these values need an upgrade step in CHANGELOG.md"


def keys(known, prefix=""):
    """The paths in a tree of files/values.json, except those that the chart reports as having no effect."""
    for key, below in known.items():
        if "idle" not in below:
            yield prefix + key
            yield from keys(below, f"{prefix}{key}.")


def keys_of_chart(chart):
    return set(keys(json.loads((HELM / chart / "files" / "values.json").read_text())["known"]))


def find_undocumented(all_keys, manual):
    """The manual lists the values of a component without its prefix, so each part of a key is looked up on its own."""
    words = set(re.findall(r"\w+", manual))
    return {key for key in all_keys if not set(re.findall(r"\w+", key)) <= words}


def names_with_upgrade_step(changelog, version):
    """The names with which the upgrade steps after a version begin."""
    later_versions = changelog[: changelog.index(f"\n## {version}\n")]
    steps = "\n".join(section for section in later_versions.split("\n#") if section.startswith("## Upgrade steps\n"))
    beginnings = re.findall(r"^- \**(?:`[^`]+`(?:,?\s+and\s+|,\s+)?)+", steps, re.MULTILINE)
    return {name for beginning in beginnings for name in beginning.split("`")[1::2]}


def exempt_keys(chart):
    undocumented = (LAST_RELEASE / f"{chart}-undocumented.txt").read_text().split()
    return names_with_upgrade_step((ROOT / "CHANGELOG.md").read_text(), LAST_RELEASE.name).union(undocumented)


def missing_keys(released, current, exempt):
    """An exempt key includes those below it."""
    return {key for key in released - current if not any(f"{key}.".startswith(f"{parent}.") for parent in exempt)}


def without_keys(values, removed, prefix=""):
    return {
        key: without_keys(value, removed, f"{prefix}{key}.") if isinstance(value, dict) else value
        for key, value in values.items()
        if prefix + key not in removed
    }


def changed_defaults(released, current, prefix=""):
    for key, default in released.items():
        if isinstance(default, dict) and isinstance(current.get(key), dict):
            yield from changed_defaults(default, current[key], f"{prefix}{key}.")
        elif key in current and current[key] != default:
            yield prefix + key


def default_flags(chart):
    """The flags of each server with the default values, as COMPONENT:FLAG."""
    for workload in template(chart):
        if workload["kind"] in ("Deployment", "StatefulSet"):
            container = workload["spec"]["template"]["spec"]["containers"][0]
            yield from (f"{container['name']}:{flag}" for flag in container["args"])


def required_values(chart):
    return without_keys(yaml.safe_load((LAST_RELEASE / f"{chart}-values.yaml").read_text()), exempt_keys(chart))


@pytest.mark.parametrize("chart", CHARTS)
def test_released_values_are_known(chart):
    """Unknown values may install, so rendering alone would not show this."""
    released = set((LAST_RELEASE / f"{chart}-keys.txt").read_text().split())
    assert released
    assert not missing_keys(released, keys_of_chart(chart), exempt_keys(chart)), ADVICE


@pytest.mark.parametrize("chart", CHARTS)
def test_values_have_the_released_defaults(chart):
    current = yaml.safe_load((HELM / chart / "values.yaml").read_text())
    assert not list(changed_defaults(required_values(chart), current)), ADVICE


@pytest.mark.parametrize("chart", CHARTS)
def test_servers_get_the_released_flags_by_default(chart):
    """The defaults of many empty values are in the templates."""
    released = set((LAST_RELEASE / f"{chart}-flags.txt").read_text().splitlines())
    exempt = exempt_keys(chart)
    changed = {line for line in released - set(default_flags(chart)) if re.search(r"--[\w.]+", line)[0] not in exempt}
    assert released and not changed, "these flags need an upgrade step in CHANGELOG.md"


@pytest.mark.parametrize("chart", CHARTS)
def test_the_released_values_file_renders_the_default_objects(tmp_path, chart):
    file = tmp_path / "values.yaml"
    file.write_text(yaml.safe_dump(required_values(chart)))
    assert template(chart, file) == template(chart)


def test_a_documented_value_needs_an_upgrade_step_after_its_release():
    changelog = """# Changelog
## 1.1.0, not released yet
### Upgrade steps
- **`server.limit` and `probe` are gone.** Set `server.size`.
### Fixes
- `server.port` is validated.
## 1.0.0
### Upgrade steps
- `server.limits` has a new default.
"""
    values = {"probe": {"path": "/"}, "server": {"limit": 1, "limits": 1, "size": 1, "port": 1, "hidden": 1}}
    released = {"probe.path", *(f"server.{key}" for key in values["server"])}
    manual = "`probe.path`, and in `server`: `limit`, `limits`, `size`, `port`"
    exempt = find_undocumented(released, manual) | names_with_upgrade_step(changelog, "1.0.0")
    required = {"server.limits", "server.size", "server.port"}
    assert missing_keys(released, set(), exempt) == required
    assert not missing_keys(released, required, exempt)
    changed = {"probe": {"path": "/ready"}, "server": dict.fromkeys(values["server"], 2)}
    assert set(changed_defaults(without_keys(values, exempt), changed)) == required


def record(version, commit):
    """Records the charts of the working tree, and searches the manual of the commit."""
    folder = LAST_RELEASE.with_name(version)
    folder.mkdir(exist_ok=True)
    grep = ["git", "grep", "-h", "-e", "", commit, "--", "docs/*.md", ":!docs/internals"]
    manual = subprocess.run(grep, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    for chart in CHARTS:
        shutil.copy(HELM / chart / "values.yaml", folder / f"{chart}-values.yaml")
        known = keys_of_chart(chart)
        lists = {"keys": known, "undocumented": find_undocumented(known, manual), "flags": default_flags(chart)}
        for name, listed in lists.items():
            (folder / f"{chart}-{name}.txt").write_text("".join(f"{key}\n" for key in sorted(listed)))


if __name__ == "__main__":
    record(*sys.argv[1:])
