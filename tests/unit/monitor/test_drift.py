"""Several columns of a package that has no record of their seasonality."""

import numpy as np
import pytest
from sluice_core.api.monitor import Monitor
from sluice_monitor.drift import DriftChecker, check_batch
from sluice_package.schema import Column, Schema
from sluice_package.summary import summarize
from support.messages import assert_message
from support.monitor import labelled_traffic
from support.monitor.labelled_traffic import draw_classes, draw_numbers
from support.monitor.monitored_model import build_reference, draw_customers

HOUR = 3600.0


def watch_evening(age_swing):
    """The input finding on the sixth evening. Customers spend more each evening."""
    rng, reference = np.random.default_rng(1), build_reference()
    checker = DriftChecker(reference, Monitor())
    state = checker.start()
    for hour in range(1, 6 * 24):
        age, spend = age_swing * np.sin(hour * np.pi / 12), 0.5 * (hour % 24 == 23) - 0.02
        frame, period = draw_customers(rng, 500, age, spend), (hour * HOUR, (hour + 1) * HOUR)
        summary = summarize(reference, frame, rng.integers(0, 2, 500), period=period)
        state = checker.update(state, summary)
    return checker.report(state).findings[1]


@pytest.mark.slow
def test_one_sided_swings_are_normal_only_if_another_input_shows_a_cycle():
    assert set(watch_evening(age_swing=0).causes) == {"spend"}
    assert watch_evening(age_swing=0.5).alarm is False


@pytest.mark.slow
def test_inputs_that_are_tested_loosely_are_named():
    assert_message(watch_evening(age_swing=1.5).message, "age")


@pytest.mark.parametrize(("drifted", "alarm"), [(2, False), (5, True)])
def test_many_negligible_inputs_matter_together(drifted, alarm):
    known, rng = build_reference(), np.random.default_rng(1)
    names = [f"x{number}" for number in range(200)]
    columns = [Column(name=name, type="float") for name in names]
    reference = known.model_copy(
        update={
            "contract": known.contract.model_copy(update={"input": Schema(columns=columns)}),
            "inputs": dict.fromkeys(names, known.inputs["age"]),
            "importances": dict.fromkeys(names, 1 / 200),
        }
    )
    rows = {name: rng.normal(40 + 20 * (name in names[:drifted]), 10, 500) for name in names}
    report = check_batch(reference, summarize(reference, rows, rng.integers(0, 2, 500)))
    assert report.findings[1].alarm is alarm


def move_confidence(said, change):
    return said.predicted, change(said.probability.max(axis=1))


@pytest.mark.parametrize(
    ("draw", "move", "alarm"),
    [
        (draw_classes, lambda said: move_confidence(said, lambda c: np.minimum(c, 0.95)), False),
        (draw_classes, lambda said: move_confidence(said, lambda c: np.minimum(c, 0.7)), True),
        (draw_classes, lambda said: move_confidence(said, np.ones_like), True),
        (draw_numbers, lambda said: [np.maximum(said.predicted, 0.55)], False),
        (draw_numbers, lambda said: [said.predicted * 1.3], True),
        (draw_numbers, lambda said: [np.where(said.predicted > 2.5, 1e9, said.predicted)], True),
    ],
)
def test_a_negligible_input_may_move_the_predictions_only_slightly(draw, move, alarm):
    rng = np.random.default_rng(1)
    known = {"inputs": build_reference().inputs, "importances": {"age": 1, "spend": 0}}
    reference = labelled_traffic.build_reference(draw(rng, 20_000)).model_copy(update=known)
    answers = move(draw(rng, 10_000))

    def check(**shifts):
        rows = draw_customers(rng, 10_000, **shifts)
        return check_batch(reference, summarize(reference, rows, *answers)).findings

    assert [check()[2].alarm, check(age=1, spend=2)[2].alarm] == [True, True]
    _, of_inputs, of_answers = check(spend=2)
    assert (bool(of_inputs.alarm), of_answers.alarm) == (alarm, alarm)


@pytest.mark.parametrize("highest", [0.99, 0.999998, 1.0])
@pytest.mark.parametrize("rows", [100, 5000])
def test_no_confidence_is_shown_above_one(highest, rows):
    stated = np.minimum(np.linspace(0.2, 1.1, rows), highest)
    reference = labelled_traffic.build_reference(labelled_traffic.classify(stated, stated > 0.5))
    checker, ones = DriftChecker(reference, Monitor()), np.ones(500)
    summary = summarize(reference, {}, ones.astype(int), ones, (HOUR, 2 * HOUR))
    answers = checker.report(checker.update(checker.start(), summary)).answers
    (column,) = (one for one in answers if one.name == "confidence")
    name = column.bins[np.argmax(column.observed)]
    assert name != "above 1"
    assert float(name.split()[-1]) <= 1
    assert "above 1" not in column.message
