"""Evaluates the span rules as vmalert does. Each gives one series per service or operation."""

import datetime
import json
import pathlib
import re
import shlex
import time
import urllib.parse

import pytest
import yaml
from conftest import get, spans

DEPLOY = pathlib.Path(__file__).parents[3] / "deploy"
RULES = DEPLOY / "vmalert" / "rules.yaml"
SECONDS = {"s": 1, "m": 60, "h": 3600}


def rules(name):
    (group,) = (group for group in yaml.safe_load(RULES.read_text())["groups"] if group["name"] == name)
    assert group["type"] == "vlogs"
    interval = int(group["interval"][:-1]) * SECONDS[group["interval"][-1]]
    for rule in group["rules"]:
        yield rule, interval


def evaluate(rule, interval, addr, end=None):
    """Returns the labels and value of each series. vmalert queries the rule's last interval, in whole seconds, unless the query has a time
    filter, and keeps a column's name as a label."""
    # The spans that a test has just sent may end a moment from now.
    end = end or int(time.time()) + 2
    moments = {"start": end - interval, "end": end, "time": end}
    if "_time:" in rule["expr"]:
        moments = {"time": end}
    arguments = {name: datetime.datetime.fromtimestamp(at, datetime.UTC).isoformat() for name, at in moments.items()}
    status, body = get(addr, "/select/logsql/stats_query?" + urllib.parse.urlencode({"query": rule["expr"], **arguments}))
    assert status == 200, (rule, body)
    for series in json.loads(body)["data"]["result"]:
        labels = series["metric"]
        labels["stats_result"] = labels.pop("__name__")
        yield labels, float(series["value"][1])


def test_each_rule_gives_one_series_for_each_service(single):
    for service, error_every in (("failing", 4), ("fine", 1000)):
        status, body = get(single.addr, "/v1/traces", spans(5000, 80, service, error_every), "application/json")
        assert status == 200, body
    values = {}
    for rule, interval in rules("spans"):
        found = [
            (labels, value) for labels, value in evaluate(rule, interval, single.addr) if labels["service"] in ("failing", "fine")
        ]
        services = [labels["service"] for labels, _ in found]
        assert len(set(services)) == len(services), (rule, found)
        assert {label for labels, _ in found for label in labels} <= {"service", "name", "stats_result"}, (rule, found)
        values[rule.get("record") or rule["alert"]] = {labels["service"]: value for labels, value in found}
    assert values.pop("vt:duration_seconds:p95").keys() == {"failing", "fine"}
    assert values.pop("ManyErrors") == {"failing": 0.25}
    assert values == {
        "vt:requests:rate1m": pytest.approx({"failing": 80 / 60, "fine": 80 / 60}),
        "vt:errors:rate1m": pytest.approx({"failing": 20 / 60, "fine": 1 / 60}),
    }


def test_a_long_span_counts_once_when_it_ends(single):
    end = int(time.time()) - 120
    request = json.loads(spans(9000, 1, "slow", error_every=1))
    span = request["resourceSpans"][0]["scopeSpans"][0]["spans"][0]
    span.update(startTimeUnixNano=str((end - 7200) * 10**9), endTimeUnixNano=str(end * 10**9))
    status, body = get(single.addr, "/v1/traces", json.dumps(request).encode(), "application/json")
    assert status == 200, body
    for rule, interval in rules("spans"):
        counts = [
            sum(labels["service"] == "slow" for labels, _ in evaluate(rule, interval, single.addr, end + step * interval))
            for step in range(3)
        ]
        assert counts == [0, 1, 0], rule


def commands():
    """Returns vmalert's flags from the header of the rules and from the compose file."""
    head = "".join(re.findall(r"^#(   .*)$", RULES.read_text(), re.MULTILINE)).replace("\\", "")
    yield shlex.split(head)[1:]
    yield yaml.safe_load((DEPLOY / "compose" / "compose.yaml").read_text())["services"]["vmalert"]["command"]


def test_vmalert_is_given_addresses_without_the_paths_that_it_adds():
    for flags in commands():
        flags = dict(flag.lstrip("-").partition("=")[::2] for flag in flags)
        for flag in ("datasource.url", "remoteWrite.url"):
            address = urllib.parse.urlsplit(flags[flag])
            assert address.hostname and address.port and not address.path, flags
