"""`spec.access` on the real Envoy, in front of stand-in model servers."""

import json
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from sluice_core.types import DesiredTraffic
from sluice_operator.local_mode.gateway_sync import GatewaySync
from support.eventually import eventually
from support.gateway.access_world import AccessWorld, list_bad_credentials, list_requests
from support.gateway.identity_provider import IdentityProvider
from support.kube.control_plane_identity import Authority
from support.local.engine_world import local_engine
from support.local.standin_runtime import StandInRuntime, received, standin
from support.messages import assert_message
from support.rollout.specs import spec

PROVIDER = IdentityProvider()


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    folder = tmp_path_factory.mktemp("access")
    with local_engine(folder, StandInRuntime()) as (engine, url):
        yield AccessWorld(folder, engine, url)


@pytest.fixture(scope="module")
def foreign(world):
    """The token of another deployment that serves alongside the one under test."""
    token = world.create_token("other", "shop")
    serve(world, "other", tokens={}, oidc=PROVIDER.build_oidc("other"))
    world.await_status(200, "other", token)
    return token


@pytest.fixture
def name(world):
    name = f"m{uuid.uuid4().hex[:8]}"
    yield name
    world.engine.route(name, DesiredTraffic())


def serve(world, name, **access):
    revision = standin(world.home.root / "models", f"{name}-one")
    world.apply(name, **access)
    world.settle(name, DesiredTraffic(stable=revision))
    return revision


def a_day(requests):
    return {"requests": requests, "per": "24h"}


@pytest.mark.parametrize("kinds", [("tokens",), ("oidc",), ("tokens", "oidc")])
def test_no_request_without_a_valid_token_reaches_the_model(world, name, foreign, kinds):
    valid = {"tokens": world.create_token(name, "shop"), "oidc": PROVIDER.sign(name)}
    revision = serve(world, name, tokens={})
    revoked = world.create_revoked_token(name)
    access = {"tokens": {}, "oidc": PROVIDER.build_oidc(name)}
    world.apply(name, **{kind: access[kind] for kind in kinds})
    for kind, token in valid.items():
        world.await_status(200 if kind in kinds else 401, name, token)
    before = received(revision)
    bad = list_bad_credentials(
        name, PROVIDER, valid=valid["tokens"], revoked=revoked, foreign=foreign
    )
    for what, credentials in bad.items():
        for method, path, extra in list_requests(name, revision.name):
            status = world.send(method, path, credentials | extra).status
            assert status in {400, 401, 403, 404}, (what, path, extra)
    assert world.ask("other", foreign, revision.name).headers["x-sluice-route"] == "other-one"
    assert received(revision) == before


def test_a_rejection_is_json_and_gives_the_reason(world, name, foreign):
    shop, intern = (world.create_token(name, client) for client in ("shop", "intern"))
    oidc = PROVIDER.build_oidc(name) | {"clientClaim": "azp"}
    serve(world, name, tokens={}, oidc=oidc, allowedClients=["shop"])
    world.await_status(200, name, shop)
    world.await_status(200, name, PROVIDER.sign(name, azp="shop"))
    for token, status, names in (
        ("", 401, []),
        (foreign, 401, []),
        (PROVIDER.sign(name, exp=1), 401, ["expired"]),
        (PROVIDER.sign(name, azp=["shop"]), 401, ["claim"]),
        (PROVIDER.sign(name, azp="shop\0ping"), 401, ["claim"]),
        (PROVIDER.sign("other"), 403, ["Audiences"]),
        (PROVIDER.sign(name, sub="shop", azp="intern"), 403, ["access denied"]),
        (intern, 403, ["access denied"]),
    ):
        reply = world.ask(name, token)
        assert (reply.status, reply.headers["content-type"]) == (status, "application/json")
        assert_message(reply.error, *names, mask=[name])
        assert not reply.headers.get("x-sluice-route")
        assert reply.headers["www-authenticate"].startswith('Bearer realm="sluice"')


