"""Invariants of every rollout, whatever users, models, routers and disks do.

One search checks all of them after each pass. See `support.rollout.machine.oracle` for the numbered
ones. One writer per epoch is tested in `properties/seldon` and `properties/kube`.
"""

from itertools import product

import pytest
from sluice_core.api.holds import HoldKind
from support.rollout.machine.manifests import EDITS, KINDS, PLANS, build_manifest, parse_manifest
from support.rollout.machine.search import describe_violations, explore

INVARIANTS = {
    "a candidate advances only if nothing forbids it": {
        "1 promotion": 200,
        "1 objectives": 150,
        "1 wanted model": 500,
        "1 suspension": 500,
        "1 policy": 50,
        "1 failover": 1,
        "1 unread interface": 100,
    },
    "a step ends by its condition or a skip": {"2 steps": 500, "2 edited steps": 50},
    "the proof of a finished step stands or is waived": {"3 proofs": 500},
    "a stricter spec releases no candidate": {"4 tightening": 10},
    "an action releases only what its user saw": {"5 findings": 500, "5 outdated action": 5},
    "only a user ends a manual pause": {"6 manual pause": 100},
    "nothing blocks a rollback": {"7 abort": 50, "7 harm": 20, "7 undo": 20, "7 deletion": 20},
    "the undo target changes only with stable": {"8 undo": 20, "8 undo target": 1000},
    "the status lists every hold": {"9 holds": 1000, "9 reason": 20},
    "stable serves while a finding waits": {"10 withheld": 20, "10 returned": 2, "10 flapping": 2},
    "late harm is undone once, or explained": {"11 automatic undo": 20, "11 late harm": 5},
    "the previous model scores requests only between rollouts": {"11 scoring": 200},
    "only a routine refit is promoted on the proof of its recipe": {"12 refit": 5},
    "a record replays to an equal decision": {"9 replay": 100},
    "a rollback needs only the router": {"only the router": 10},
    "no weight rises during a rollback": {"rollback": 400},
    "a rejected revision gets no traffic until it is retried": {"rejected": 1000},
    "missing counts change no verdict": {"no counts": 100},
    "weights sum to 100 and only ready revisions gain traffic": {"routes": 1000},
    "a candidate gets traffic only after it was seen ready": {"first traffic": 200},
    "the previous stable runs until the bake ends": {"stable runs": 1000, "bake": 100},
    "a recovered world settles or waits for a user": {"settles": 40},
    "an idle deployment requests no work": {"idle": 100},
    "each attempt is recorded with one outcome": {"history": 400},
}
"""The checks of each invariant, and how often each must have applied."""
COVERAGE = {
    "promotions without an override": 200,
    "rollbacks": 200,
    **dict.fromkeys(KINDS, 10),
    **{f"hold {kind}": 1 for kind in HoldKind if kind != HoldKind.SETTINGS_CHANGE},
}


def find_rare(report, least):
    return {name: report.counts[name] for name in least if report.counts[name] < least[name]}


@pytest.fixture(scope="module")
def report():
    """The search continues until it has seen enough, because other rules give other histories."""
    wanted = (COVERAGE, *INVARIANTS.values())
    return explore(30_000, until=lambda found: not any(find_rare(found, one) for one in wanted))


@pytest.mark.parametrize("invariant", INVARIANTS)
def test_invariant(report, invariant):
    violations = describe_violations(report, *INVARIANTS[invariant])
    assert not violations, violations
    assert find_rare(report, INVARIANTS[invariant]) == {}


def test_no_pass_raises_an_error_or_fails_another_check(report):
    assert not report.violations, describe_violations(report)


def test_the_search_sees_promotions_rollbacks_and_every_kind_of_hold(report):
    assert find_rare(report, COVERAGE) == {}


def test_admission_accepts_every_kind_of_edit_somewhere():
    manifests = [build_manifest(*one) for one in product(KINDS, PLANS)]
    for name, edit in EDITS.items():
        edited = (edit(*one) for one in product(manifests, range(3)))
        assert any(one not in manifests and parse_manifest(one) for one in edited), name
