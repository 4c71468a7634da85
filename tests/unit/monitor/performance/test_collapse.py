"""Collapses of recall, calibration and totals in traffic whose days differ greatly."""

from dataclasses import replace

import numpy as np
import pytest
from scipy.special import expit
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_monitor.performance.alarm import AlarmState
from sluice_package.objective import Goal, Objective
from support.monitor.labelled_traffic import START, Watch, build_reference, classify

DAY = 86_400.0
pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")
ROWS = 400
OBJECTIVES = {
    Goal.DETECT: Objective(goal=Goal.DETECT, positive="1"),
    Goal.SCORE: Objective(goal=Goal.SCORE, positive="1", has_probabilities=True),
    Goal.AMOUNT: Objective(goal=Goal.AMOUNT, has_total=True),
}


class Storms:
    """A model that foresees only some of the storms, and its monitor after `calm` days."""

    def __init__(self, goal, calm=35):
        self.goal, self.rng = goal, np.random.default_rng(3)
        times = START - DAY * np.repeat(np.arange(28, 0, -1), ROWS)
        self.watch = Watch(build_reference(self.draw(28), times, OBJECTIVES[goal]))
        assert not any(self.play(calm))

    def draw(self, days):
        rng = self.rng
        foreseen = np.repeat((rng.random(days) < 0.3) * rng.exponential(1, days), ROWS)
        surprise = np.repeat(rng.normal(0, 0.6, days), ROWS)
        risk = foreseen + rng.normal(0, 1, days * ROWS)
        if self.goal is Goal.AMOUNT:
            means = np.exp(risk / 2)
            truth = rng.exponential(means * np.exp(surprise - 0.18))
            return RegressionPredictions(truth=truth, predicted=means)
        said = classify(expit(risk - 3.5), rng.random(len(risk)) < expit(risk + surprise - 3.65))
        return replace(said, predicted=1 * (risk > 1.5))

    def play(self, days, change=lambda _, said: said, keep=lambda _: True):
        """Yield whether a measure is in alarm after each day."""
        for _ in range(days):
            self.watch.now += DAY
            labels = self.watch.answer_at(
                change(self.rng, self.draw(1)), np.full(ROWS, self.watch.now)
            )
            self.watch.label(list(filter(keep, labels)))
            yield bool(self.watch.state.objective.reported)

    def list_collapsed(self):
        """Return the measures that `Decay` names and that only the test for collapses proves."""
        alarms = self.watch.state.objective.alarms
        causes = self.watch.report().findings[0].causes
        return [name for name in causes if name in alarms and alarms[name].alarm.is_collapse]


def guess(rng, said):
    return replace(said, predicted=rng.permutation(np.arange(said.rows) < ROWS / 10) * 1)


def scale(factor, truth=1):
    return lambda _, said: replace(
        said, predicted=factor * said.predicted, truth=truth * said.truth
    )


def double(_, said):
    return classify(np.minimum(2 * said.probability[:, 1], 1), said.truth)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("goal", "change", "measure"),
    [
        (Goal.DETECT, guess, ":1"),
        (Goal.DETECT, scale(0), "recall:1"),
        (Goal.SCORE, double, "calibration"),
        (Goal.AMOUNT, scale(0.43), "total-ratio"),
        (Goal.AMOUNT, scale(1, truth=3), "total-ratio"),
    ],
    ids=["guessing", "no flags", "probabilities", "predictions", "true amounts"],
)
def test_a_collapse_is_an_alarm_within_four_weeks(goal, change, measure):
    storms = Storms(goal)
    assert any(storms.play(28, change))
    assert any(measure in name for name in storms.list_collapsed())


def test_guessing_is_an_alarm_on_positives_alone_without_healthy_weeks():
    storms = Storms(Goal.DETECT, calm=0)
    assert any(storms.play(21, guess, lambda one: one.label == "1"))
    assert storms.list_collapsed() == ["recall:1"]


def test_predictions_that_follow_the_true_amounts_are_no_alarm():
    assert not any(Storms(Goal.AMOUNT).play(21, scale(0.43, truth=0.43)))


def test_one_day_of_missed_positives_is_no_collapse():
    storms = Storms(Goal.DETECT, calm=10)
    list(storms.play(1, lambda _, said: replace(said, truth=1 - said.predicted)))
    list(storms.play(4))
    assert not storms.list_collapsed()


@pytest.mark.slow
@pytest.mark.parametrize(("goal", "change"), [(Goal.DETECT, guess), (Goal.AMOUNT, scale(0.43))])
def test_the_alarm_outlasts_the_healthy_history_and_ends_after_a_repair(goal, change):
    storms = Storms(goal)
    assert any(storms.play(21, change))
    assert all(storms.play(105, change))
    assert not all(storms.play(42))
    assert not any(storms.play(14))


def test_one_found_positive_after_a_pause_does_not_end_a_collapse():
    storms = Storms(Goal.DETECT, calm=0)
    assert any(storms.play(21, guess, lambda one: one.label == "1"))
    list(storms.play(15, guess, lambda _: False))
    labels = storms.watch.answer_at(storms.draw(1), np.full(ROWS, storms.watch.now))
    storms.watch.label([replace(labels[0], prediction="1", label="1")])
    assert storms.list_collapsed() == ["recall:1"]


def test_an_alarm_of_an_earlier_release_is_continued_by_the_ordinary_test():
    state = AlarmState.model_validate_json('{"alarm": {"score": 0, "since": 1}, "cleared_at": 0}')
    assert not state.alarm.is_collapse
