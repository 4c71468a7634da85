"""The chart values for notifications, the stage key and OpenTelemetry."""

from typing import Any

import pytest
from sluice_operator.controller.settings import settings_of
from support.charts.helm import alone, named, rendered

TELEMETRY = (
    'telemetry.endpoint="http://collector.example:4317"',
    'telemetry.protocol="grpc"',
    'telemetry.existingSecret="otlp"',
    'telemetry.variables={"OTEL_TRACES_SAMPLER":"always_off"}',
)
EXPECTED = {
    "OTEL_EXPORTER_OTLP_ENDPOINT": "http://collector.example:4317",
    "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc",
    "OTEL_EXPORTER_OTLP_HEADERS": {"secretKeyRef": {"name": "otlp", "key": "headers"}},
    "OTEL_TRACES_SAMPLER": "always_off",
}
OPERATOR = alone(
    "operator",
    *TELEMETRY,
    'notifications.existingSecret="hooks"',
    'stageKey.existingSecret="stage"',
    'settings.ledger="http://ledger.example:8080"',
    "networkPolicy.enabled=true",
)


def read_variables(container: Any, prefix: str) -> dict[str, Any]:
    found = (one for one in container["env"] if one["name"].startswith(prefix))
    return {one["name"]: one.get("value", one.get("valueFrom")) for one in found}


def find_pod(name: str) -> Any:
    return named(rendered(OPERATOR), "Deployment", name)["spec"]["template"]["spec"]


def test_the_operator_and_the_monitor_can_reach_the_collector() -> None:
    for name in ("sluice-operator", "sluice-monitor"):
        assert read_variables(find_pod(name)["containers"][0], "OTEL_") == EXPECTED
        (egress,) = named(rendered(OPERATOR), "NetworkPolicy", name)["spec"]["egress"]
        assert {"protocol": "TCP", "port": 4317} in egress["ports"]


def test_model_servers_export_only_if_an_endpoint_is_set() -> None:
    for values, expected in ((TELEMETRY, EXPECTED), ((), {})):
        server = named(rendered(alone("seldon", *values)), "Server", "sluice")
        (mlserver,) = (
            one for one in server["spec"]["podSpec"]["containers"] if one["name"] == "mlserver"
        )
        assert read_variables(mlserver, "OTEL_") == expected


@pytest.mark.parametrize(("setting", "name"), [("receivers", "hooks"), ("stage_key", "stage")])
def test_only_the_operator_mounts_its_secrets(setting: str, name: str) -> None:
    pod = find_pod("sluice-operator")
    (container,) = pod["containers"]
    file = getattr(
        settings_of(read_variables(container, f"SLUICE_{setting.upper()}")), f"{setting}_file"
    )
    assert file is not None
    (mount,) = (one for one in container["volumeMounts"] if one["mountPath"] == str(file.parent))
    secret = {"secretName": name, "optional": True}
    assert {"name": mount["name"], "secret": secret} in pod["volumes"]
    assert str(secret) not in str(find_pod("sluice-monitor"))
    assert mount["name"] not in str(find_pod("sluice-monitor"))
