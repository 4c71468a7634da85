"""The front proxy with the tokens of common identity providers."""

import json
from pathlib import Path

import pytest
from sluice_operator.gateway.policy import COGNITO, ENTRA
from support.gateway.front_site import running_proxy, serving_echo
from support.gateway.provider_tokens import TOKENS, list_expectations
from support.house import ROOT

SERVICES = ("mlflow", "pipelines", "ledger", "predictions")


@pytest.mark.parametrize("provider", TOKENS)
def test_the_token_of_a_provider_is_accepted_only_for_a_listed_account(
    provider: str, tmp_path: Path
) -> None:
    token = TOKENS[provider]
    login = {
        "issuer": token.claims["iss"],
        "audiences": [token.audience],
        "groups": [],
        "users": [],
    }
    sets = (f"front.login.{key}={json.dumps(one)}" for key, one in (login | token.login).items())
    with (
        serving_echo() as port,
        running_proxy(tmp_path, dict.fromkeys(SERVICES, port), *sets) as site,
        site.open_client(**{"host": "mlflow.example.com", "x-forwarded-proto": "https"}) as client,
    ):
        for changes, status in list_expectations(token):
            signed = site.provider.sign("", **token.claims | changes)
            response = client.get(
                f"http://127.0.0.1:{site.proxy_port}", headers={"authorization": f"Bearer {signed}"}
            )
            assert response.status_code == status, (changes, response.text)


def test_the_proxy_recognizes_the_same_issuers_as_the_gateway() -> None:
    template = (ROOT / "helm/sluice/templates/_front_login.tpl").read_text()
    assert f"`{COGNITO}`" in template
    assert f"`{ENTRA}`" in template
