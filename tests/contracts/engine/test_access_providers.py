"""The real Envoy with the tokens of common identity providers, and with requests of web pages."""

import json

import httpx
import pytest
from sluice_core.types import DesiredTraffic
from support.eventually import eventually
from support.gateway.access_world import AccessWorld, bearer
from support.gateway.identity_provider import ALGORITHMS, IdentityProvider
from support.gateway.provider_tokens import ADDRESS, TOKENS, list_expectations
from support.kube.control_plane_identity import Authority
from support.local.engine_world import local_engine
from support.local.standin_runtime import StandInRuntime, received, standin

PROVIDER = IdentityProvider()
NAME = "churn"
INFER = f"/v2/models/{NAME}/infer"
SHOP = "http://shop.example"


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    folder = tmp_path_factory.mktemp("providers")
    with local_engine(folder, StandInRuntime()) as (engine, url):
        yield AccessWorld(folder, engine, url)


@pytest.fixture(scope="module", autouse=True)
def revisions(world):
    """A stable revision and a shadow."""
    one, two = (standin(world.home.root / "models", f"{NAME}-{n}") for n in ("one", "two"))
    world.apply(NAME)
    world.settle(NAME, DesiredTraffic(stable=one, candidate=two, mirror=100))
    return one, two


def configure(world, **access):
    """Apply the settings after closing the deployment, so that a 200 proves that they are live."""
    world.apply(NAME, tokens={}, allowedClients=[])
    world.await_status(403, NAME)
    return world.apply(NAME, **access)


@pytest.mark.parametrize("provider", TOKENS)
def test_the_token_of_a_provider_is_accepted_only_for_an_allowed_client(world, provider):
    token = TOKENS[provider]
    claim, client = token.client
    oidc = PROVIDER.build_oidc(token.audience) | {"issuer": token.claims["iss"]}
    configure(world, oidc=oidc | {"clientClaim": claim}, allowedClients=[client])
    world.await_status(200, NAME, PROVIDER.sign("", **token.claims))
    for changes, status in list_expectations(token):
        reply = world.ask(NAME, PROVIDER.sign("", **token.claims | changes))
        assert reply.status == status, (changes, reply.body)


def test_an_address_has_one_rate_limit_in_any_letter_case(world):
    clients = [{"name": name, "requests": 1, "per": "24h"} for name in (ADDRESS, ADDRESS.title())]
    oidc = PROVIDER.build_oidc(NAME) | {"clientClaim": "email"}
    configure(world, oidc=oidc, limits={"clients": clients})
    world.await_status(429, NAME, PROVIDER.sign(NAME, email=ADDRESS))
    assert world.ask(NAME, PROVIDER.sign(NAME, email=ADDRESS.upper())).status == 429
    unverified = PROVIDER.sign(NAME, email="bob@example.com", email_verified=False)
    assert world.ask(NAME, unverified).status == 200


def test_the_status_warns_of_an_issuer_from_which_anyone_gets_a_token(world):
    oidc = PROVIDER.build_oidc(NAME) | {"issuer": TOKENS["github-actions"].claims["iss"]}
    (unlimited,) = world.apply(NAME, oidc=oidc)
    (limited,) = world.apply(NAME, oidc=oidc, allowedClients=["shop"])
    assert "allowedClients" in unlimited.message
    assert "allowedClients" not in limited.message


def test_every_asymmetric_algorithm_is_accepted(world):
    providers = [IdentityProvider(algorithm) for algorithm in ALGORITHMS]
    jwks = json.dumps({"keys": [one.jwk for one in providers]})
    configure(world, oidc=PROVIDER.build_oidc(NAME, jwks=jwks))
    for one in providers:
        world.await_status(200, NAME, one.sign(NAME))
    assert world.ask(NAME, providers[0].sign(NAME, alg="HS256")).status == 401


def test_a_new_key_is_accepted_soon_and_fetched_once_for_all_deployments(world):
    provider, authority = IdentityProvider(), Authority.fresh()
    with provider.serve(*authority.server("127.0.0.1").write(world.home.root, NAME)) as uri:
        keys = {"jwksUri": uri, "caBundle": authority.certificate.decode()}
        world.apply("other", oidc=provider.build_oidc("other", **keys))
        world.engine.route("other", DesiredTraffic(stable=standin(world.home.root, "other-one")))
        configure(world, oidc=provider.build_oidc(NAME, **keys))
        world.await_status(200, NAME, old := provider.sign(NAME))
        world.await_status(200, "other", provider.sign("other"))
        assert world.ask(NAME, provider.sign("other")).status == 403
        (file,) = world.home.root.glob("envoy/filters/*jwt_authn/filter.json")
        assert file.read_text().count(uri) == 1
        provider.rotate()
        eventually(lambda: world.ask(NAME, provider.sign(NAME)).status == 200, within=60)
        assert world.ask(NAME, old).status == 401
        world.engine.route("other", DesiredTraffic())


@pytest.mark.parametrize("access", [{}, {"anonymous": True}], ids=["open", "anonymous"])
def test_a_page_of_another_site_gets_no_prediction_without_a_token(world, access):
    configure(world, **access)
    world.await_status(200, NAME)
    for headers, status in (
        ({"origin": SHOP, "content-type": "text/plain"}, 403),
        ({"origin": "null"}, 403),
        ({"origin": "https://shop.example"}, 403),
        ({"origin": "https://shop.example", "sec-fetch-site": "cross-site"}, 403),
        ({"origin": "http://localhost.shop.example"}, 403),
        ({"origin": SHOP, "host": "shop.example", **bearer("any")}, 403),
        ({"origin": "http://localhost:3000"}, 200),
        ({"origin": "https://shop.example", "sec-fetch-site": "same-origin"}, 200),
        ({"host": "models.example.com"}, 200),
    ):
        assert world.send("POST", INFER, headers).status == status, headers


def test_a_page_with_a_token_is_served_and_no_model_server_sees_its_origin(world, revisions):
    token = world.create_token(NAME, "shop")
    configure(world, tokens={})
    world.await_status(200, NAME, token)
    assert world.send("POST", INFER, {"origin": SHOP}).status == 401
    assert world.send("POST", INFER, {"origin": SHOP, "x-page": "1", **bearer(token)}).status == 200
    for one in revisions:
        (headers,) = eventually(
            lambda one=one: [r["headers"] for r in received(one) if "x-page" in r["headers"]]
        )
        assert "origin" not in headers


@pytest.mark.parametrize(
    "path",
    ["logging?level=warning", "reset_counters", "stats/recentlookups/clear", "logging?/stats"],
)
def test_the_admin_port_accepts_no_writes(world, path):
    response = httpx.post(f"{world.engine.admin_url}/{path}", trust_env=False, timeout=30)
    assert response.status_code == 403
