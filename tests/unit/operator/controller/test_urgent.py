"""Which deployments are reconciled urgently during a spike in failures."""

from sluice_operator.controller.workqueue import MAX_SUSPECTED, UrgentPasses

MANY = [("ml", f"model-{number:03d}") for number in range(100)]


def taken(urgent):
    """Take urgent keys until none is left, and return them."""
    keys = []
    while more := urgent.take():
        keys += more
    return keys


def test_only_the_worst_are_urgent_while_the_failures_are_unconfirmed():
    urgent = UrgentPasses()
    urgent.suspect(MANY)
    assert taken(urgent) == MANY[:MAX_SUSPECTED]
    urgent.suspect(MANY[50:])
    assert taken(urgent) == MANY[50 : 50 + MAX_SUSPECTED]


def test_all_become_urgent_once_rollbacks_confirm_the_failures():
    urgent = UrgentPasses()
    urgent.suspect(MANY)
    seen = []
    while more := urgent.take():
        seen += more
        for key in more:
            urgent.confirm(key)
    assert seen == MANY


def test_remaining_suspects_follow_those_with_newer_failures():
    urgent = UrgentPasses()
    urgent.suspect(MANY[:50])
    assert urgent.take() == tuple(MANY[:MAX_SUSPECTED])
    urgent.suspect(MANY[90:])
    assert taken(urgent) == MANY[90:] + MANY[20:30]


def test_a_rollback_makes_no_unsuspected_deployment_urgent():
    urgent = UrgentPasses()
    for key in MANY:
        urgent.confirm(key)
    assert urgent.take() == ()
    urgent.suspect(MANY)
    assert taken(urgent) == MANY[:MAX_SUSPECTED]


def test_a_deployment_that_is_rolling_back_is_no_longer_urgent():
    urgent = UrgentPasses()
    urgent.suspect(MANY[:3])
    urgent.confirm(MANY[1])
    assert taken(urgent) == [MANY[0], MANY[2]]
