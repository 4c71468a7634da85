"""Which rows are selected for review, and which of their values are stored."""

import json
from collections import Counter

import numpy as np
import pandas as pd
import pytest
from sluice_core.api.monitor import Review
from sluice_package.contract import Contract
from sluice_package.profile import AnswerProfile, profile_frame
from sluice_package.reference import Reference
from sluice_package.review_policy import ReviewPolicy, ReviewSelector
from sluice_package.schema import Column, Schema

REASONS = ("random", "unsure", "unusual")
ROWS = 1000
COLUMNS = (
    Column(name="age", type="integer", nullable=True),
    Column(name="plan", type="string"),
    Column(name="ticket", type="string"),
    Column(name="income", type="float", personal=True),
    Column(name="member", type="boolean", nullable=True),
    Column(name="since", type="timestamp"),
)
FRAME = pd.DataFrame(
    {
        "age": 20.0 + np.arange(ROWS) % 50,
        "plan": "basic",
        "ticket": [f"t{n}" for n in range(ROWS)],
        "income": 4321.5,
        "member": 1.0,
        "since": pd.Timestamp("2024-05-01 08:00"),
    }
)
RISING = np.linspace(0.5, 1, ROWS)


def select(inputs, confidences=RISING, limit=ROWS, **policy):
    contract = Contract(input=Schema(columns=COLUMNS), target="y", classes=("0", "1"))
    answers = AnswerProfile.from_classes(["1"] * ROWS, confidences)
    profile = profile_frame(FRAME, contract.input).model_copy(update={"answers": answers})
    reference, rng = Reference.from_profile(contract, profile), np.random.default_rng(0)
    selector = ReviewSelector(ReviewPolicy(**policy), reference, profile, rng)
    return selector.select(inputs, confidences, dict.fromkeys(REASONS, limit))


def test_the_policy_is_that_of_the_model_deployment():
    assert dict(ReviewPolicy()) == dict(Review())


def test_the_least_confident_share_is_unsure():
    positions = [one.position for one in select(FRAME, unsure=0.05, random=0)]
    assert positions == list(range(len(positions)))
    assert 50 <= len(positions) <= 55


@pytest.mark.parametrize("confidences", [np.ones(ROWS), None])
def test_a_model_with_full_or_no_confidence_has_no_unsure_rows(confidences):
    assert select(FRAME, confidences, random=0) == []


def test_unseen_values_are_unusual_unless_new_values_are_common():
    asked = FRAME.assign(ticket="new", since=pd.Timestamp("2030-01-01"))
    asked.loc[[3, 5, 6], "age"], asked.loc[7, "plan"] = [19, 90, np.nan], "gold"
    assert [one.position for one in select(asked, None, random=0)] == [3, 5, 7]
    assert select(asked, None, random=0, unusual=False) == []


def test_the_random_share_is_drawn_from_all_rows_also_under_a_limit():
    kept = select(FRAME, limit=200, unsure=0.5, random=0.5)
    assert Counter(one.reason for one in kept) == {"random": 200, "unsure": 200}
    assert 440 < np.mean([one.position for one in kept if one.reason == "random"]) < 560


@pytest.mark.parametrize("form", [lambda column: column, lambda column: column.to_numpy()])
def test_values_are_kept_as_they_were_sent_and_personal_ones_are_not(form):
    backwards = FRAME.set_axis(FRAME.index[::-1])
    first = select({name: form(backwards[name]) for name in FRAME}, random=1)[0]
    values = (20, "basic", "t0", "***", True, "2024-05-01T08:00:00")
    assert first.inputs == json.dumps(dict(zip(FRAME, values, strict=True)))
