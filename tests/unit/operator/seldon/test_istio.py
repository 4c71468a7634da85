"""VirtualServices as Seldon Core 1 writes them."""

import copy

import pytest
from sluice_core.types import Routes
from sluice_operator.backend.interface import RouterError
from sluice_operator.backend.seldon.istio import parse_routes
from support.seldon.world import DEPLOYMENT, NAMESPACE, ONE, TWO
from support.seldon_one.operator import virtual_service


def service(*predictors):
    metadata = {"namespace": NAMESPACE, "name": DEPLOYMENT}
    return {"spec": virtual_service({"metadata": metadata, "spec": {"predictors": predictors}})}


def predictor(revision, **fields):
    return {"name": revision.name, **fields}


def test_weights_are_reported_by_predictor():
    body = service(predictor(ONE, traffic=90), predictor(TWO, traffic=10))
    assert parse_routes(body, DEPLOYMENT) == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_a_predictor_without_weight_has_no_route():
    body = service(predictor(ONE, traffic=100), predictor(TWO))
    assert parse_routes(body, DEPLOYMENT) == Routes(weights={ONE.name: 100})


def test_a_single_predictor_has_all_traffic_whatever_its_weight():
    assert parse_routes(service(predictor(ONE)), DEPLOYMENT) == Routes(weights={ONE.name: 100})


def test_a_shadow_without_a_percentage_mirrors_all_traffic():
    body = service(predictor(ONE, traffic=100), predictor(TWO, shadow=True))
    assert parse_routes(body, DEPLOYMENT).mirror == {TWO.name: 100}
    body = service(predictor(ONE, traffic=100), predictor(TWO, shadow=True, traffic=20))
    assert parse_routes(body, DEPLOYMENT).mirror == {TWO.name: 20}


def test_nothing_is_routed_by_an_empty_service():
    assert parse_routes({"spec": {}}, DEPLOYMENT) == Routes()


def broken(change):
    body = copy.deepcopy(service(predictor(ONE, traffic=90), predictor(TWO, traffic=10)))
    change(body["spec"]["http"])
    return body


@pytest.mark.parametrize(
    "change",
    [
        lambda http: http[1]["route"].pop(),
        lambda http: http[0]["route"][0]["destination"].update(host="other.shop.svc"),
        lambda http: http[0]["route"][0]["destination"].pop("subset"),
        lambda http: http[0]["route"][0].update(weight=1),
        lambda http: http[0].update(
            mirror=http[0]["route"][1]["destination"], mirrorPercentage={"value": 0.5}
        ),
        lambda http: http.__setitem__(0, None),
    ],
)
def test_a_service_that_seldon_would_not_write_is_an_error(change):
    with pytest.raises(RouterError, match="VirtualService churn"):
        parse_routes(broken(change), DEPLOYMENT)
