"""Parsing Envoy's dump of Seldon's routes into `Routes`."""

import copy
import json

import pytest
from sluice_core.types import Routes
from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon.route_table import RouteTable, merge_tables
from support.messages import assert_message, raises
from support.seldon.dump import data, dump, mirror_for, mirrors, routes_for
from support.seldon.world import DEPLOYMENT, ONE, TWO, only

ENTRY, FIRST, SECOND = f"{DEPLOYMENT}_1", f"{ONE.name}_1", f"{TWO.name}_1"


def table(*configs):
    return RouteTable(json.dumps(dump(*configs))).routes(DEPLOYMENT)


def split(**kwargs):
    return routes_for(DEPLOYMENT, {ENTRY: 0, FIRST: 90, SECOND: 10}, **kwargs)


@pytest.mark.parametrize("retries", [False, True], ids=["2.6.0", "2.10.2"])
def test_weights_are_reported_by_model_and_a_zero_weight_entry_is_omitted(retries):
    seen = table(data(split(retries=retries)), mirrors())
    assert seen == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_a_deployment_without_routes_has_none():
    assert table() == Routes()
    assert table(data(routes_for("other", {"other_1": 100}))) == Routes()


def test_a_fallback_is_reported_under_the_name_of_the_entry():
    assert table(data(routes_for(DEPLOYMENT, {ENTRY: 100}))) == only(DEPLOYMENT)


def test_a_model_that_only_a_sticky_route_leads_to_has_a_route():
    routes = routes_for(DEPLOYMENT, {ENTRY: 0, FIRST: 100, SECOND: 0})
    assert table(data(routes)).weights == {ONE.name: 100, TWO.name: 0}


def test_versions_of_one_model_are_merged():
    routes = routes_for(
        DEPLOYMENT, {ENTRY: 0, f"{DEPLOYMENT}_2": 0, FIRST: 60, f"{ONE.name}_2": 40}
    )
    assert table(data(routes)) == only(ONE.name)


def test_weights_are_shares_of_their_sum():
    assert table(data(routes_for(DEPLOYMENT, {FIRST: 9, SECOND: 1}))).weights == {
        ONE.name: 90,
        TWO.name: 10,
    }


def test_a_mirror_is_named_by_one_table_and_measured_by_the_other():
    routes = routes_for(DEPLOYMENT, {ENTRY: 0, FIRST: 100}, mirror=20)
    seen = table(data(routes), mirrors(mirror_for(DEPLOYMENT, SECOND, 20)))
    assert seen == Routes(weights={ONE.name: 100}, mirror={TWO.name: 20})


def test_a_mirror_that_gets_nothing_still_has_a_route():
    routes = routes_for(DEPLOYMENT, {ENTRY: 0, FIRST: 100})
    seen = table(data(routes), mirrors(mirror_for(DEPLOYMENT, SECOND, 20)))
    assert seen.mirror == {TWO.name: 0}


def test_routes_that_users_do_not_call_are_ignored():
    others = [
        routes_for(f"{DEPLOYMENT}.experiment", {FIRST: 10, SECOND: 90}),
        routes_for(TWO.name, {SECOND: 100}),
    ]
    assert table(data(routes_for(DEPLOYMENT, {ENTRY: 0, FIRST: 100}), *others)) == only(ONE.name)


def first(routes):
    return next(route for route in routes if route["name"] == f"{DEPLOYMENT}_http")


@pytest.mark.parametrize(
    "change",
    [
        lambda routes: first(routes)["match"].update(prefix="/"),
        lambda routes: first(routes)["match"]["headers"][1].update(name="x-other"),
        lambda routes: first(routes)["match"]["headers"].append({"name": "x-third"}),
        lambda routes: first(routes).pop("route"),
        lambda routes: first(routes).update(route={"cluster": "somewhere"}),
        lambda routes: first(routes)["route"]["weighted_clusters"]["clusters"].pop(),
        lambda routes: first(routes)["route"]["weighted_clusters"]["clusters"][1].update(weight=7),
        lambda routes: [
            one.update(weight=0) for one in first(routes)["route"]["weighted_clusters"]["clusters"]
        ],
        lambda routes: first(routes)["route"].update(
            request_mirror_policies=[{"cluster": "mirror_http"}]
        ),
        lambda routes: routes[0].update(request_headers_to_add=[]),
        lambda routes: routes[0]["route"].pop("cluster"),
        lambda routes: routes[0]["request_headers_to_add"][0]["header"].update(value="strange"),
    ],
)
def test_a_route_that_seldon_would_not_create_is_an_error(change):
    routes = copy.deepcopy(split())
    change(routes)
    with raises(RouterError, "UnexpectedRoute", "churn"):
        table(data(routes))


@pytest.mark.parametrize(
    "change",
    [
        lambda config: config.update(name="listener_9"),
        lambda config: config["virtual_hosts"][0]["routes"].insert(0, {"match": {"prefix": "/"}}),
        lambda config: config["virtual_hosts"][0]["routes"][0]["match"].update(headers=[]),
    ],
)
def test_a_table_with_unpredictable_routing_is_rejected_as_a_whole(change):
    config = copy.deepcopy(data(split()))
    change(config)
    with pytest.raises(RouterError) as error:
        RouteTable(json.dumps(dump(config)))
    assert error.value.code in {"UnknownRouteTable", "UnexpectedRoute"}
    assert_message(error.value)


def test_one_malformed_deployment_leaves_the_others_readable():
    odd = routes_for("odd", {"odd": 100})
    both = RouteTable(json.dumps(dump(data(split(), odd)), indent=1))
    assert both.routes(DEPLOYMENT).weights[TWO.name] == 10
    with raises(RouterError, "UnexpectedRoute", "'odd'", "<model>_<version>"):
        both.routes("odd")


def test_a_revision_has_traffic_if_any_envoy_routes_it():
    early, late = Routes(weights={ONE.name: 90, TWO.name: 10}), only(ONE.name)
    assert merge_tables([late, late]) == late
    assert merge_tables([early, late]) == Routes(weights={ONE.name: 100, TWO.name: 10})


@pytest.mark.parametrize("indent", [None, 1], ids=["compact", "as Envoy prints it"])
def test_a_later_dump_is_read_completely_but_only_changed_routes_are_parsed(indent):
    def read(weight, before=None):
        others = [routes_for(f"model-{n}", {f"model-{n}_1": 100}) for n in range(5)]
        changed = routes_for(DEPLOYMENT, {ENTRY: 0, FIRST: 100 - weight, SECOND: weight})
        lists = [changed, *others] if before is None else [*reversed(others), changed]
        return RouteTable(json.dumps(dump(data(*lists)), indent=indent), before)

    early = read(10)
    late = read(25, early)
    assert late.routes(DEPLOYMENT).weights == {ONE.name: 75, TWO.name: 25}
    assert late.routes("model-3") == only("model-3")
    known = {id(one.route) for one in early.parsed.values()}
    fresh = [one.route for one in late.parsed.values() if id(one.route) not in known]
    assert [route.weights for route in fresh] == [{DEPLOYMENT: 0, ONE.name: 75, TWO.name: 25}] * 2
