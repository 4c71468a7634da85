"""The sentences about a deployment in log-only mode come from fields, whatever their wording."""

from sluice.services.rollouts.holds import Wait
from sluice.services.rollouts.log_only import describe_logs

VIEW = {
    "phase": "NotRecommended",
    "message": "any wording; logs arrive",
    "stable": "a",
    "candidate": None,
    "modelNames": {"a": "fraud/1", "b": "fraud/2"},
    "conditions": [{"type": "Ready", "message": "logs arrive"}],
    "history": [{"revision": "b", "outcome": "RolledBack", "cause": "Gate quality: worse"}],
}
NO_HOLDS = Wait({}, ())
TITLE = "Fraud/2 is not recommended."


def test_a_rejection_has_a_title_and_a_cause():
    _, sentences = describe_logs(VIEW, NO_HOLDS, "CandidateRemoved")
    assert sentences == [TITLE, "Gate quality: worse.", "Logs arrive."]


def test_the_cause_can_be_omitted():
    assert describe_logs(VIEW, NO_HOLDS, "CandidateRemoved", has_details=False)[1] == [
        TITLE,
        "Logs arrive.",
    ]


def test_another_message_is_shown_without_the_state_of_the_logs():
    assert describe_logs(VIEW, NO_HOLDS, "WaitingForClearance")[1] == [
        "Any wording.",
        "Logs arrive.",
    ]
