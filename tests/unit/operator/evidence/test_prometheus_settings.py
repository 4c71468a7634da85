"""Tokens, tenants and authentication errors. The contract tests cover real authentication."""

import base64
import json

import httpx
import pytest
from sluice_core.errors import SpecError
from sluice_operator.controller.settings import settings_of
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import SELDON_V2
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from support.messages import assert_message, raises
from support.prometheus.asking import ask

TIME = {"status": "success", "data": {"resultType": "scalar", "result": [1.8e9, "1800000000"]}}
NOTHING = {"status": "success", "data": {"resultType": "matrix", "result": []}}
CURSOR = "1799999990000"


class Gateway:
    """A proxy that requires the right token and a tenant, like one in front of Mimir."""

    def __init__(self, token: str) -> None:
        self.token = token
        self.queries: list[str] = []

    def __call__(self, request: httpx.Request) -> httpx.Response:
        if request.headers.get("authorization") != f"Bearer {self.token}":
            return httpx.Response(401, text="Unauthorized")
        if request.headers.get("x-scope-orgid") != "shop":
            return httpx.Response(401, text="no org id")
        self.queries.append(request.read().decode())
        return httpx.Response(200, json=TIME if "time%28%29" in self.queries[-1] else NOTHING)


def source(gateway: Gateway, **given: object) -> PrometheusEvidence:
    variables = {f"SLUICE_PROMETHEUS_{name.upper()}": str(value) for name, value in given.items()}
    settings = settings_of({"SLUICE_PROMETHEUS_URL": "http://mimir.test/prometheus"} | variables)
    api = PrometheusClient(settings.access(2.0), httpx.MockTransport(gateway))
    return PrometheusEvidence(
        PrometheusCache(api, refresh_seconds=0, labels=settings.matchers), SELDON_V2
    )


def web_token(**said: object) -> str:
    body = base64.urlsafe_b64encode(json.dumps(said).encode()).decode().rstrip("=")
    return f"eyJhbGciOiJub25lIn0.{body}.c2lnbmVk"


def test_a_token_renewed_in_its_file_is_used_immediately(tmp_path):
    file = tmp_path / "token"
    old, new = web_token(exp=1_700_000_000), web_token(exp=4_000_000_000)
    file.write_text(old + "\n")
    gateway = Gateway(new)
    asked = source(gateway, token_file=file, headers="X-Scope-OrgID: shop")
    refused = ask(asked, cursor=CURSOR)
    assert_message(refused.error, file, "2023-11-14 22:13:20 UTC")
    assert old not in refused.error
    assert refused.away
    assert (refused.cursor, refused.stable, refused.candidate) == (CURSOR, None, None)
    file.write_text(new)
    accepted = ask(asked, cursor=CURSOR)
    assert not accepted.away, "it answers, and knows nothing"
    assert_message(accepted.error, "seldon_model_infer_total")


def test_a_rejected_token_without_a_past_expiry_is_reported_with_its_file(tmp_path):
    file = tmp_path / "token"
    for text in ("glsa_x", web_token(exp=4_000_000_000), web_token(sub="me"), web_token(exp=1e300)):
        file.write_text(text)
        assert_message(ask(source(Gateway("other"), token_file=file)).error, file)


@pytest.mark.parametrize(
    ("content", "names"), [(None, ["No such file or directory"]), ("", []), ("a\nb", [])]
)
def test_an_unreadable_token_is_reported_with_its_file(tmp_path, content, names):
    file = tmp_path / "token"
    if content is not None:
        file.write_text(content)
    window = ask(source(Gateway("t"), token_file=file), cursor=CURSOR)
    assert_message(window.error, file, *names)
    assert window.cursor == CURSOR


def test_a_missing_token_or_tenant_header_is_reported(tmp_path):
    assert_message(ask(source(Gateway("t"))).error, "SLUICE_PROMETHEUS_TOKEN_FILE")
    (tmp_path / "token").write_text("t")
    said = ask(source(Gateway("t"), token_file=tmp_path / "token")).error
    assert_message(said, "SLUICE_PROMETHEUS_HEADERS", "X-Scope-OrgID: shop")


def test_configured_labels_are_added_to_every_query(tmp_path):
    (tmp_path / "token").write_text("t")
    gateway = Gateway("t")
    more = {"headers": "X-Scope-OrgID: shop", "labels": 'cluster=eu-1, env="live"'}
    ask(source(gateway, token_file=tmp_path / "token", **more))
    sent = httpx.QueryParams(gateway.queries[-1])["query"]
    assert 'cluster="eu-1",env="live"' in sent


@pytest.mark.parametrize(
    ("name", "value", "form"),
    [
        ("HEADERS", "X-Scope-OrgID", "NAME: VALUE"),
        ("HEADERS", "X Org: a", "NAME: VALUE"),
        ("LABELS", "cluster", "NAME=VALUE"),
        ("LABELS", 'a=~"b.*"', "NAME=VALUE"),
    ],
)
def test_a_malformed_header_or_label_is_rejected(name, value, form):
    code = {"HEADERS": "InvalidHeader", "LABELS": "InvalidLabel"}[name]
    with raises(SpecError, code, f"SLUICE_PROMETHEUS_{name}", form):
        settings_of({f"SLUICE_PROMETHEUS_{name}": value})


def test_a_token_and_a_password_together_are_rejected():
    with raises(SpecError, "ConflictingCredentials", "Prometheus"):
        settings_of({"SLUICE_PROMETHEUS_TOKEN_FILE": "/t", "SLUICE_PROMETHEUS_PASSWORD_FILE": "/p"})
