"""Models that are no better than chance."""

from dataclasses import replace

import numpy as np
import pytest
from scipy.special import softmax
from sluice_package.objective import Goal, Objective
from support.monitor.labelled_traffic import (
    START,
    Watch,
    build_reference,
    classify,
    draw_classes,
    draw_numbers,
)

DAY = 86_400.0
DETECT = Objective(goal=Goal.DETECT, positive="1")


def draw_rare(rng, rows):
    said = draw_classes(rng, rows, centre=-4.5)
    return replace(said, predicted=1 * (said.probability[:, 1] > 0.06))


def draw_five(rng, rows):
    scores = rng.normal(size=(rows, 5))
    return classify(softmax(scores, axis=1), (scores + rng.gumbel(size=(rows, 5))).argmax(axis=1))


def shuffle(rng, said):
    return replace(said, truth=rng.permutation(said.truth))


@pytest.mark.parametrize(
    ("draw", "holdout", "rows", "objective"),
    [
        (draw_rare, 100, 15_000, DETECT),
        (draw_classes, 20, 3000, None),
        (draw_five, 20, 3000, None),
        (draw_numbers, 10, 3000, None),
    ],
)
def test_guessing_raises_an_alarm_despite_a_tiny_holdout(draw, holdout, rows, objective):
    rng = np.random.default_rng(0)
    watch = Watch(build_reference(draw(rng, holdout), objective=objective))
    watch.play(draw(rng, rows))
    assert not watch.state.skill.alarm
    watch.play(shuffle(rng, draw(rng, rows)))
    decay = watch.report().findings[0]
    assert (bool(watch.state.skill.alarm), decay.alarm, decay.is_minor) == (True, True, False)
    watch.play(draw(rng, rows))
    assert not watch.state.skill.alarm


@pytest.mark.parametrize("is_guessing", [False, True])
def test_reported_positives_are_compared_with_all_predictions(is_guessing):
    rng = np.random.default_rng(0)
    watch = Watch(build_reference(draw_rare(rng, 100), objective=DETECT))
    said = draw_rare(rng, 20_000)
    labels = watch.answer(shuffle(rng, said) if is_guessing else said)
    watch.label([one for one in labels if one.label == "1"])
    assert ("no better than chance" in watch.report().findings[0].message) is is_guessing


def test_one_day_of_guessing_is_not_an_alarm_if_days_differ():
    rng = np.random.default_rng(0)
    stormy = draw_classes(rng, 10_000, rate=np.repeat(rng.uniform(0.3, 2, 20), 500))
    watch = Watch(build_reference(stormy, START - 20 * DAY + np.arange(10_000) * DAY / 500))
    alarms = []
    for _ in range(10):
        watch.play(shuffle(rng, draw_classes(rng, 2000)), DAY)
        alarms.append(bool(watch.state.skill.alarm))
    assert (alarms[0], alarms[-1]) == (False, True)
