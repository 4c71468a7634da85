"""External access: what the chart creates and rejects, and what its proxy allows."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from mlflow import MlflowClient
from mlflow.exceptions import MlflowException
from support.charts.helm import ChartValues, HelmError, Object, named, pods, rendered
from support.eventually import eventually
from support.gateway.front_site import (
    MEMBER,
    Site,
    build_certificate,
    build_values,
    running_controller,
    running_proxy,
    serving_echo,
)
from support.gateway.provider_tokens import MANY_GROUPS, OVERAGE

MLFLOW, PIPELINES = "https://mlflow.example.com", "https://pipelines.example.com"
LEDGER, MODELS = "https://ledger.example.com", "https://models.example.com"
SESSION_COOKIES = ("OauthHMAC", "OauthExpires", "IdToken")
"""A browser drops these cookies when the tokens expire."""
TEAM = build_values(
    files=(
        "gateway-api.yaml",
        "team.yaml",
        "../teams/services.yaml",
        "../teams/shared-operator.yaml",
    )
)
REFUSED = {
    'front.tls.issuer=""': "front.tls: the hosts would be exposed without TLS",
    'front.tls.existingSecret="mine"': "set only one of issuer and existingSecret",
    'front.httpRoute.gateway="public"': "would also attach to listeners without TLS",
    'front.login.jwksUri=""': "mlflow.example.com would be exposed without a login; set jwksUri",
    'front.login.tokenEndpoint="http://login.example.com"': "/front/login/tokenEndpoint",
    "front.login.groups=[],front.login.users=[]": "would be open to every account",
    'front.hosts.ledger="mlflow.example.com"': "is already the host of ledger",
    'front.ledgerPaths=["/metrics"]': "/front/ledgerPaths/0",
    'front.hosts={"mlflow":"","pipelines":"","ledger":"","predictions":""}': "front.hosts is empty",
    "kfp.enabled=false": "front.hosts.pipelines: this release does not install kfp",
    "operator.gateway.requireAccess=false": "without spec.access would be open to any client",
    "operator.gateway.enabled=false": "the operator does not configure the gateway in sluice",
    "seldon.gateway.enforce=false": "no gateway would authenticate requests",
}


def select_front(objects: tuple[Object, ...]) -> list[Object]:
    return [one for one in objects if one["metadata"]["name"].startswith("sluice-front")]


def read_config(objects: tuple[Object, ...]) -> Object:
    ((_, pod),) = pods(select_front(objects))
    config: Object = json.loads(pod["containers"][0]["args"][-1])["static_resources"]
    return config


def test_nothing_is_exposed_by_default() -> None:
    assert select_front(rendered(ChartValues(chart="sluice"))) == []


@pytest.mark.parametrize("value", REFUSED)
def test_values_that_would_leave_something_unprotected_are_rejected_with_the_cause(
    value: str,
) -> None:
    with pytest.raises(HelmError) as error:
        rendered(build_values(value))
    assert REFUSED[value] in str(error.value)


def test_the_ingress_has_the_certificate_of_all_its_hosts() -> None:
    objects = rendered(build_values())
    ingress, wanted = (
        named(objects, k, "sluice-front")["spec"] for k in ("Ingress", "Certificate")
    )
    assert ingress["tls"] == [{"hosts": wanted["dnsNames"], "secretName": wanted["secretName"]}]
    assert [rule["host"] for rule in ingress["rules"]] == wanted["dnsNames"]


def test_each_host_leads_to_a_service_whose_pods_admit_the_proxy() -> None:
    objects = rendered(build_values())
    for one in read_config(objects)["clusters"][:-2]:
        (end,) = one["load_assignment"]["endpoints"][0]["lb_endpoints"]
        target = end["endpoint"]["address"]["socket_address"]
        service = named(objects, "Service", target["address"])["spec"]
        ports = [port["port"] for port in service["ports"] if port.get("name") != "publisher"]
        assert ports == [target["port_value"]]
        if one["name"] != "predictions":
            policy = named(objects, "NetworkPolicy", f"sluice-front-{one['name']}")["spec"]
            pod = named(objects, "Deployment", target["address"])["spec"]["template"]["spec"]
            (port,) = pod["containers"][0]["ports"]
            assert policy["podSelector"]["matchLabels"].items() <= service["selector"].items()
            assert policy["ingress"][0]["ports"][0]["port"] == port["containerPort"]


def test_mlflow_is_called_with_an_allowed_host_name() -> None:
    objects = rendered(build_values())
    pod = named(objects, "Deployment", "sluice-mlflow")["spec"]["template"]["spec"]
    assert "--allowed-hosts=sluice-mlflow:5000," in " ".join(pod["containers"][0]["args"])
    assert '"host_rewrite_literal": "sluice-mlflow:5000"' in json.dumps(read_config(objects))


def test_a_team_has_its_own_route_on_the_shared_gateway() -> None:
    objects = select_front(rendered(TEAM, "shop"))
    route = named(objects, "HTTPRoute", "sluice-front")["spec"]
    assert route["hostnames"] == [f"{n}.shop.example.com" for n in ("ledger", "mlflow", "models")]
    assert route["parentRefs"][0]["sectionName"] == "https"
    assert not {"Ingress", "Certificate"} & {one["kind"] for one in objects}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """Each service echoes its request. tools/bench/front/controller.py uses real services."""
    folder, names = (
        tmp_path_factory.mktemp("front"),
        ("mlflow", "pipelines", "ledger", "predictions"),
    )
    with (
        serving_echo() as port,
        running_proxy(
            folder, dict.fromkeys(names, port), 'front.login.audiences=["ci"]'
        ) as running,
        running_controller(running),
    ):
        yield running


@pytest.fixture
def browser(site: Site) -> Iterator[httpx.Client]:
    site.provider.claims, site.provider.sends_id_token = dict(MEMBER), True
    with site.open_client(accept="text/html,*/*") as client:
        yield client


@pytest.fixture
def program(site: Site) -> Iterator[httpx.Client]:
    with site.open_client() as client:
        yield client


def bearer(token: str) -> dict[str, str]:
    return {"authorization": f"Bearer {token}"}


def test_a_browser_logs_in_and_gets_the_requested_page(browser: httpx.Client) -> None:
    answer = browser.get(f"{PIPELINES}/runs?page=2")
    assert [one.url.path for one in answer.history] == ["/runs", "/authorize", "/oauth2/callback"]
    assert answer.json()["url"] == "/runs?page=2"
    assert not {"cookie", "authorization", "x-sluice-id-token"} & answer.json()["headers"].keys()
    assert all(cookie.secure for cookie in browser.cookies.jar)


def test_an_expired_session_is_renewed_without_a_redirect(
    site: Site, browser: httpx.Client
) -> None:
    browser.get(PIPELINES)
    before = site.provider.refreshes
    for name in SESSION_COOKIES:
        browser.cookies.delete(name)
    answers = [browser.get(PIPELINES, headers={"accept": "*/*"}) for _ in range(2)]
    assert [(one.status_code, one.history) for one in answers] == [(200, [])] * 2
    assert site.provider.refreshes == before + 1


def test_a_renewal_without_an_id_token_names_the_setting(site: Site, browser: httpx.Client) -> None:
    browser.get(PIPELINES)
    for name in SESSION_COOKIES:
        browser.cookies.delete(name)
    site.provider.sends_id_token = False
    answer = browser.get(PIPELINES)
    assert answer.status_code == 401
    assert "front.login.refresh" in answer.text


def test_a_member_of_many_groups_gets_cookies_that_a_browser_keeps(
    site: Site, browser: httpx.Client
) -> None:
    site.provider.claims["groups"] = [*MANY_GROUPS, "data-science"]
    assert browser.get(PIPELINES).status_code == 200
    assert max(len(cookie.value or "") for cookie in browser.cookies.jar) < 4096


def test_an_account_of_another_group_is_rejected_with_the_reason(
    site: Site, browser: httpx.Client
) -> None:
    site.provider.claims["groups"] = ["sales"]
    answer = browser.get(MLFLOW)
    assert answer.status_code == 403
    assert "not in front.login.groups or front.login.users" in answer.text


@pytest.mark.parametrize("claims", [OVERAGE, {"groups": None, "hasgroups": True}])
def test_an_account_with_too_many_groups_is_rejected_with_the_remedy(
    site: Site, browser: httpx.Client, claims: dict[str, Any]
) -> None:
    site.provider.claims |= claims
    response = browser.get(MLFLOW)
    assert response.status_code == 403
    assert "groupsClaim: roles" in response.text


def test_a_browser_logs_in_soon_after_a_key_rotation(site: Site, browser: httpx.Client) -> None:
    assert browser.get(MLFLOW).status_code == 200
    site.provider.rotate()
    eventually(lambda: browser.get(PIPELINES).status_code == 200, within=60)


def test_signing_out_ends_the_session(browser: httpx.Client) -> None:
    browser.get(PIPELINES)
    answer = browser.get(f"{PIPELINES}/oauth2/signout", follow_redirects=False)
    assert answer.headers["location"] == f"{PIPELINES}/"
    assert browser.get(PIPELINES, headers={"accept": "*/*"}).status_code == 401


@pytest.mark.parametrize(("origin", "status"), [(PIPELINES, 200), (MLFLOW, 403)])
def test_a_session_can_be_used_only_from_its_own_origin(
    browser: httpx.Client, origin: str, status: int
) -> None:
    browser.get(PIPELINES)
    assert browser.post(PIPELINES, headers={"origin": origin}).status_code == status


@pytest.mark.parametrize("url", [MLFLOW, f"{MLFLOW}/health", PIPELINES])
def test_a_client_without_a_token_is_prompted_to_send_one(program: httpx.Client, url: str) -> None:
    answer = program.get(url)
    assert (answer.status_code, answer.history) == (401, [])
    assert "Authorization: Bearer" in answer.text


@pytest.mark.parametrize(
    ("claims", "status"),
    [
        ({}, 200),
        ({"aud": "ci"}, 200),
        ({"groups": "data-science"}, 200),
        ({"groups": None, "email": "auditor@example.com"}, 200),
        ({"groups": None, "email": "auditor@example.com", "email_verified": False}, 403),
        ({"groups": ["data-science-guests"]}, 403),
        ({"groups": None}, 403),
        ({"aud": "another"}, 403),
        ({"iss": "https://other.example.com"}, 401),
        ({"exp": 1}, 401),
        ({"exp": None}, 401),
        ({"alg": "none"}, 401),
    ],
    ids=str,
)
def test_a_token_is_accepted_only_if_it_is_valid_and_for_a_listed_account(
    site: Site, program: httpx.Client, claims: dict[str, Any], status: int
) -> None:
    assert program.get(PIPELINES, headers=bearer(site.sign(**claims))).status_code == status


def test_the_mlflow_client_works_only_with_a_token(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MLFLOW_TRACKING_SERVER_CERT_PATH", str(site.folder / "tls.crt"))
    client = MlflowClient(MLFLOW, MLFLOW)
    with pytest.raises(MlflowException, match="Not logged in"):
        client.search_registered_models()
    monkeypatch.setenv("MLFLOW_TRACKING_TOKEN", site.sign())
    assert client.search_registered_models() == []


@pytest.mark.parametrize(
    "url",
    [
        f"{LEDGER}/v1/labels?answered_only=true",
        f"{MODELS}/v2/models/churn/infer",
        f"{MODELS}/v2/models/churn/invocations",
        f"{MODELS}/v2/models/churn/openapi.json",
        f"{MODELS}/v2/models/churn/server/predict",
        f"{MODELS}/v1/models/churn:predict",
        f"{MODELS}/v2/models/churn",
    ],
)
def test_ledger_and_gateway_get_the_callers_own_token(program: httpx.Client, url: str) -> None:
    answer = program.post(url, headers=bearer("their-own"))
    assert answer.json()["headers"]["authorization"] == "Bearer their-own"


@pytest.mark.parametrize(
    "url",
    [
        f"{LEDGER}/metrics",
        f"{LEDGER}/v1/erasures",
        f"{MODELS}/v2/repository/models/churn/unload",
        "https://other.example.com/",
    ],
)
def test_only_what_callers_need_is_exposed(program: httpx.Client, url: str) -> None:
    assert program.post(url, headers=bearer("their-own")).status_code == 404


def test_a_load_balancer_finds_a_healthy_path_that_is_not_logged(
    site: Site, program: httpx.Client
) -> None:
    ((_, pod),) = pods(select_front(rendered(build_values())))
    probe = pod["containers"][0]["readinessProbe"]["httpGet"]["path"]
    for host, path, status in (
        ("10.0.3.7:8080", probe, 200),
        ("mlflow.example.com", probe, 200),
        ("models.example.com", probe, 200),
        ("10.0.3.7:8080", "/", 200),
        ("[fd00::7]:8080", "/", 200),
        ("10.0.3.7:8080", "/unknown", 404),
    ):
        response = program.get(f"http://127.0.0.1:{site.proxy_port}{path}", headers={"host": host})
        assert response.status_code == status, (host, path)
    program.get(f"{MODELS}/v2/models/quiet")
    program.get(f"{MODELS}/last")
    log = site.folder / "envoy.log"
    eventually(lambda: "/last" in log.read_text() and "/unknown" in log.read_text(), within=30)
    assert probe not in log.read_text()
    assert "/quiet" not in log.read_text()


def test_the_service_can_have_annotations_for_a_load_balancer() -> None:
    objects = rendered(build_values('front.serviceAnnotations={"cloud.google.com/neg":"{}"}'))
    metadata = named(objects, "Service", "sluice-front")["metadata"]
    assert metadata["annotations"] == {"cloud.google.com/neg": "{}"}


def test_without_tls_a_browser_is_redirected(browser: httpx.Client) -> None:
    answer = browser.get("http://mlflow.example.com/a?b", follow_redirects=False)
    assert (answer.status_code, answer.headers["location"]) == (301, f"{MLFLOW}/a?b")


@pytest.mark.parametrize("url", [MLFLOW, f"{LEDGER}/v1/labels", f"{MODELS}/v2/models/churn"])
def test_without_tls_a_token_is_rejected(site: Site, program: httpx.Client, url: str) -> None:
    answer = program.get(url.replace("https:", "http:"), headers=bearer(site.sign()))
    assert (answer.status_code, answer.json()["error"][-9:]) == (403, "use https")


def test_the_log_names_the_user_and_omits_the_query(site: Site, program: httpx.Client) -> None:
    program.post(f"{PIPELINES}/logged?code=1234", headers=bearer(site.sign()))
    log = site.folder / "envoy.log"
    eventually(lambda: "/logged" in log.read_text(), within=5)
    (line,) = (json.loads(one) for one in log.read_text().splitlines() if "/logged" in one)
    assert (line["user"], line["method"], line["path"]) == (MEMBER["email"], "POST", "/logged")


def test_a_provider_with_an_untrusted_certificate_authenticates_no_account(tmp_path: Path) -> None:
    other = json.dumps(build_certificate("*.example.com").certificate.decode())
    services = dict.fromkeys(("mlflow", "pipelines", "ledger", "predictions"), 1)
    headers = {"host": "mlflow.example.com", "x-forwarded-proto": "https"}
    with (
        running_proxy(tmp_path, services, f"front.login.caBundle={other}") as site,
        site.open_client(**headers) as client,
    ):
        answer = client.get(f"http://127.0.0.1:{site.proxy_port}", headers=bearer(site.sign()))
    assert (answer.status_code, answer.text) == (401, "Jwks remote fetch is failed")


def test_ledger_and_predictions_need_no_provider(tmp_path: Path) -> None:
    alone = 'front.hosts.mlflow="",front.hosts.pipelines="",front.login.issuer=""'
    headers = {"host": "ledger.example.com", "x-forwarded-proto": "https"}
    with (
        serving_echo() as port,
        running_proxy(tmp_path, {"ledger": port, "predictions": port}, alone) as site,
        site.open_client(**headers) as client,
    ):
        assert client.post(f"http://127.0.0.1:{site.proxy_port}/v1/events").status_code == 200
