"""What a rehearsal reads from a real Prometheus: the last day of the serving revision."""

import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from sluice.services.rehearse.prometheus_baseline import measure_baseline
from sluice_core.api.load import parse
from sluice_core.errors import SpecError
from support.messages import raises
from support.prometheus.server import PrometheusServer, prometheus

pytestmark = pytest.mark.load

STABLE, OLD, OTHER = "churn-0000000a", "churn-0000000b", "fraud-0000000c"
MINUTES = 26 * 60


def deployment(name: str):
    return parse(
        {
            "apiVersion": "sluice.dev/v1alpha1",
            "kind": "ModelDeployment",
            "metadata": {"name": name},
            "spec": {
                "model": {"uri": "s3://models/churn/2"},
                "strategy": {"type": "Immediate"},
            },
        }
    )


def history() -> str:
    """One scrape a minute: stable has 600 requests and 3 failures, the others fewer or more."""
    begin = int(time.time()) - MINUTES * 60
    lines = ["# TYPE seldon_model_infer_total unknown"]
    counters = ((STABLE, "200", 597), (STABLE, "500", 3), (OLD, "200", 6), (OTHER, "200", 6_000))
    for name, code, each in counters:
        labels = f'{{model_internal="{name}_1",code="{code}",server="mlserver"}}'
        lines += [
            f"seldon_model_infer_total{labels} {each * minute} {begin + minute * 60}.25"
            for minute in range(MINUTES + 1)
        ]
    return "\n".join([*lines, "# EOF", ""])


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PrometheusServer]:
    folder: Path = tmp_path_factory.mktemp("day")
    with prometheus(folder, history=history()) as running:
        yield running


def test_rate_and_errors_are_those_of_the_revision_with_the_most_requests(server):
    found = measure_baseline(server.url, deployment("churn"))
    assert (found.revision, found.span) == (STABLE, timedelta(days=1))
    assert found.per_second == pytest.approx(10, rel=0.01)
    assert found.error_rate == pytest.approx(0.005)
    assert found.slow is None


def test_a_revision_can_be_named(server):
    found = measure_baseline(server.url, deployment("churn"), OLD)
    assert (found.revision, found.error_rate) == (OLD, 0)
    assert found.per_second == pytest.approx(0.1, rel=0.01)


def test_without_requests_an_explicit_rate_is_required(server):
    with raises(SpecError, "NoBaselineTraffic", "--rate"):
        measure_baseline(server.url, deployment("loans"))


def test_installation_labels_distinguish_clusters(server, monkeypatch):
    monkeypatch.setenv("SLUICE_PROMETHEUS_LABELS", "server=mlserver")
    assert measure_baseline(server.url, deployment("churn")).revision == STABLE
    monkeypatch.setenv("SLUICE_PROMETHEUS_LABELS", "server=other")
    with raises(SpecError, "NoBaselineTraffic"):
        measure_baseline(server.url, deployment("churn"))
