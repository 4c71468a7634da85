"""A real Prometheus as companies run it: a private CA, a password, and series of two clusters."""

import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
from sluice.services.rehearse.prometheus_baseline import measure_baseline
from sluice.services.server.process import build_prometheus_sources
from sluice_base.network import accept_legacy_certificates
from sluice_core.api.load import parse
from sluice_core.api.v1alpha1 import Metric
from sluice_core.errors import SpecError
from sluice_core.types import Counters
from sluice_operator.controller.settings import settings_of
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import SELDON_V2
from sluice_operator.evidence.prometheus.response import PrometheusError
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from support.eventually import eventually
from support.kube.control_plane_identity import Authority
from support.messages import assert_message, raises
from support.prometheus.asking import CANDIDATE, STABLE, ask, counts
from support.prometheus.exporter import Exporter, exporter
from support.prometheus.gate import gate_before
from support.prometheus.server import PrometheusServer, prometheus

CHURN = parse(
    {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "ModelDeployment",
        "metadata": {"name": "churn"},
        "spec": {"model": {"uri": "s3://models/churn"}, "strategy": {"type": "Immediate"}},
    }
)
PASSWORD = "Low:Tide/42"
HASH = "$2b$04$4GXXjzkYinWc525fiW1qlOGAfFXtEXX.On2mTMbz2K6SJi/rIJMD6"
"""The hash of that password."""


@pytest.fixture(scope="module")
def here() -> Iterator[Exporter]:
    with exporter() as one:
        yield one


@pytest.fixture(scope="module")
def elsewhere() -> Iterator[Exporter]:
    """The same revisions in another cluster."""
    with exporter() as one:
        yield one


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("login")
    (made / "password").write_text(f"{PASSWORD}\n")
    return made


@pytest.fixture(scope="module")
def server(folder: Path, here: Exporter, elsewhere: Exporter) -> Iterator[PrometheusServer]:
    authority = Authority.fresh()
    (folder / "ca.pem").write_bytes(authority.certificate)
    certificate, key = authority.server("127.0.0.1").write(folder, "server")
    web = {
        "tls_server_config": {"cert_file": str(certificate), "key_file": str(key)},
        "basic_auth_users": {"sluice": HASH},
    }
    known = accept_legacy_certificates(ssl.create_default_context(cafile=str(folder / "ca.pem")))
    for one in (here, elsewhere):
        for revision in (STABLE, CANDIDATE):
            one.serve(revision, good=1)
    with prometheus(
        folder / "server",
        [here.target, elsewhere.target],
        labels={here.target: {"cluster": "eu"}, elsewhere.target: {"cluster": "us"}},
        web=web,
        as_client={"auth": ("sluice", PASSWORD), "verify": known},
    ) as running:
        yield running


def source(server: PrometheusServer, folder: Path, **edit: str) -> PrometheusEvidence:
    """Build the source from settings, as the operator does."""
    given = {
        "SLUICE_PROMETHEUS_URL": server.url,
        "SLUICE_PROMETHEUS_USERNAME": "sluice",
        "SLUICE_PROMETHEUS_PASSWORD_FILE": str(folder / "password"),
        "SLUICE_PROMETHEUS_CA_FILE": str(folder / "ca.pem"),
        "SLUICE_PROMETHEUS_LABELS": "cluster=eu",
    }
    settings = settings_of({name: value for name, value in (given | edit).items() if value})
    api = PrometheusClient(settings.access(5.0))
    shared = PrometheusCache(api, refresh_seconds=0.1, labels=settings.matchers, warm_seconds=0)
    return PrometheusEvidence(shared, SELDON_V2)


def test_only_our_clusters_requests_count_and_none_is_lost_while_the_password_is_wrong(
    server, folder, here, elsewhere
):
    asked = source(server, folder)
    cursor = eventually(lambda: ask(asked).cursor, within=20)
    (folder / "password").write_text("changed yesterday")
    here.serve(STABLE, good=30)
    here.serve(CANDIDATE, good=5, bad=4)
    elsewhere.serve(CANDIDATE, good=700, bad=300)
    eventually(lambda: ask(asked, cursor=cursor).error, within=20)
    refused = ask(asked, cursor=cursor)
    assert_message(refused.error, 401)
    assert refused.away
    assert (refused.cursor, refused.stable, refused.candidate) == (cursor, None, None)
    (folder / "password").write_text(f"{PASSWORD}\n")

    def both():
        window = ask(asked, cursor=cursor)
        return None if window.error or counts(window)[1] == (0, 0) else counts(window)

    assert eventually(both, within=20) == ((30, 0), (9, 4))


