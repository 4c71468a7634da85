"""A model's own training rows never drift, and real changes in the same columns still do."""

import numpy as np
import pandas as pd
import pytest
from sklearn.ensemble import ExtraTreesClassifier, ExtraTreesRegressor
from sluice_components.package.baseline import measure_variation
from sluice_core.api.monitor import Monitor
from sluice_monitor.drift import DriftChecker, check_batch
from sluice_package.contract import Contract
from sluice_package.profile import AnswerProfile, profile_frame
from sluice_package.reference import Reference
from sluice_package.schema import Column, Schema
from sluice_package.summary import summarize

ROWS = 3000
TEXTS = {
    "long tail": lambda rng: rng.zipf(1.3, ROWS),
    "all unique": lambda rng: rng.integers(2**60, size=ROWS),
    "half unique": lambda rng: rng.integers(2**60, size=ROWS) * rng.integers(2, size=ROWS),
    "uniform": lambda rng: rng.integers(ROWS, size=ROWS),
}


def build_reference(frame, kind, answers=None):
    schema = Schema(columns=[Column(name=name, type=kind) for name in frame])
    profile = profile_frame(frame, schema).model_copy(update={"answers": answers})
    classes = ("0", "1") if answers and answers.confidence else ()
    return Reference.from_profile(Contract(input=schema, target="y", classes=classes), profile)


def check(reference, frame, *answers):
    """Check a batch against the reference as the monitor reads it from the ledger."""
    summary = summarize(reference, frame, *(answers or [np.zeros(len(frame))]))
    return check_batch(Reference.model_validate_json(reference.model_dump_json()), summary)


@pytest.mark.parametrize("draw", TEXTS.values(), ids=TEXTS)
def test_training_categories_do_not_drift_alone_or_mixed_with_fresh_rows(draw):
    rng = np.random.default_rng(1)
    own, fresh = (pd.DataFrame({"town": draw(rng).astype(str)}) for _ in range(2))
    reference = build_reference(own, "string")
    (column,) = check(reference, own).inputs
    assert (column.alarm, column.change, column.expected) == (False, 0, column.observed)
    for frame in (fresh, pd.concat([own, fresh]), pd.concat([own] * 20)):
        assert not check(reference, frame).inputs[0].alarm
    taken_over = own.assign(town=own["town"].where(own.index % 2 == 0, own["town"].max()))
    assert check(reference, taken_over).inputs[0].alarm


def test_training_categories_do_not_drift_as_live_traffic_but_a_new_spelling_does():
    rng = np.random.default_rng(2)
    own = pd.DataFrame({"town": TEXTS["long tail"](rng).astype(str)})
    reference = build_reference(own, "string")
    checker = DriftChecker(reference, Monitor())
    state, alarms = checker.start(), []
    for minute in range(1, 32):
        rows = own.sample(300, random_state=minute) + ("" if minute < 31 else " ")
        period = (60 * minute, 60 * minute + 60)
        state = checker.update(state, summarize(reference, rows, np.zeros(300), period=period))
        alarms.append(checker.report(state).inputs[0].alarm)
    assert alarms == [False] * 30 + [True]


@pytest.mark.parametrize("kind", [ExtraTreesClassifier, ExtraTreesRegressor])
def test_predictions_for_memorized_rows_do_not_drift(kind):
    rng, is_classifier = np.random.default_rng(3), kind is ExtraTreesClassifier
    table = pd.DataFrame(rng.normal(size=(2 * ROWS, 2)), columns=["a", "b"])
    target = table["a"] + 2 * rng.normal(size=2 * ROWS)
    train, holdout = table[:ROWS], table[ROWS:]
    model = kind(10, random_state=0).fit(
        train, ((target > 2) * 1 if is_classifier else target)[:ROWS]
    )

    def predict(rows):
        confidences = model.predict_proba(rows).max(axis=1) if is_classifier else None
        return model.predict(rows), confidences

    values, confidences = predict(holdout)
    answers = (
        AnswerProfile.from_classes(values.astype(str).tolist(), confidences)
        if is_classifier
        else AnswerProfile.from_numbers(values)
    )
    old = build_reference(train, "float", answers)
    new = old.model_copy(update={"variation": measure_variation(old, model, train, None)})

    def has_drifted(reference, rows):
        return check(reference, rows, *predict(rows)).findings[2].alarm

    assert has_drifted(old, train)
    assert [has_drifted(new, rows) for rows in (train, table, holdout)] == [False] * 3
    assert has_drifted(new, holdout + 2)
