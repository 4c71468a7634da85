"""The example of docs/operations/front.md behind Traefik, with NetworkPolicies enforced."""

import json
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass

import httpx
import pytest
from mlflow import MlflowClient
from sluice.services.doctor.diagnosis import diagnose
from sluice.services.doctor.group import Group
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.records import Label
from support.eventually import eventually
from support.gateway.front_site import EXAMPLES, build_certificate
from support.gateway.login_provider import CLIENT_SECRET
from support.local.packages import COMMON, asking
from support.stack.add_ons import enforcing_policies
from support.stack.front import Platform, running_platform
from support.stack.image_pod import kubectl
from support.stack.teams import MODEL, Team, install_services, install_teams

MLFLOW, LEDGER = "https://mlflow.shop.example.com", "https://ledger.shop.example.com"
INFER = f"https://models.shop.example.com/v2/models/{MODEL}/infer"
CLIENT = "sluice-shop"
MEMBER = {"email": "ann@example.com", "groups": ["shop"]}
pytestmark = pytest.mark.timeout(900)


@dataclass(frozen=True, slots=True, kw_only=True)
class Site:
    platform: Platform
    team: Team
    token: str

    def expose(self, example: str) -> None:
        files = (EXAMPLES / name for name in ("values.yaml", "team.yaml", example))
        values = (f"--values={file}" for file in (*files, self.platform.values))
        install_services(self.team.stack, *values)
        self.team.stack.await_rolled_out("deployment/sluice-front")
        self.await_answer()

    def await_answer(self) -> None:
        def is_answered() -> bool:
            assert self.ask(INFER, self.token) == "200"
            return True

        eventually(is_answered, within=60, every=1.0)

    def ask(self, url: str, token: str = "") -> str:
        """Return the response status, or the reason why the request failed."""
        headers = {"authorization": f"Bearer {token}"} if token else {}
        with self.platform.open_client(**headers) as client:
            try:
                return str(client.post(url, json=asking(COMMON)).status_code)
            except httpx.TransportError as error:
                return str(error)

    def run_doctor(self) -> list[str]:
        """Run the doctor as a team member."""
        where = SuggestedCommands(namespace="shop", release="sluice", kubeconfig=self.team.member)
        found = diagnose(where, [Group.FRONT])
        return [f"{one.status} {one.object}: {one.message}" for one in found]


@pytest.fixture(scope="module")
def site(kubeconfig, tmp_path_factory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("platform")
    with enforcing_policies(kubeconfig):
        (team,) = install_teams(kubeconfig, "shop")
        token = team.serve_first_model()
        secrets = (f"client-secret={CLIENT_SECRET}", f"cookie-secret={'0123456789abcdef' * 4}")
        literals = (f"--from-literal={one}" for one in secrets)
        kubectl("create", "secret", "generic", "sluice-login", "-n", "shop", *literals)
        with running_platform(kubeconfig, folder) as platform:
            platform.provider.client_id = CLIENT
            yield Site(platform=platform, team=team, token=token)


@pytest.fixture(scope="module", params=["ingress.yaml", "gateway-api.yaml"])
def example(request, site) -> str:
    if request.param == "gateway-api.yaml":
        kubectl("delete", "ingress", "--all", "-n", "shop")
        eventually(lambda: site.ask(INFER, site.token) != "200", every=1.0)
    site.expose(request.param)
    return request.param


def test_a_prediction_needs_tls_and_a_token(site, example):
    assert site.ask(INFER) == site.ask(INFER, "wrong") == "401"
    assert site.ask(INFER.replace("https:", "http:"), site.token) in {"403", "404"}


def test_a_member_logs_in_to_the_mlflow_ui_and_another_team_cannot(site, example):
    search = f"{MLFLOW}/ajax-api/2.0/mlflow/experiments/search"
    assert site.ask(search) == "401"
    site.platform.provider.claims = MEMBER
    with site.platform.open_client(accept="text/html") as browser:
        assert "<title>MLflow" in browser.get(MLFLOW).text
        found = browser.post(search, json={"max_results": 1}, headers={"origin": MLFLOW})
    assert found.raise_for_status().json()["experiments"]
    site.platform.provider.claims = MEMBER | {"groups": ["bank"]}
    with site.platform.open_client(accept="text/html") as browser:
        assert browser.get(MLFLOW).status_code == 403


def test_the_mlflow_client_works_with_a_provider_token(site, example, monkeypatch):
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    monkeypatch.setenv("MLFLOW_TRACKING_TOKEN", site.platform.provider.sign(CLIENT, **MEMBER))
    monkeypatch.setenv("MLFLOW_TRACKING_SERVER_CERT_PATH", str(site.platform.trust))
    client = MlflowClient(MLFLOW, MLFLOW)
    client.set_registered_model_tag(MODEL, "through", example)
    assert client.get_registered_model(MODEL).tags["through"] == example


def test_the_ledger_accepts_labels_with_its_token_and_exposes_nothing_else(
    site, example, monkeypatch
):
    monkeypatch.setenv("SSL_CERT_FILE", str(site.platform.trust))
    token = b64decode(site.team.stack.secret("sluice-ledger")["label-token"]).decode()
    with closing(HttpLedger(LEDGER, lambda: token)) as ledger:
        assert ledger.append_labels([Label(request_id=example, row=0, label="1", at=1.0)]) == 1
    assert (site.ask(f"{LEDGER}/v1/labels"), site.ask(f"{LEDGER}/metrics")) == ("401", "404")


def test_an_expired_certificate_is_reported_and_does_not_affect_internal_traffic(site, example):
    # each keeps its own names, because Traefik serves either of two certificates for a name
    hosts = [httpx.URL(url).host for url in (MLFLOW, LEDGER, INFER)]
    namespace, name, (first, *others) = {
        "ingress.yaml": ("shop", "sluice-front-tls", hosts),
        "gateway-api.yaml": ("traefik", "public", ["*.shop.example.com"]),
    }[example]
    told = site.run_doctor()
    assert (sum(one.startswith("ok host") for one in told), "failure" in str(told)) == (3, False)
    before, issuer = site.team.deployment.status()["traffic"], ("clusterissuer", "letsencrypt")

    def sign_with(secret: str, state: str) -> None:
        patch = json.dumps({"spec": {"ca": {"secretName": secret}}})
        kubectl("patch", *issuer, "--type=merge", "--patch", patch)
        kubectl("wait", *issuer, f"--for=condition=Ready={state}")

    sign_with("lost", "False")
    old = build_certificate(first, days_left=-1, also=others)
    pair = {"stringData": {"tls.crt": old.certificate.decode(), "tls.key": old.key.decode()}}
    kubectl("patch", "secret", name, "-n", namespace, "--type=merge", "--patch", json.dumps(pair))
    eventually(lambda: "VERIFY" in site.ask(INFER, site.token), every=1.0)
    assert sum("its certificate expired on" in one for one in site.run_doctor()) == 3
    assert site.team.ask(site.token).is_success
    assert site.team.deployment.status()["traffic"] == before
    sign_with("authority", "True")
    site.await_answer()
