"""The sentences about a deployment in log-only mode come from fields, whatever their wording."""

from sluice.services.rollouts.log_only import describe_logs
from sluice.services.rollouts.snapshot import Snapshot

STATUS = {
    "phase": "NotRecommended",
    "message": "any wording; logs arrive",
    "code": "CandidateRemoved",
    "stable": {"name": "a", "model": "fraud/1"},
    "conditions": [{"type": "Ready", "message": "logs arrive"}],
    "history": [
        {
            "revision": {"name": "b", "model": "fraud/2"},
            "outcome": "RolledBack",
            "code": "GateHarm",
            "cause": "Gate quality: worse",
        }
    ],
}
TITLE = "Fraud/2 is not recommended."


def describe(status):
    return describe_logs(Snapshot(body={"metadata": {}, "status": status}))


def test_a_rejection_has_a_title_and_a_cause():
    past = STATUS["history"][0] | {"code": "UserAction", "cause": "Abort by ann"}
    assert describe(STATUS | {"history": [past]}) == [TITLE, "Abort by ann.", "Logs arrive."]


def test_a_cause_that_the_gates_show_is_omitted():
    assert describe(STATUS) == [TITLE, "Logs arrive."]


def test_another_message_is_shown_without_the_state_of_the_logs():
    assert describe(STATUS | {"code": "WaitingForClearance"}) == ["Any wording.", "Logs arrive."]
