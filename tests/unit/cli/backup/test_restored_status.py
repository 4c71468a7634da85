"""A restore gives no traffic to an unproven revision, in any phase of the saved rollout."""

import pytest
from sluice.services.backup.cluster import build_deployment_status, build_training_status
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.message import get_code
from sluice_core.phase import Outcome, Phase
from sluice_operator.controller.restore import parse_status
from sluice_operator.rollout.status import Status
from support.messages import assert_message

NOW = "2026-03-01T12:00:00.000000Z"
OLD, NEW = ({"name": name, "uri": f"s3://models/{name}"} for name in ("old", "new"))
TRIAL = {
    "stable": OLD,
    "candidate": NEW,
    "attempt": 2,
    "traffic": {"desiredWeight": 50, "mirrorPercent": 10, "epoch": 7},
    "gates": [{"name": "errors", "verdict": "Safe"}],
    "conditions": [{"type": "Ready", "status": "True"}],
    "lastAction": "00000000000000000099.uid",
}


def restored(saved) -> Status:
    """Return the restored status as the operator parses it."""
    status = build_deployment_status(saved, "b", NOW)
    shown = ModelDeploymentStatus.model_validate(status)
    assert (shown.gates, shown.conditions, shown.last_action) == ((), (), "")
    return parse_status({"metadata": {"name": "churn"}, "status": status})


@pytest.mark.parametrize(
    "stands",
    [
        *({"phase": phase} for phase in ("Preparing", "Shadowing", "Progressing", "Promoting")),
        {"phase": "Paused", "pause": {"reason": "StableAway", "phase": "Progressing"}},
    ],
)
def test_a_candidate_is_rolled_back(stands):
    status = restored(TRIAL | stands)
    assert (status.phase, status.retreat.outcome) == (Phase.ROLLING_BACK, Outcome.ROLLED_BACK)
    assert (status.routing.routes.weights, status.mirror) == ({"old": 100}, 0)
    assert get_code(status.message) == get_code(status.retreat.cause) == "RestoredFromBackup"
    assert_message(status.retreat.cause)


def test_a_baking_promotion_is_undone():
    promoted = {"number": 2, "revision": NEW, "outcome": "Promoted", "endedAt": NOW}
    status = restored({"phase": "Baking", "stable": NEW, "previous": OLD, "history": [promoted]})
    assert (status.routing.routes.weights, status.history) == ({"old": 100}, ())
    assert (status.candidate.name, status.retreat.outcome) == ("new", Outcome.UNDONE)
    assert_message(status.retreat.cause)


@pytest.mark.parametrize(("phase", "target"), [("Healthy", "old"), ("Baking", "older")])
def test_the_undo_target_is_that_of_the_restored_stable_model(phase, target):
    targets = {"undoTarget": OLD, "earlierUndoTarget": OLD | {"name": "older"}}
    status = restored({"phase": phase, "stable": NEW, "previous": OLD, **targets})
    assert status.undo_target.name == target


def test_an_undo_continues():
    status = restored(TRIAL | {"phase": "Promoting", "goingBack": True})
    assert (status.phase, status.going_back, status.weight) == (Phase.PREPARING, True, 0)


def test_a_rejected_model_stays_rejected():
    assert restored({"phase": "RolledBack", "stable": OLD, "rejected": ["new"]}).rejected == (
        "new",
    )


def test_the_code_of_the_last_decision_is_restored():
    saved = {"phase": "RolledBack", "stable": OLD, "message": "any", "code": "GateHarm"}
    assert get_code(restored(saved).message) == "GateHarm"


def test_a_first_deployment_starts_from_scratch():
    assert build_deployment_status({"phase": "Failed", "candidate": NEW}, "b", NOW) == {}


@pytest.mark.parametrize(
    ("saved", "state"), [("Running", "Interrupted"), ("Starting", "Pending"), ("Failed", "Failed")]
)
def test_no_training_is_restored_as_running(saved, state):
    assert build_training_status({"state": saved}, "b", NOW)["state"] == state
