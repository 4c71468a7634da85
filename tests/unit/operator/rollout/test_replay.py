import json
from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.replay import (
    Entry,
    compute_digest,
    decision_to_dict,
    observation_from_dict,
    observation_to_dict,
    replay_entries,
    status_from_json,
    status_to_json,
)
from sluice_operator.rollout.status import (
    Attempt,
    Outcome,
    Pause,
    PauseReason,
    PendingRollback,
    Phase,
    Status,
)
from sluice_operator.rollout.wording import to_first_wording, use_first_wording
from sluice_operator.types import Action, ActionVerb, Pairs, Window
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
    """A status with evidence whose numbers have no short decimal form."""
    seen = sight(window("errors", stable=1, candidate=3), window("slo", candidate=3))
    return decide(spec(), status(), seen).status


@pytest.mark.parametrize("state", [Status(deployment="churn"), status(), FULL])
def test_a_status_comes_back_equal(state):
    assert status_from_json(status_to_json(state)) == state


def test_evidence_comes_back_to_the_last_bit():
    state = judged()
    harm = state.gates["errors"].evidence.harm
    assert any(value != round(value, 6) for value in harm)
    again = status_from_json(status_to_json(state))
    assert [value.hex() for value in again.gates["errors"].evidence.harm] == [
        value.hex() for value in harm
    ]
    assert status_to_json(again) == status_to_json(state)


def test_a_status_of_before_a_field_was_added_is_read():
    plain = json.loads(status_to_json(status()))
    del plain["stable_away"]
    assert status_from_json(json.dumps(plain)) == status()


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"deployment": 3}'])
def test_what_is_no_status_is_refused(text):
    with pytest.raises(ValueError, match="Status"):
        status_from_json(text)


def test_records_of_before_labels_were_counted_have_equal_digests():
    """They hold neither count, and `sluice rollout replay` compares digests."""
    state = judged()
    evidence = replace(state.gates["errors"].evidence, labels=(120, 90))
    gates = {**state.gates, "errors": replace(state.gates["errors"], evidence=evidence)}
    assert compute_digest(replace(state, gates=gates)) == compute_digest(state)
    assert status_from_json(status_to_json(replace(state, gates=gates))).gates == gates
    assert "both_wrong" not in json.dumps(observation_to_dict(sight(window())))
    assert "both_wrong" not in status_to_json(state)


def test_an_observation_comes_back_equal():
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


def test_a_router_that_was_not_read_stays_unread():
    assert observation_from_dict(observation_to_dict(sight(routes=None))).serving.routes is None


def test_a_decision_can_be_written_as_json():
    plain = decision_to_dict(decide(spec(), status(), sight(window())))
    assert json.loads(json.dumps(plain))["status"]["deployment"] == "churn"


@pytest.mark.parametrize(
    ("present", "first"),
    [
        (
            "Waiting for metrics before sending traffic to churn-two: slo: no answer",
            "No counts yet, so no request: slo: no answer",
        ),
        ("Waiting for metrics: no answer", "No counts: no answer"),
        ("No metrics for longer than noDataLimit; see the gates", "No counts; see the gates"),
        ("slo has had no metrics for 2m: x", "slo has had no counts for 0:02:00: x"),
        (
            "churn-two has no traffic: The spec now names churn-three",
            "churn-two has no traffic: churn-three is wanted instead",
        ),
        ("The spec names churn-one again", "churn-one is wanted again"),
        (
            "Bake ended early: the spec now names churn-one",
            "Bake ended early: churn-one is wanted",
        ),
        ("Bake is over; the previous revision is removed", "The old revision is let go"),
        ("No approval within 1h", "Nobody approved within 1:00:00"),
        ("slo undecided after 36h", "slo undecided after 1 day, 12:00:00"),
        (
            "churn-two was not ready within 90s: no server",
            "churn-two was not ready within 0:01:30: no server",
        ),
        ("churn-two had traffic but was not ready for 10 s",) * 2,
        (
            "Weight 50 waits for proof of safety by slo, better",
            "Weight 50 needs proof that slo, better is safe",
        ),
        ("Waiting for Resume: the step has no duration", "Waiting for Resume, as the step says"),
        ("Removing churn-two from all routes", "Taking churn-two off all routes"),
        (
            "The router does not apply the desired traffic: its routes differ",
            "The router does not carry the wanted traffic: drift",
        ),
        (
            "The router does not apply the desired traffic: no answer",
            "The router does not carry the wanted traffic: no answer",
        ),
        (
            "requests: 9; odds over those expected 2; the candidate got 20.00%, expected 10.00%",
            "requests: 9; odds over those wanted 2; the candidate got 20.00%, wanted were 10.00%",
        ),
        (
            "Gate classes: ratio 2, the strongest evidence",
            "Gate classes: ratio 2, the most telling",
        ),
        (
            "Promote of churn-two is not possible in phase Healthy (no candidate)",
            "Promote of churn-two does not fit: Healthy, no candidate",
        ),
        (
            "Promote of churn-two was skipped, because Abort of churn-two takes precedence",
            "Promote of churn-two was overtaken by Abort of churn-two",
        ),
    ],
)
def test_texts_can_be_said_as_the_first_release_did(present, first):
    assert to_first_wording(present) == first


def test_a_record_with_the_words_of_the_first_release_is_replayed_to_the_bit():
    """Also where they stay in the status, and a record that changes its words in the middle."""
    wanted = spec().model_copy(
        update={"model": spec().model.model_copy(update={"uri": "s3://b/3"})}
    )
    looks = [replace(sight(), now=NOW + timedelta(seconds=second)) for second in range(4)]
    before, entries = status(), []
    for number, seen in enumerate(looks):
        after = decide(wanted, before, seen).status
        after = use_first_wording(after) if number < 2 else after
        known = (before, wanted) if not entries else (None, None)
        entries.append(
            Entry(before=known[0], spec=known[1], seen=seen, digest=compute_digest(after))
        )
        before = after
    replay = list(replay_entries(entries))
    assert [replayed.equal for replayed in replay] == [True] * 4
    assert replay[0].decision.status.retreat.cause.endswith(" is wanted instead")
