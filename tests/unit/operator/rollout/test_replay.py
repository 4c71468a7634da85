import json
from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.phase import Outcome, Phase
from sluice_core.types import Action, ActionVerb, Pairs, Window
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.digest import compute_digest_v1
from sluice_operator.rollout.replay import (
    observation_from_dict,
    observation_to_dict,
    status_from_json,
    status_to_json,
)
from sluice_operator.rollout.status import Attempt, Pause, PauseReason, PendingRollback, Status
from support.rollout.specs import CANDIDATE, NOW, STABLE, sight, spec, status, window

FULL = status(
    phase=Phase.ROLLING_BACK,
    previous=STABLE,
    mirror=3,
    going_back=True,
    pause=Pause(reason=PauseReason.MANUAL, since=NOW, message="Mittag — ☕"),
    retreat=PendingRollback(outcome=Outcome.UNDONE, cause="harm"),
    blind_since=NOW,
    unready_since=NOW - timedelta(microseconds=1),
    drift_since=NOW,
    rejected=("churn-zero",),
    last_action="00000000000000000007",
    history=(
        Attempt(
            number=1,
            revision=STABLE,
            outcome=Outcome.PROMOTED,
            cause="first model",
            peak_weight=100,
            ended_at=NOW,
        ),
    ),
    message='a "quoted"\nline',
    stable_away=True,
)


def judged() -> Status:
    """Return a status with evidence whose numbers have no short decimal form."""
    seen = sight(window("errors", stable=1, candidate=3), window("slo", candidate=3))
    return decide(spec(), status(), seen).status


@pytest.mark.parametrize("state", [Status(deployment="churn"), status(), FULL])
def test_a_status_round_trips(state):
    assert status_from_json(status_to_json(state)) == state


def test_evidence_round_trips_exactly():
    state = judged()
    harm = state.gates["errors"].evidence.harm
    assert any(value != round(value, 6) for value in harm)
    again = status_from_json(status_to_json(state))
    assert [value.hex() for value in again.gates["errors"].evidence.harm] == [
        value.hex() for value in harm
    ]
    assert status_to_json(again) == status_to_json(state)


def test_a_status_that_lacks_a_newer_field_is_read():
    plain = json.loads(status_to_json(status()))
    del plain["stable_away"]
    assert status_from_json(json.dumps(plain)) == status()


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"deployment": 3}'])
def test_an_invalid_status_is_rejected(text):
    with pytest.raises(ValueError, match="Status"):
        status_from_json(text)


def test_label_counts_do_not_change_v1_digests():
    """Older records contain neither count, and `sluice rollout replay` compares digests."""
    state = judged()
    evidence = replace(state.gates["errors"].evidence, labels=(120, 90))
    gates = {**state.gates, "errors": replace(state.gates["errors"], evidence=evidence)}
    assert compute_digest_v1(replace(state, gates=gates)) == compute_digest_v1(state)
    assert status_from_json(status_to_json(replace(state, gates=gates))).gates == gates
    assert "both_wrong" not in json.dumps(observation_to_dict(sight(window())))
    assert "both_wrong" not in status_to_json(state)


def test_an_observation_round_trips():
    seen = replace(
        sight(
            window(),
            Window(gate="better", cursor="9", pairs=Pairs(worse=1, same=2, better=3, unlabelled=4)),
            Window(gate="slo", error="no answer"),
            failed={CANDIDATE.name: "digest differs"},
            error="router is away",
        ),
        actions=(Action(id="1", verb=ActionVerb.PROMOTE_FULL, revision="churn-two", by="ann"),),
        deleted=True,
    )
    plain = json.loads(json.dumps(observation_to_dict(seen)))
    assert observation_from_dict(plain) == seen


def test_unknown_routes_round_trip_as_none():
    assert observation_from_dict(observation_to_dict(sight(routes=None))).serving.routes is None