def test_a_token_is_in_no_file_and_reaches_no_model_server(world, name):
    tokens = world.create_token(name, "shop"), PROVIDER.sign(name)
    revision = serve(world, name)
    world.await_status(200, name, tokens[0])
    world.apply(name, tokens={}, oidc=PROVIDER.build_oidc(name))
    world.await_status(401, name)
    for token in tokens:
        world.await_status(200, name, token)
    headers = {header for request in received(revision) for header in request["headers"]}
    assert not headers & {"authorization", "x-sluice-credentials"}
    kept = httpx.get(f"{world.engine.admin_url}/config_dump", trust_env=False, timeout=30).text
    for pattern in ("envoy/**/*.json", "logs/envoy.log", "tokens/*/*"):
        kept += "".join(file.read_text() for file in world.home.root.glob(pattern))
    assert not any(token[-40:] in kept for token in tokens)


def test_rejected_requests_use_no_quota_and_reach_no_revision(world, name):
    greedy, large = (world.create_token(name, client) for client in ("greedy", "large"))
    limits = {"perClient": a_day(2), "clients": [{"name": "large", **a_day(50)}], "total": a_day(7)}
    one = serve(world, name, tokens={}, oidc=PROVIDER.build_oidc(name), limits=limits)
    two = standin(world.home.root / "models", f"{name}-two")
    world.settle(name, DesiredTraffic(stable=one, candidate=two, mirror=100))
    before = len(received(one)), len(received(two))
    assert [world.ask(name).status for _ in range(10)] == [401] * 10
    for token in (greedy, PROVIDER.sign(name)):
        assert [world.ask(name, token).status for _ in range(10)] == [200] * 2 + [429] * 8
    assert [world.ask(name, large).status for _ in range(4)] == [200] * 3 + [429]
    for token, limit, requests in ((greedy, "client", 2), (large, "deployment", 7)):
        reply = world.ask(name, token)
        wait = reply.headers["retry-after"]
        assert_message(reply.error, limit, wait, mask=[name, wait])
        assert int(wait) == pytest.approx(86400 / requests, abs=300)
    eventually(lambda: (len(received(one)) - 7, len(received(two)) - 7) == before)
    stats = httpx.get(f"{world.engine.admin_url}/stats?filter={name}", trust_env=False, timeout=30)
    assert f"cluster.{one.name}.upstream_rq_completed: 7\n" in stats.text


def test_a_rate_limit_spans_all_routes_and_survives_steps_and_new_tokens(world, name):
    token = world.create_token(name, "shop")
    one = serve(world, name, tokens={}, limits={"perClient": a_day(1)})
    world.await_status(429, name, token)
    two = standin(world.home.root / "models", f"{name}-two")
    world.settle(name, DesiredTraffic(stable=one, candidate=two, weight=50))
    second = world.create_token(name, "shop")
    world.await_status(200, name, world.create_token(name, "new"))
    assert {world.ask(name, second, route).status for route in ("", one.name, two.name)} == {429}


def test_anonymous_callers_are_limited_by_their_own_address(world, name):
    serve(world, name, anonymous=True, limits={"perClient": a_day(1)})
    world.await_status(429, name)
    path = f"/v2/models/{name}"
    assert world.send("GET", path, {"x-forwarded-for": "127.0.0.3"}).status == 429
    with httpx.Client(transport=httpx.HTTPTransport(local_address="127.0.0.2")) as neighbour:
        assert neighbour.get(world.url + path, timeout=30).status_code == 200


def test_an_unusable_token_file_blocks_only_deployments_that_depend_on_it(world, name, foreign):
    token, file = world.create_token(name, "shop"), world.locate_tokens(name)
    access = {"tokens": {}, "oidc": PROVIDER.build_oidc(name)}
    serve(world, name, **access)
    text = file.read_text()
    for damage, names in (
        (lambda: None, [file]),
        (lambda: file.symlink_to(file), [file]),
        (lambda: file.symlink_to(file.parent), [file]),
        (file.touch, []),
        (lambda: file.write_text(token), ["line 1"]),
    ):
        file.unlink()
        damage()
        world.poll()
        world.await_status(401, name, token)
        (condition,) = world.apply(name, **access)
        assert condition.status is False
        assert_message(condition.message, *names, mask=[name])
        assert token not in condition.message
        assert world.ask("other", foreign).status == 200
        assert world.ask(name, PROVIDER.sign(name)).status == 200
        file.unlink(missing_ok=True)
        file.write_text(text, encoding="utf-16", newline="\r\n")
        world.poll()
        world.await_status(200, name, token)


