"""Tests the Tempo data source and the TraceQL dashboard against a running node, with the requests that Grafana sends."""

import json
import pathlib
import time
import urllib.parse

import pytest
import yaml
from conftest import SERVICE, get

GRAFANA = pathlib.Path(__file__).parents[3] / "deploy" / "grafana"


def source():
    sources = yaml.safe_load((GRAFANA / "provisioning" / "datasources.yaml").read_text())["datasources"]
    return next(source for source in sources if source["type"] == "tempo")


def path():
    """The part of the data source's URL that is the same on all nodes."""
    return urllib.parse.urlparse(source()["url"]).path


def panels():
    return json.loads((GRAFANA / "dashboards" / "vt-traces.json").read_text())["panels"]


def ask(node, call, **params):
    status, body = get(node.addr, f"{path()}{call}?{urllib.parse.urlencode(params)}")
    assert status == 200, (call, params, body)
    return json.loads(body)


def test_the_data_source_is_found_and_streams(single):
    assert get(single.addr, f"{path()}/api/echo") == (200, b"echo\n")
    version = ask(single, "/api/status/buildinfo")["version"]
    assert source()["jsonData"]["streamingEnabled"]["search"] and tuple(map(int, version.split("."))) >= (2, 2, 0)


def test_the_filters_that_grafana_offers_have_values(single):
    for tag in ("resource.service.name", "name", "status"):
        assert ask(single, f"/api/v2/search/tag/{tag}/values")["tagValues"], tag


@pytest.mark.parametrize("panel", panels(), ids=lambda panel: panel["title"])
def test_panel_queries_succeed(single, panel):
    (target,) = panel["targets"]
    query = target["query"].replace("$service", SERVICE)
    end = int(time.time()) + 60
    if panel["type"] == "timeseries":
        assert ask(single, "/api/metrics/query_range", q=query, start=end - 3600, end=end)["series"]
        return
    traces = ask(single, "/api/search", q=query, limit=target["limit"], spss=target["spss"], start=end - 3600, end=end)["traces"]
    # The spans that the test sent have neither parents nor many siblings.
    assert bool(traces) == (panel["title"] in ("Failed", "Slowest"))
