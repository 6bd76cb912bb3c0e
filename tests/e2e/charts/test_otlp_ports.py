"""Both charts serve OTLP's default ports, unless that could break a release."""

import pytest
from pods import container
from rendered import find, template

RECEIVERS = [("vt-cluster", "Deployment", "vtinsert"), ("vt-single", "StatefulSet", "server")]


@pytest.mark.parametrize("chart, kind, component", RECEIVERS)
@pytest.mark.parametrize(
    "value, listen_addr, targets",
    [
        ("otlpHTTPPort=null", ":4317,:4318", {4317: 4317, 4318: 4318}),
        ("otlpHTTPPort=0", ":4317", {4317: 4317}),
        ("otlpGRPCPort=0", "", {}),
        ("otlpGRPCPort=4318", ":4318", {4318: 4318}),
        ('image.tag="0.7.0"', ":4317,:4318", {4317: 4317, 4318: 4318}),
        ('extraContainers=[{"name":"collector"}]', ":4317", {4317: 4317, 4318: 4317}),
        ('initContainers=[{"name":"collector","restartPolicy":"Always"}]', ":4317", {4317: 4317, 4318: 4317}),
        ('extraArgs={"zipkin.listenAddr":":4318"}', ":4317", {4317: 4317, 4318: 4317}),
        ('extraArgs={"otlpGRPCListenAddr":":14317"}', ":14317", {14317: 14317, 4318: 14317}),
        ('extraArgs={"otlpGRPCListenAddr":":4317,:4318"}', ":4317,:4318", {4317: 4317, 4318: 4318}),
        ('service.extraPorts=[{"name":"own","port":4318,"targetPort":"otlpgrpc-tcp"}]', ":4317", {4317: 4317, 4318: 4317}),
        ("service.servicePort=4318", ":4317", {4317: 4317}),
    ],
)
def test_each_otlp_port_of_the_service_leads_to_a_listener(chart, kind, component, value, listen_addr, targets):
    objects = template(chart, None, f"--set-json={component}.{value}", f"--set={component}.networkPolicy.enabled=true")
    server = container(objects, kind, component)
    assert dict(flag.split("=", 1) for flag in server["args"]).get("--otlpGRPCListenAddr", "") == listen_addr
    numbers = {port["name"]: port["containerPort"] for port in server["ports"]}
    ports = find(objects, "Service", component)["spec"]["ports"]
    assert len({port["port"] for port in ports}) == len(ports)
    assert {port["port"]: numbers[port["targetPort"]] for port in ports[1:]} == targets
    (rule,) = find(objects, "NetworkPolicy", component)["spec"]["ingress"]
    assert {port["port"] for port in rule["ports"]} == set(numbers)
