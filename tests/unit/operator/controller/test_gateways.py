"""Gateway behaviour of the operator that can be tested without Envoy."""

import random
from types import SimpleNamespace

import pytest
from sluice_core.api.serving import Fallback, RateLimit, RateLimits
from sluice_core.errors import SpecError
from sluice_kube.resources import DEPLOYMENT_LABEL, SELDON_DEPLOYMENT, SELDON_MODEL
from sluice_operator.controller.gateway.conditions import LOADED
from sluice_operator.controller.gateway.gateways import Gateways, UserWatch
from sluice_operator.controller.gateway.hosts import HostReader, find_split
from sluice_operator.controller.gateway.sync import GatewayPod, GatewaySync, parse_named_rollouts
from sluice_operator.controller.settings import settings_of
from sluice_operator.gateway.cluster_config import build_config
from sluice_operator.gateway.cluster_routes import HostSettings, build_routes
from sluice_operator.gateway.envoy_api import build_header
from sluice_operator.gateway.fallback import build_route_config
from sluice_operator.gateway.policy import AccessPolicy
from sluice_operator.gateway.token_file import build_token
from sluice_operator.kube.cache import ObjectCache
from support.kube.memory_api_server import MemoryApiServer
from support.messages import raises


def build_object(name, **spec):
    metadata = {"name": name, "namespace": "shop", "resourceVersion": "1"}
    return {"metadata": metadata | {"labels": {DEPLOYMENT_LABEL: "churn"}}, "spec": spec}


def test_on_seldon_1_a_protected_model_does_not_start_and_one_that_serves_is_reported():
    store = ObjectCache()
    gateways = Gateways(
        cluster=MemoryApiServer(),
        store=store,
        namespaces=("shop",),
        require_access=False,
        notify=lambda _: None,
    )
    body = build_object("churn", backend={"type": "SeldonV1"}, access={"tokens": {}})
    assert gateways.is_unguarded(body)
    store.put(SELDON_DEPLOYMENT, build_object("churn"))
    assert not gateways.is_unguarded(body)
    access, _ = gateways.build_conditions(body)
    assert (access.type, access.status) == ("AccessEnforced", False)
    assert "Seldon Core 1" in access.message


def test_a_deployment_named_like_a_revision_does_not_expose_that_revision():
    store, name = ObjectCache(), "churn-4f2a91c3"
    reader = HostReader(MemoryApiServer(), store, "shop", require_access=False)

    def list_domains():
        hosts = reader.read({name: build_object(name)}, (), now=0)
        return build_routes(hosts, require_access=False)["virtual_hosts"][0]["domains"]

    assert "churn~4f2a91c3" in list_domains()
    store.put(SELDON_MODEL, build_object(name))
    assert "churn~4f2a91c3" not in list_domains()


def test_a_gateway_in_an_unwatched_namespace_is_rejected():
    with raises(SpecError, "UnwatchedNamespace", "bank"):
        settings_of({"SLUICE_NAMESPACES": "shop", "SLUICE_GATEWAY_NAMESPACES": "bank"})


@pytest.mark.slow
def test_a_thousand_deployments_take_less_than_a_quarter_of_a_secret():
    chance, limits = random.Random(1), RateLimits(per_client=RateLimit(requests=100))

    def build_host(name):
        tokens = tuple(build_token(client, chance.randbytes(36))[1] for client in "abcde")
        answers = build_route_config(name, Fallback(), None, [f"{name}-4f2a91c3"])
        return HostSettings(policy=AccessPolicy(tokens=tokens, limits=limits), answers=answers)

    hosts = {f"m{number}": build_host(f"m{number}") for number in range(1000)}
    assert len(build_config(hosts, require_access=False).archive) < (1 << 20) / 4


def build_rollout(weight, **spec):
    revisions = {"stable": {"name": "churn-0a"}, "candidate": {"name": "churn-0b"}}
    status = revisions | {"attempt": 3, "traffic": {"desiredWeight": weight}}
    return build_object("churn", **spec) | {"status": status}


def test_a_new_weight_reaches_the_gateway_and_other_settings_stay_loaded():
    cluster = MemoryApiServer()
    reader = HostReader(cluster, ObjectCache(), "shop", require_access=False)
    written = []
    delivery = SimpleNamespace(
        namespace="shop",
        read_protected=list,
        write=lambda config, _: written.append(config.versions),
        list_pods=lambda: [
            GatewayPod(name="gateway", uid="1", is_ready=True, versions=one) for one in written[:1]
        ],
        refresh=lambda _: None,
    )
    sync = GatewaySync(reader, delivery, require_access=False)
    for now, weight in enumerate((5, 5, 25)):
        conditions = sync.step({"churn": build_rollout(weight)}, now)
    assert written[0] == written[1] != written[2]
    assert conditions == {"churn": (LOADED,)}