def test_no_change_unprotects_a_deployment_or_fails_a_request_of_another(world, name, foreign):
    over = threading.Event()

    def ask_on(*words):
        statuses = set()
        while not over.wait(0.002):
            statuses.add(world.ask(*words).status)
        return statuses

    with ThreadPoolExecutor() as pool:
        stranger, neighbour = pool.submit(ask_on, name), pool.submit(ask_on, "other", foreign)
        try:
            serve(world, name, tokens={})
            for requests in range(100, 105):
                world.apply(name, oidc=PROVIDER.build_oidc(name), limits={"total": a_day(requests)})
                world.await_status(200, name, PROVIDER.sign(name))
                world.apply(name, tokens={})
                world.await_status(200, name, world.create_token(name, "shop"))
                world.create_revoked_token("other")
            world.settle(name, DesiredTraffic())
        finally:
            over.set()
    assert stranger.result() - {404} == {401}
    assert neighbour.result() == {200}


@pytest.mark.parametrize(
    "keys",
    [
        {"jwks": json.dumps({"keys": [{"kty": "EC", "crv": "P-256", "x": "AQ", "y": "AQ"}]})},
        {"jwksUri": "https://127.0.0.1:99999/keys"},
    ],
)
def test_bad_keys_of_one_deployment_block_no_other(world, name, foreign, keys):
    serve(world, name, oidc=PROVIDER.build_oidc(name, **keys))
    assert world.ask(name, PROVIDER.sign(name)).status in {401, 403}
    world.apply(
        "other", tokens={}, oidc=PROVIDER.build_oidc("other") | {"audiences": ["other", name]}
    )
    world.await_status(200, "other", PROVIDER.sign(name))


def test_routes_change_and_close_while_the_tokens_cannot_be_written(world, name):
    token = world.create_token(name, "shop")
    serve(world, name)
    obstacle = next(world.home.root.glob("envoy/filters/*basic_auth")) / ".filter.json.new"
    obstacle.mkdir()
    try:
        world.apply(name, tokens={})
        world.await_status(401, name, token)
        assert_message(world.engine.observe(name).error, "filter.json", mask=[name])
    finally:
        obstacle.rmdir()
    world.await_status(200, name, token)


@pytest.mark.parametrize(
    ("certified", "is_trusted", "status"),
    [("127.0.0.1", True, 200), ("127.0.0.2", True, 401), ("127.0.0.1", False, 401)],
)
def test_keys_are_fetched_only_from_a_verified_host(world, name, certified, is_trusted, status):
    authority = Authority.fresh()
    trust = {"caBundle": authority.certificate.decode()} if is_trusted else {}
    with PROVIDER.serve(*authority.server(certified).write(world.home.root, name)) as uri:
        serve(world, name, oidc=PROVIDER.build_oidc(name, jwksUri=uri, **trust))
        reply = world.await_status(status, name, PROVIDER.sign(name))
        if status != 200:
            assert "Jwks remote fetch is failed" in reply.error
            stats = f"{world.engine.admin_url}/stats?usedonly&filter=jwks_.*ssl.fail_verify"
            eventually(lambda: httpx.get(stats, trust_env=False, timeout=30).text)
        world.settle(name, DesiredTraffic())


def test_beyond_loopback_a_deployment_is_open_only_if_configured_so(world, name):
    serve(world, name)
    exposed = GatewaySync(world.home, world.engine.configure, exposed=True)
    body = {"metadata": {"name": name}}
    (condition,) = exposed.apply(body, spec())
    assert "anonymous: true" in condition.message
    assert_message(world.await_status(403, name).error, mask=[name])
    exposed.apply(body, spec(access={"anonymous": True}))
    world.await_status(200, name)
