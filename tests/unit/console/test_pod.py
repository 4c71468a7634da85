import os
import signal
import subprocess
import sys
from functools import partial

import httpx
import pytest
from sluice.errors import InvalidInputError
from sluice.services.approvals.attestations import open_stored
from sluice.services.features.inventory import ModelReader, Scope
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.cluster.pod_sessions import PodSessions
from sluice.services.installation.cluster_services import connect
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.namespace_finder import (
    MAX_RECHECKS,
    RECHECK_SECONDS,
    NamespaceFinder,
)
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Backends
from sluice_components.predict.job import ModelChoice
from sluice_console.problems import describe_error
from sluice_console.settings import read_settings
from sluice_core.errors import ModelNotFoundError
from sluice_kube.errors import ClusterError, LoginError, NotFoundError, UnavailableError
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.audit import AuditQuery
from sluice_ledger.errors import LedgerError
from support.console.client import Html
from support.eventually import eventually
from support.kube.control_plane_identity import Authority
from support.serving.process import free_ports

REQUIRED = {
    "SLUICE_CONSOLE_HOST": "console.example",
    "SLUICE_CONSOLE_NAMESPACE": "shop",
    "SLUICE_CONSOLE_ISSUER": "https://login.example",
}


class Rights:
    """An API server that only reviews access."""

    def __init__(self, *namespaces):
        self.namespaces, self.reviews = set(namespaces), 0

    def allowed(self, _verb, _kind, namespace):
        self.reviews += 1
        return namespace in self.namespaces


@pytest.fixture
def account(tmp_path, monkeypatch):
    """The files and variables of a Pod whose API server is down."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "1")
    (tmp_path / "ca.crt").write_bytes(Authority.fresh().certificate)
    return tmp_path


@pytest.fixture
def access(account):
    backends = Backends(
        namespaces=frozenset({"shop"}),
        ledger="http://127.0.0.1:1",
        ledger_token_file=account / "missing",
        registry="http://mlflow.invalid",
        feature_stores={"shop": "valkey://store.invalid"},
    )
    return choose_installation(
        PodSessions(account, "shop", ["shop", "bank"], backends).use_token("a.b.c")
    ).open_access()


def test_a_refresh_checks_a_bounded_number_of_namespaces_and_notices_changes():
    now, api = [0.0], Rights("team-7")
    finder = NamespaceFinder(lambda: [f"team-{n}" for n in range(100)], lambda: now[0])
    assert finder.find(api, "viewer") == finder.find(api, "viewer") == ["team-7"]
    assert api.reviews == 100
    api.namespaces, now[0] = {"team-99"}, RECHECK_SECONDS
    for _ in range(100 // MAX_RECHECKS):
        api.reviews = 0
        found = finder.find(api, "viewer")
        assert api.reviews == MAX_RECHECKS
    assert found == ["team-99"]
    assert finder.find(Rights(), "guest") == []


def test_backends_are_reached_without_the_api_server_or_variables(access, tmp_path):
    target, variables = access.select("shop"), dict(os.environ)
    with open_registry(target, tmp_path, None) as registry, connect(target) as installation:
        assert registry.uri == "http://mlflow.invalid"
        assert installation.open_feature_store() == "valkey://store.invalid"
        assert dict(os.environ) == variables


def test_a_namespace_with_its_own_backends_does_not_get_those_of_the_console(access, tmp_path):
    target = access.select("bank")
    for opened in (open_registry(target, tmp_path, None), open_named_ledger(target, None, "audit")):
        with pytest.raises(ClusterError, match="sluice console -n bank"), opened:
            pass
    with connect(target) as installation, pytest.raises(ClusterError, match="online store"):
        installation.open_feature_store()


@pytest.mark.parametrize("uri", ["s3://bank/churn", "http://127.0.0.1:1/churn", "file://{folder}"])
def test_a_location_in_a_spec_is_not_read_with_the_consoles_credentials(access, tmp_path, uri):
    target, uri = access.select("shop"), uri.format(folder=tmp_path)
    refusal = partial(pytest.raises, ModelNotFoundError, match="not in the model registry")
    with open_registry(target, tmp_path, None) as registry:
        with refusal(), open_stored(uri, registry):  # for the dossier
            pass
        with refusal():  # for the feature views
            ModelReader(Scope(target=target), registry).read(ModelChoice(uri=uri))


def test_a_missing_ledger_token_names_the_helm_value(access):
    with (
        open_named_ledger(access.select("shop"), None, "audit") as ledger,
        pytest.raises(LedgerError, match=r"console\.ledgerToken"),
    ):
        ledger.read_audit(AuditQuery())


def test_a_namespace_that_is_not_configured_is_refused(access):
    with pytest.raises(NotFoundError, match=r"console\.namespaces"):
        access.select("other")


def test_an_outage_is_not_an_empty_list(access):
    with pytest.raises(UnavailableError):
        access.list_objects(MODEL_DEPLOYMENT)


def test_outside_a_pod_the_missing_api_server_is_reported(account, monkeypatch):
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST")
    with pytest.raises(LoginError, match="run in a Pod"):
        PodSessions(account, "shop", (), None)


def test_invalid_settings_are_named_without_their_values():
    given = {"SLUICE_CONSOLE_PORT": "many", "SLUICE_CONSOLE_LEGDER": "http://a:password@ledger"}
    with pytest.raises(InvalidInputError) as raised:
        read_settings(given)
    for name in (*REQUIRED, *given):
        assert f"{name}: " in str(raised.value)
    assert "password" not in str(raised.value)


@pytest.mark.integration
def test_the_process_stays_healthy_without_the_api_server_and_stops_gracefully(account):
    (port,) = free_ports(1)
    variables = REQUIRED | {
        "SLUICE_CONSOLE_ACCOUNT": str(account),
        "SLUICE_CONSOLE_PORT": str(port),
    }
    command = [sys.executable, "-m", "sluice_console"]
    with (
        subprocess.Popen(command, env=os.environ | variables) as process,
        httpx.Client(base_url=f"http://127.0.0.1:{port}", trust_env=False, timeout=60) as client,
    ):

        def is_healthy():
            try:
                return client.get("/healthz").is_success
            except httpx.TransportError:
                return False

        try:
            eventually(is_healthy, within=120, every=0.1)
            assert client.get("/").status_code == 403
            page = client.get(
                "/", headers={"host": "console.example", "x-sluice-id-token": "a.b.c"}
            )
        finally:
            process.send_signal(signal.SIGTERM)
    assert (page.status_code, process.returncode) == (503, 0)
    assert "no response from" in Html(page)["cause"]


def test_an_unreachable_api_server_is_named_before_the_details(access):
    with pytest.raises(UnavailableError) as raised:
        access.authenticate()
    problem = describe_error(raised.value)
    assert problem.status == 503
    assert problem.message.startswith("The Kubernetes API server is not responding. Details: ")