@pytest.mark.parametrize("percent", [0, 10])
def test_seldon_servers_can_recognize_the_copies_for_the_previous_model(percent):
    late = {"baseline": "churn-0a", "scoring": {"mirrorPercent": percent}}
    body = build_object("churn") | {"status": {"stable": {"name": "churn-0b"}, "followUp": late}}
    reader = HostReader(MemoryApiServer(), ObjectCache(), "shop", require_access=False)
    routes = build_routes(reader.read({"churn": body}, (), 0), require_access=False)
    assert ("churn-0a=0" in str(routes)) == bool(percent)
    assert (str(build_header("x-sluice-mirror", "churn-0a")) in str(routes)) == bool(percent)


@pytest.mark.parametrize("traffic", [{"mirrorPercent": 100}, {"desiredWeight": 0}])
def test_seldon_servers_can_recognize_the_copies_for_a_candidate(traffic):
    status = {"stable": {"name": "churn-0a"}, "candidate": {"name": "churn-0b"}, "traffic": traffic}
    reader = HostReader(MemoryApiServer(), ObjectCache(), "shop", require_access=False)
    hosts = reader.read({"churn": build_object("churn") | {"status": status}}, (), 0)
    routes = str(build_routes(hosts, require_access=False))
    assert (str(build_header("x-sluice-mirror", "churn-0b")) in routes) == (
        "mirrorPercent" in traffic
    )


def test_a_preview_is_open_or_closed_only_when_all_pods_agree():
    written, pods = [], [0, 0]
    delivery = SimpleNamespace(
        namespace="shop",
        read_protected=list,
        write=lambda config, _: written.append(config.versions),
        list_pods=lambda: [
            GatewayPod(name="gateway", uid="1", is_ready=True, versions=written[at])
            for at in (pods if written else ())
        ],
        refresh=lambda _: None,
    )
    reader = HostReader(MemoryApiServer(), ObjectCache(), "shop", require_access=False)
    sync, body = GatewaySync(reader, delivery, require_access=False), build_rollout(0)
    states = []
    for now, (stage, *loaded) in enumerate(
        (("Opening", 0, 0), ("Open", 0, 0), ("Closing", 0, 0), ("Closing", 0, 2), ("Closing", 2, 2))
    ):
        pods[:] = loaded
        body["status"]["preview"] = {"stage": stage, "testers": ["qa"]}
        sync.step({"churn": body}, now)
        states.append(sync.observe_preview("churn").is_open)
    assert states == [None, True, True, None, False]


@pytest.mark.parametrize(
    ("namespace", "spec"), [("shop", {"backend": {"type": "SeldonV1"}}), ("bank", {})]
)
def test_a_rollout_without_a_gateway_has_no_condition_about_users(namespace, spec):
    gateways = Gateways(
        cluster=MemoryApiServer(),
        store=ObjectCache(),
        namespaces=(namespace,),
        require_access=False,
        notify=lambda _: None,
    )
    assert gateways.build_user_conditions(build_rollout(5, **spec)) == ()


@pytest.mark.parametrize(
    ("metric", "weight", "reasons"),
    [
        ('{rollout="churn-0b_3",count="named"}', 5, ["NotScraped"]),
        ('{count="named",rollout="churn-0b_3"}', 5, ["NotScraped"]),
        ('{rollout="churn-0b_3",count="named"}', 0, []),
        ('{rollout="churn-0b_3",count="sticky"}', 5, []),
        ('{rollout="churn-0b_2",count="named"}', 5, []),
    ],
)
def test_users_that_a_gateway_pod_assigns_are_reported(metric, weight, reasons):
    watch = UserWatch(
        lambda: parse_named_rollouts(f"up 1\nenvoy_http_lua_sluice_users{metric} 4\n")
    )
    assert [
        one.reason for one in watch.step({"churn": build_rollout(weight)}, 0).values()
    ] == reasons


@pytest.mark.parametrize(("is_scraped", "reasons"), [(False, ["NotScraped"]), (True, [])])
def test_a_gateway_is_not_scraped_until_the_gates_have_its_counts(is_scraped, reasons):
    notified, body = [], build_rollout(5)
    gateways = Gateways(
        cluster=MemoryApiServer(),
        store=ObjectCache(),
        namespaces=("shop",),
        require_access=False,
        notify=notified.append,
        has_user_counts=lambda _: is_scraped,
    )
    watch = UserWatch(lambda: frozenset({"churn-0b_3"}))
    gateways._report_users("shop", watch.step({"churn": body}, 0))
    assert [one.reason for one in gateways.build_user_conditions(body)] == reasons
    assert notified == [("shop", "churn")]


def test_a_recreated_deployment_gets_a_different_split():
    first, second = build_rollout(5), build_rollout(5)
    second["metadata"]["uid"] = "another"
    assert find_split(first) != find_split(second)
