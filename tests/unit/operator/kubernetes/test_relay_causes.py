"""The operator reads the causes that relays publish from Prometheus."""

from datetime import UTC, datetime

import httpx
import pytest
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.server_facts import read_cause
from sluice_operator.evidence.prometheus.settings import PrometheusConfig

TIMES = {"refused": "10.25", "HTTP 404": "30.5", "timeout": "20"}


@pytest.mark.parametrize(
    ("status", "since", "cause"), [(200, 5, "HTTP 404"), (200, 31, ""), (503, 5, "")]
)
def test_only_the_latest_cause_of_the_running_relay_is_shown(status, since, cause):
    def respond(request):
        series = [{"metric": {"cause": text}, "value": [40, at]} for text, at in TIMES.items()]
        kind, result = ("vector", series) if b"relay" in request.content else ("scalar", [40, "40"])
        data = {"resultType": kind, "result": result}
        return httpx.Response(status, json={"status": "success", "data": data})

    api = PrometheusClient(PrometheusConfig(url="http://prometheus"), httpx.MockTransport(respond))
    started = datetime.fromtimestamp(since, UTC)
    assert read_cause(api, {}, "sluice_relay_waiting", "fraud-1", started) == cause
