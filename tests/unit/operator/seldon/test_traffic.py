"""Which traffic can be requested safely, and which routings are unsupported."""

import pytest
from sluice_core.errors import UnsupportedRoutingError
from sluice_core.types import DesiredTraffic, Revision, Routes
from sluice_operator.backend.observed import ObservedObjects, Readiness
from sluice_operator.backend.seldon.traffic import Fallback, require_supported, safe_routes
from support.messages import raises
from support.seldon.world import DEPLOYMENT, ONE, TWO, only

ENTRY = Fallback(name=DEPLOYMENT)


def seen(*ready, requested_routes=None):
    return ObservedObjects(
        readiness=Readiness(ready=frozenset(ready)), requested_routes=requested_routes
    )


@pytest.mark.parametrize(
    ("routing", "code", "names"),
    [
        (
            DesiredTraffic(stable=ONE, candidate=TWO, weight=5, mirror=5),
            "WeightWithMirror",
            ["mirror: {percent: 0}"],
        ),
        (DesiredTraffic(stable=ONE, mirror=5), "MissingRevision", ["mirror: 5"]),
        (DesiredTraffic(candidate=TWO, weight=5), "MissingRevision", ["weight: 5"]),
        (
            DesiredTraffic(stable=ONE, candidate=TWO, weight=101),
            "PercentOutOfRange",
            ["weight: 101", 0, 100],
        ),
        (
            DesiredTraffic(stable=Revision(name="Bad_Name", uri="x")),
            "InvalidName",
            ["'Bad_Name'"],
        ),
        (
            DesiredTraffic(stable=Revision(name=DEPLOYMENT, uri="x")),
            "RevisionNameConflict",
            [DEPLOYMENT],
        ),
    ],
)
def test_routing_that_seldon_does_not_support_is_rejected_with_the_reason(routing, code, names):
    with raises(UnsupportedRoutingError, code, *names):
        require_supported(DEPLOYMENT, routing)


def test_the_fallback_has_all_traffic_until_stable_is_ready():
    assert safe_routes(DesiredTraffic(stable=ONE), seen(), ENTRY) == only(DEPLOYMENT)


def test_stable_takes_over_when_it_is_ready():
    assert safe_routes(DesiredTraffic(stable=ONE), seen(ONE.name), ENTRY) == only(ONE.name)


def test_an_unready_candidate_keeps_its_weight_instead_of_gaining():
    requested_routes = Routes(weights={ONE.name: 90, TWO.name: 10})
    more = DesiredTraffic(stable=ONE, candidate=TWO, weight=50)
    assert (
        safe_routes(more, seen(ONE.name, requested_routes=requested_routes), ENTRY)
        == requested_routes
    )


def test_an_unready_candidate_can_lose_weight():
    requested_routes = Routes(weights={ONE.name: 50, TWO.name: 50})
    less = DesiredTraffic(stable=ONE, candidate=TWO, weight=10)
    now = safe_routes(less, seen(requested_routes=requested_routes), ENTRY)
    assert now == Routes(weights={ONE.name: 90, TWO.name: 10})


def test_switching_from_mirror_to_weight_requires_a_ready_candidate():
    requested_routes = Routes(weights={ONE.name: 100}, mirror={TWO.name: 20})
    step = DesiredTraffic(stable=ONE, candidate=TWO, weight=5)
    assert safe_routes(step, seen(ONE.name, requested_routes=requested_routes), ENTRY) == only(
        ONE.name
    )
    assert (
        safe_routes(
            step, seen(ONE.name, TWO.name, requested_routes=requested_routes), ENTRY
        ).weights[TWO.name]
        == 5
    )


def test_a_revision_keeps_its_traffic_while_no_other_can_take_it():
    requested_routes = only(TWO.name)
    back = DesiredTraffic(stable=ONE, candidate=TWO)
    assert (
        safe_routes(back, seen(TWO.name, requested_routes=requested_routes), ENTRY)
        == requested_routes
    )
    stand_in = Fallback(name=DEPLOYMENT, can_serve=True)
    assert safe_routes(back, seen(TWO.name, requested_routes=requested_routes), stand_in) == only(
        DEPLOYMENT
    )


def test_unknown_models_are_removed_from_the_routes():
    requested_routes = Routes(weights={ONE.name: 50, "stranger": 50})
    assert safe_routes(
        DesiredTraffic(stable=ONE), seen(requested_routes=requested_routes), ENTRY
    ) == only(ONE.name)


@pytest.mark.parametrize(("ready", "mirror"), [((ONE, TWO), {TWO.name: 10}), ((ONE,), {})])
def test_a_standby_gets_mirrored_requests_once_it_is_ready(ready, mirror):
    routing = DesiredTraffic(stable=ONE, standby=TWO, standby_mirror=10)
    found = safe_routes(routing, seen(*(one.name for one in ready)), ENTRY)
    assert found == Routes(weights={ONE.name: 100}, mirror=mirror)
