"""Inputs that follow the seasons, under a model whose training data lacks some of them."""

import numpy as np
import pytest
from sluice_core.api.monitor import Monitor
from sluice_monitor.drift import DriftChecker
from sluice_package.summary import summarize
from sluice_package.variation import Timeline, Variation
from support.monitor.monitored_model import build_reference, draw_customers

DAY = 86_400.0


def find_second_alarm(weekly, change):
    """Let `age` drift under one revision, and change it again under the next."""
    rng, reference = np.random.default_rng(0), build_reference()
    past = draw_customers(rng, 8000, age=np.linspace(-weekly, weekly, 8000))
    timeline = Timeline(np.linspace(0, 80 * DAY, 8000))
    swings = {n: timeline.measure_swings(bins, past[n]) for n, bins in reference.inputs.items()}
    variation = Variation(seconds=80 * DAY, inputs=swings)
    checker = DriftChecker(reference.model_copy(update={"variation": variation}), Monitor())
    state, found = None, []
    for month, alter in enumerate([lambda age: age + 30, change], 1):
        state = checker.start(state)
        for day in range(30 * month, 30 * month + 6):
            rows = draw_customers(rng, 500)
            rows["age"] = alter(rows["age"]) if day % 30 > 2 else rows["age"]
            period = day * DAY, (day + 1) * DAY
            summary = summarize(reference, rows, rng.integers(0, 2, 500), period=period)
            state = checker.update(state, summary)
        found.append(checker.report(state).findings[1])
    assert (found[0].alarm, found[0].is_minor, found[1].alarm) == (True, False, True)
    return found[1]


def test_only_the_first_drift_of_a_seasonal_input_is_a_warning():
    assert find_second_alarm(1, lambda age: age + 30).is_minor


@pytest.mark.parametrize(
    ("weekly", "change"),
    [(0, lambda age: age + 30), (1, lambda age: age * 100), (1, lambda age: age * np.nan)],
    ids=["steady input", "other units", "missing"],
)
def test_a_change_that_no_season_explains_is_always_a_warning(weekly, change):
    assert not find_second_alarm(weekly, change).is_minor
