"""The doctor's checks against real servers: Prometheus, the ledger, MLflow and Envoy.

Only the connection is simulated, by a proxy that forwards requests like the API server's proxy.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from sluice.services.doctor.installation import Doctor
from sluice.services.doctor.result import CheckResult, CheckStatus
from support.cli.printed import find_line
from support.eventually import eventually
from support.kube.canned_api import (
    APPS,
    NAMESPACED,
    operator_deployment,
    results_of,
    site_of,
)
from support.ledger.postgres_server import PostgresServer, postgres
from support.ledger.service import service
from support.messages import assert_message
from support.models.mlflow_server import mlflow_server
from support.prometheus.exporter import Exporter, exporter
from support.prometheus.gate import gate_before
from support.prometheus.server import PrometheusServer
from support.seldon.envoy import RouteEnvoy

SETTINGS = {
    "prometheus_url": "http://sluice-prometheus:9090",
    "ledger": "http://sluice-ledger:8080",
    "mlflow_url": "http://sluice-mlflow:5000",
}


PROMETHEUS = "sluice-prometheus:9090"


@contextmanager
def site_before(service_and_port: str, url: str, **more: str) -> Iterator[Doctor]:
    """A site with an operator that has these settings, and one server behind a Service."""
    answers = {
        f"{APPS}/deployments": {"items": [operator_deployment(**SETTINGS, **more)]},
        "/apis/mlops.seldon.io/v1alpha1/namespaces/sluice/seldonruntimes": {"items": []},
    }
    behind: Mapping[str, str] = {f"{NAMESPACED}/services/{service_and_port}/proxy": url}
    with site_of(answers, behind) as site:
        yield site


@dataclass(kw_only=True)
class LabelledPrometheus(PrometheusServer):
    """A Prometheus with the labels that our chart gives each target."""

    def _config(self) -> dict[str, object]:
        labels = {"namespace": "sluice", "pod": "sluice-0", "cluster": "eu"}
        static = [{"targets": list(self.targets), "labels": labels}]
        pace = {"scrape_interval": self.interval, "scrape_timeout": self.interval}
        job = {"job_name": "seldon-agents", "static_configs": static}
        return {"global": pace, "scrape_configs": [job]}


@pytest.fixture(scope="module")
def agent() -> Iterator[Exporter]:
    with exporter() as one:
        yield one


@pytest.fixture(scope="module")
def server(agent: Exporter, tmp_path_factory) -> Iterator[PrometheusServer]:
    folder = tmp_path_factory.mktemp("prometheus")
    one = LabelledPrometheus(folder=folder, targets=[agent.target])
    try:
        one.start()
        yield one
    finally:
        one.stop()


@pytest.fixture(scope="module")
def watching(server: PrometheusServer) -> Iterator[Doctor]:
    with site_before(PROMETHEUS, server.url) as site:
        yield site


def watched(site: Doctor) -> dict[str, CheckResult]:
    return {one.object: one for one in results_of("prometheus", site)}


def watched_with(name: str, site: Doctor) -> dict[str, CheckResult]:
    """Repeat the checks until they have this result, because a scrape or a request may be late."""
    return eventually(lambda: found if name in (found := watched(site)) else None)


def test_a_real_prometheus_reports_its_targets_and_series(
    watching: Doctor, agent: Exporter
) -> None:
    before = watched_with("targets seldon-agents", watching)
    assert_message(before["targets seldon-agents"].message, 1)
    assert before["series"].status is CheckStatus.NOT_INSTALLED
    agent.serve("churn-1", good=3)

    def counted() -> bool:
        found = watched_with("series", watching)["series"]
        return (found.status, found.message) == (CheckStatus.OK, "seldon_model_infer_total")

    eventually(counted, within=20)


def test_a_real_prometheus_reports_why_a_target_is_down(watching: Doctor, agent: Exporter) -> None:
    def refused() -> CheckResult | None:
        found = watched(watching).get("target seldon-agents sluice-0")
        return found if found and "connection refused" in found.message else None

    agent.close()
    try:
        sick = eventually(refused, within=20)
    finally:
        agent.open()
    assert sick is not None
    assert sick.status is CheckStatus.FAILURE
    assert sick.next_command == "kubectl describe pod sluice-0 --namespace sluice"


def test_only_series_with_the_operators_labels_count(
    server: PrometheusServer, agent: Exporter
) -> None:
    agent.serve("churn-1", good=3)
    with site_before(PROMETHEUS, server.url, prometheus_labels="cluster=eu") as ours:
        eventually(
            lambda: watched_with("series", ours)["series"].status is CheckStatus.OK, within=20
        )
    with site_before(PROMETHEUS, server.url, prometheus_labels="cluster=us") as others:
        found = watched_with("series", others)["series"]
    assert found.status is CheckStatus.NOT_INSTALLED
    assert_message(found.message, 'cluster="us"')


def test_a_multi_tenant_store_is_queried_with_the_operators_tenant(
    server: PrometheusServer, agent: Exporter
) -> None:
    agent.serve("churn-1", good=3)
    headers = "X-Scope-OrgID: shop, X-Api-Key: LowTide"
    with gate_before(server, tenant="shop") as gate:
        with site_before(PROMETHEUS, gate.url, prometheus_headers=headers) as site:
            eventually(
                lambda: watched_with("series", site)["series"].status is CheckStatus.OK, within=20
            )
            assert_message(watched(site)["service sluice-prometheus"].message)
        with site_before(PROMETHEUS, gate.url) as site:
            (refused,) = results_of("prometheus", site)
    assert refused.status is CheckStatus.FAILURE
    assert_message(refused.message, "settings.prometheusHeaders")


@pytest.fixture
def database() -> Iterator[PostgresServer]:
    with postgres() as server:
        yield server


def test_a_real_ledger_fails_when_its_database_is_gone(
    database: PostgresServer, tmp_path: Path
) -> None:
    with (
        service(database.database(), tmp_path) as address,
        site_before("sluice-ledger:8080", address.url) as site,
    ):
        (well,) = results_of("ledger", site)
        database.kill()
        (ill,) = results_of("ledger", site)
    assert (well.status, ill.status) == (CheckStatus.OK, CheckStatus.FAILURE)
    find_line(ill.message, "/readyz", " 50")


def test_a_real_mlflow_passes_the_check_under_its_service_name(tmp_path: Path) -> None:
    with mlflow_server(tmp_path) as url, site_before("sluice-mlflow:5000", url) as site:
        (found,) = results_of("mlflow", site)
    assert found.status is CheckStatus.OK


def test_a_real_envoy_reports_its_route_versions(tmp_path: Path) -> None:
    with RouteEnvoy(tmp_path) as envoy, site_before("seldon-mesh:9003", envoy.url) as site:
        found = [one for one in results_of("seldon", site) if "seldon-mesh" in one.object]
    assert [one.status for one in found] == [CheckStatus.OK]
