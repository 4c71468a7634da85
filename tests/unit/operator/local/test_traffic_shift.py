from dataclasses import replace

import pytest
from sluice_core.types import DesiredTraffic, Revision, Routes
from sluice_operator.backend.local.traffic_shift import (
    DrainingRevision,
    can_stop,
    desired_revisions,
)
from sluice_operator.gateway.traffic import (
    interim_routes,
    is_routed,
    revisions_gaining_traffic,
    revisions_not_ready,
)

ONE, TWO = Revision(name="one", uri="/m/1"), Revision(name="two", uri="/m/2")
BOTH = DesiredTraffic(stable=ONE, candidate=TWO)
ALL_TO_ONE = Routes(weights={"one": 100})
DIVIDED = Routes(weights={"one": 90, "two": 10})
GONE = DrainingRevision(routed=False, active=0, unrouted_seconds=1)


@pytest.mark.parametrize(
    ("wanted", "present", "able", "held_back"),
    [
        (replace(BOTH, weight=10), ALL_TO_ONE, {"one", "two"}, ()),
        (replace(BOTH, weight=10), ALL_TO_ONE, {"one"}, ("two",)),
        (replace(BOTH, weight=10), ALL_TO_ONE, {"two"}, ()),
        (replace(BOTH, mirror=50), ALL_TO_ONE, {"one"}, ("two",)),
        (replace(BOTH, mirror=50), replace(ALL_TO_ONE, mirror={"two": 60}), {"one"}, ()),
        (replace(BOTH, weight=10), DIVIDED, set(), ()),
        (replace(BOTH, weight=20), DIVIDED, {"one"}, ("two",)),
        (replace(BOTH, weight=5), DIVIDED, set(), ()),
        (DesiredTraffic(stable=ONE), DIVIDED, set(), ()),
        (BOTH, Routes(weights={"two": 100}), {"two"}, ()),
        (replace(BOTH, weight=10), Routes(weights={"two": 100}), {"two"}, ("one",)),
        (DesiredTraffic(stable=ONE), Routes(), set(), ("one",)),
        (DesiredTraffic(stable=TWO), ALL_TO_ONE, {"one"}, ("two",)),
        (DesiredTraffic(), DIVIDED, set(), ()),
    ],
)
def test_a_revision_must_be_ready_to_gain_traffic(wanted, present, able, held_back):
    assert revisions_not_ready(wanted, present, able) == held_back


def test_a_revision_gains_traffic_if_it_had_neither_weight_nor_mirror():
    mirrored = Routes(weights={"one": 100}, mirror={"two": 10})
    assert revisions_gaining_traffic(DIVIDED, ALL_TO_ONE) == {"two"}
    assert revisions_gaining_traffic(DIVIDED, mirrored) == frozenset()
    assert revisions_gaining_traffic(mirrored, ALL_TO_ONE) == {"two"}


def test_every_revision_of_every_deployment_must_run():
    wanted = {"churn": replace(BOTH, previous=Revision(name="old", uri="/m/0"))}
    assert desired_revisions(wanted).keys() == {"one", "two", "old"}


def test_a_mirror_and_a_sticky_rule_are_routes():
    assert is_routed("two", [Routes(weights={"one": 100}, mirror={"two": 1})])
    assert is_routed("two", [ALL_TO_ONE, Routes(weights={"two": 0})])
    assert not is_routed("two", [ALL_TO_ONE])


@pytest.mark.parametrize(
    ("departure", "may"),
    [
        (GONE, True),
        (replace(GONE, routed=True), False),
        (replace(GONE, unrouted_seconds=0.1), False),
        (replace(GONE, active=3), False),
        (replace(GONE, active=3, unrouted_seconds=21), True),
    ],
)
def test_a_revision_stops_when_no_route_and_no_request_needs_it(departure, may):
    assert can_stop(departure) is may


@pytest.mark.parametrize(
    ("wanted", "present", "able", "in_force"),
    [
        (replace(BOTH, weight=10), ALL_TO_ONE, {"one"}, ALL_TO_ONE),
        (replace(BOTH, weight=20), DIVIDED, {"one"}, DIVIDED),
        (replace(BOTH, weight=50), Routes(), {"one"}, ALL_TO_ONE),
        (replace(BOTH, weight=50), Routes(), {"two"}, Routes()),
        (replace(BOTH, weight=50), Routes(), set(), Routes()),
        (DesiredTraffic(), Routes(), {"one"}, Routes()),
    ],
)
def test_interim_routes_are_the_current_ones_or_stable_only(wanted, present, able, in_force):
    assert interim_routes(wanted, present, able) == in_force
