"""Each value of a released chart still has an effect. Unknown values may install, so rendering alone would not show this."""

import json
import sys

import pytest
from rendered import HELM, HERE

RECORDS = sorted((HERE / "released").glob("*/*-keys.txt"))


def keys(known, prefix=""):
    """The paths in a tree of files/values.json, except those that the chart reports as having no effect."""
    for key, below in known.items():
        if "idle" not in below:
            yield prefix + key
            yield from keys(below, f"{prefix}{key}.")


def keys_of_chart(chart):
    return set(keys(json.loads((HELM / chart / "files" / "values.json").read_text())["known"]))


def test_both_charts_are_recorded():
    assert {record.name for record in RECORDS} == {"vt-cluster-keys.txt", "vt-single-keys.txt"}


@pytest.mark.parametrize("record", RECORDS, ids=lambda record: f"{record.parent.name}/{record.name}")
def test_released_values_are_known(record):
    chart = record.name.removesuffix("-keys.txt")
    assert not set(record.read_text().split()) - keys_of_chart(chart)


if __name__ == "__main__":
    # Records a chart: see tests/released/README.md.
    print("\n".join(sorted(keys_of_chart(sys.argv[1]))))