def test_an_expired_token_for_a_multi_tenant_store_loses_no_request(server, folder, here):
    file = folder / "token"
    file.write_text("of today")
    with gate_before(server, token="of today", tenant="shop") as gate:
        variables = {"URL": gate.url, "TOKEN_FILE": str(file), "HEADERS": "X-Scope-OrgID: shop"}
        variables |= dict.fromkeys(("USERNAME", "PASSWORD_FILE", "CA_FILE"), "")
        given = {f"SLUICE_PROMETHEUS_{name}": value for name, value in variables.items()}
        asked = source(server, folder, **given)
        cursor = eventually(lambda: ask(asked).cursor, within=20)
        gate.token = "of tomorrow"
        here.serve(STABLE, good=20)
        here.serve(CANDIDATE, good=6, bad=1)
        refused = eventually(lambda: (w := ask(asked, cursor=cursor)).error and w, within=20)
        assert_message(refused.error, file)
        assert (refused.cursor, refused.candidate) == (cursor, None)
        file.write_text("of tomorrow")

        def both():
            window = ask(asked, cursor=cursor)
            return None if window.error or counts(window)[1] == (0, 0) else counts(window)

        assert eventually(both, within=20) == ((20, 0), (7, 1))


def test_credentials_in_the_url_still_work_and_appear_in_no_message(server, folder):
    at = server.url.removeprefix("https://")
    word = PASSWORD.replace("/", "%2F").replace(":", "%3A")
    only = {"SLUICE_PROMETHEUS_USERNAME": "", "SLUICE_PROMETHEUS_PASSWORD_FILE": ""}
    fine = source(server, folder, SLUICE_PROMETHEUS_URL=f"https://sluice:{word}@{at}", **only)
    eventually(lambda: not ask(fine).error, within=20)
    wrong = source(server, folder, SLUICE_PROMETHEUS_URL=f"https://sluice:HighTide@{at}", **only)
    said = ask(wrong).error
    assert "401" in said
    assert "HighTide" not in said


def test_a_certificate_from_an_unknown_authority_is_reported_with_the_remedy(server, folder):
    said = ask(source(server, folder, SLUICE_PROMETHEUS_CA_FILE="")).error
    assert_message(
        said, "CERTIFICATE_VERIFY_FAILED", "SLUICE_PROMETHEUS_CA_FILE", mask=[r"ConnectError\(.*\)"]
    )


def test_a_rehearsal_logs_in_with_the_variables_of_the_operator(server, folder, monkeypatch):
    monkeypatch.setenv("SLUICE_PROMETHEUS_USERNAME", "sluice")
    monkeypatch.setenv("SLUICE_PROMETHEUS_PASSWORD_FILE", str(folder / "password"))
    monkeypatch.setenv("SLUICE_PROMETHEUS_CA_FILE", str(folder / "ca.pem"))
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "of no concern")
    with raises(SpecError, "PrometheusQueryFailed", "seldon_model", mask=[r"\b\d+\b"]):
        measure_baseline(server.url, CHURN)
    monkeypatch.setenv("SLUICE_PROMETHEUS_PASSWORD_FILE", str(folder / "none"))
    with raises(PrometheusError, "UnreadableCredentials", folder / "none", "No such file"):
        measure_baseline(server.url, CHURN)


def test_local_mode_queries_the_prometheus_set_in_its_environment(server, folder, here):
    for revision in (STABLE, CANDIDATE):
        here.order(revision, good=3)
    environment = {
        "SLUICE_PROMETHEUS_URL": server.url,
        "SLUICE_PROMETHEUS_USERNAME": "sluice",
        "SLUICE_PROMETHEUS_PASSWORD_FILE": str(folder / "password"),
        "SLUICE_PROMETHEUS_CA_FILE": str(folder / "ca.pem"),
        "SLUICE_SERVING_PYTHON": "/usr/bin/python3",
    }
    orders = Counters(total="orders_total", bad="orders_failed_total", label="revision")
    for cluster, has_samples in (("eu", True), ("us", False)):
        ours = environment | {"SLUICE_PROMETHEUS_LABELS": f"cluster={cluster}"}
        source = build_prometheus_sources(ours)[Metric.COUNTERS]

        def report(source=source, has_samples=has_samples):
            window = ask(source, metric=Metric.COUNTERS, counters=orders)
            # A source with samples counts as unavailable until it has enough history.
            return window.away == has_samples and "orders_total" in window.error and window.error

        assert_message(eventually(report, within=20), mask=[r"\b\d+\b"])
    assert build_prometheus_sources({"SLUICE_SERVING_PYTHON": "/usr/bin/python3"}) == {}
