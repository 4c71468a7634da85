"""One column over hours and weeks. tools/bench/monitor measures the error rates."""

from collections import Counter
from dataclasses import replace
from datetime import timedelta

import numpy as np
import pytest
from sluice_monitor.column_drift import ColumnState, DriftTest
from sluice_monitor.silence import Pauses
from sluice_monitor.windows import MAX_WINDOWS, Windows
from sluice_package.bins import CategoryBins, NumberBins
from sluice_package.sketch import CategorySketch, NumberSketch
from sluice_package.variation import Timeline

DAY = 86_400.0
HOUR = 3600.0


@pytest.fixture
def rng():
    return np.random.default_rng(1)


def daily(hours):
    return np.sin(np.arange(hours) * np.pi / 12)


def train(rng, means, rows=200, *, has_time=True):
    values = rng.normal(np.repeat(means, rows))
    bins = NumberBins.from_sketch(NumberSketch.from_values(values))
    timeline = Timeline(np.repeat(np.arange(len(means)) * HOUR, rows))
    swings = timeline.measure_swings(bins, values) if has_time else ()
    return DriftTest(bins=bins, false_alarms=0.02, min_size=0.005, swings=swings)


def watch(rng, test, means, rows=500, state=None):
    """Whether there is an alarm after each hour, and the last state."""
    state, alarms = state or test.start(), []
    for hour, mean in enumerate(means, 1):
        counts = test.bins.count(rng.normal(mean, size=rows))
        state = test.update(state, counts, hour * HOUR, (hour + 1) * HOUR)
        alarms.append(bool(state.alarm))
    return np.array(alarms), state


@pytest.mark.slow
def test_a_small_shift_is_found_in_many_rows_and_stays_an_alarm(rng):
    alarms, _ = watch(rng, train(rng, np.zeros(500)), [0] * 200 + [0.05] * 400)
    assert not alarms[:200].any()
    assert alarms[300:].all()


def test_a_change_below_the_minimum_size_raises_no_alarm_however_certain(rng):
    test = train(rng, np.zeros(500))
    assert watch(rng, test, [0.1] * 5, rows=50_000)[0].all()
    assert not watch(rng, replace(test, min_size=0.05), [0.1] * 5, rows=50_000)[0].any()


@pytest.mark.slow
@pytest.mark.parametrize("rows", [2, 200])
def test_a_cycle_that_training_has_seen_is_no_alarm_but_a_smaller_lasting_shift_is(rng, rows):
    alarms, _ = watch(rng, train(rng, daily(2400), rows), [*daily(240), *daily(240) + 0.5])
    assert not alarms[:240].any()
    assert alarms[-1]


@pytest.mark.slow
def test_a_cycle_unknown_from_training_is_learned_and_passed_to_the_next_model(rng):
    alarms, state = watch(rng, train(rng, daily(480), has_time=False), daily(240))
    assert alarms[:24].any()
    assert not alarms[72:].any()
    successor = train(rng, daily(480), has_time=False)
    kept = ColumnState.model_validate_json(state.model_dump_json())
    assert not watch(rng, successor, daily(72), state=successor.start(kept))[0].any()


@pytest.mark.slow
def test_a_winter_is_no_alarm_in_a_column_that_swings_widely_but_an_unseen_range_is(rng):
    year = np.concatenate([2 * daily(240) + season for season in (-4, 0, 4, 0)])
    strict = train(rng, year, has_time=False)
    test = replace(strict, allows_seasons=True)
    means = [*2 * daily(384), *2 * daily(120) - 4, *[-20] * 3]
    assert watch(rng, strict, means)[0][400:-3].any()
    alarms, state = watch(rng, test, means)
    assert test.is_seasonal(state)
    assert not alarms[72:-3].any()
    assert alarms[-3:].all()


def test_a_column_that_does_not_swing_gets_no_allowance_for_seasons(rng):
    test = replace(train(rng, np.zeros(500), has_time=False), allows_seasons=True)
    assert watch(rng, test, [0] * 48 + [0.5] * 3)[0][-3:].all()


def test_a_daily_fault_is_not_learned_as_a_cycle(rng):
    alarms, _ = watch(rng, train(rng, np.zeros(500)), ([0] * 20 + [1] * 4) * 5)
    assert alarms[23::24].all()
    assert not alarms[19::24].any()


@pytest.mark.slow
def test_a_slow_trend_is_not_learned_as_a_cycle(rng):
    alarms, _ = watch(rng, train(rng, daily(480)), daily(1440) + np.linspace(0, 0.6, 1440))
    assert alarms[-240:].all()


def test_windows_stay_few_and_keep_rows_and_time():
    windows = Windows.start(2)
    for minute in range(1, 1001):
        windows = windows.add([3, 1], minute * 60, minute * 60 + 60)
    counts, rows, seconds = windows.stretches
    assert (len(rows), counts[-1].tolist()) == (MAX_WINDOWS, [3000, 1000])
    assert seconds == pytest.approx(rows / 4 * 60)
    assert (rows[1:] / rows[:-1]).max() <= 2


@pytest.mark.parametrize(("hours", "limit"), [(range(24), 3), (range(8, 18), 45)])
def test_the_silence_limit_adapts_to_nights_but_not_to_one_outage(hours, limit):
    pauses = Pauses()
    for day in (*range(1, 18), *range(21, 25)):
        for hour in hours:
            pauses = pauses.add_rows(day * DAY + hour * HOUR)
    assert pauses.limit / timedelta(hours=1) == pytest.approx(limit, rel=0.01)


@pytest.mark.parametrize("rows", [300, 3000, 30_000])
@pytest.mark.parametrize("categories", [30, 60, 400, 4000])
@pytest.mark.parametrize("skew", [0, 0.3, 1.2])
def test_categories_that_led_by_chance_are_not_drift_but_a_dominant_one_is(
    rng, rows, categories, skew
):
    weights = np.arange(1.0, categories + 1) ** -skew
    known, later = (rng.choice(categories, n, p=weights / weights.sum()) for n in (rows, 100_000))
    bins = CategoryBins.from_sketch(CategorySketch.from_counts(Counter(map(str, known)), 0))
    test = DriftTest(bins=bins, false_alarms=0.02, min_size=0.005)
    assert not test.update(test.start(), bins.count(later).counts, 0, DAY).alarm
    later[::2] = known.max()
    assert test.update(test.start(), bins.count(later).counts, 0, DAY).alarm


def feed(test, windows, seconds):
    state, alarms = test.start(), []
    for turn, values in enumerate(windows, 1):
        state = test.update(state, test.bins.count(values), turn * seconds, (turn + 1) * seconds)
        alarms.append(bool(state.alarm))
    return np.array(alarms)


def test_the_same_customers_every_night_are_no_more_evidence_than_once(rng):
    test, customers = train(rng, np.zeros(500)), rng.normal(size=2000)
    alarms = feed(test, [customers] * 40 + [customers + 0.3], DAY)
    assert not alarms[5:-1].any()
    assert alarms[-1]


@pytest.mark.slow
def test_ten_rows_of_each_user_count_as_one(rng):
    windows = (np.repeat(rng.normal(mean, size=50), 10) for mean in [0] * 600 + [0.5] * 10)
    alarms = feed(train(rng, np.zeros(500)), windows, 60)
    assert not alarms[30:600].any()
    assert alarms[-1]


@pytest.mark.slow
def test_noise_does_not_lift_a_change_over_the_minimum_size(rng):
    test = replace(train(rng, np.zeros(500)), min_size=0.05)
    assert not feed(test, rng.normal(0.075, size=(700, 500)), 60).any()


@pytest.mark.parametrize("days", [1, 14])
def test_an_outage_in_the_training_data_does_not_make_the_next_one_normal(rng, days):
    means = np.where(np.arange(56 * 24) < days * 24, np.nan, 0)
    alarms, _ = watch(rng, train(rng, means, rows=50), [0] * 24 + [np.nan])
    assert alarms.tolist() == [False] * 24 + [True]


@pytest.mark.slow
def test_an_alarm_that_began_small_ends_soon_after_the_repair(rng):
    shifts = np.repeat([0.3, 1.5, 0], 96)
    alarms, _ = watch(rng, train(rng, daily(960) / 2), daily(288) / 2 + shifts)
    assert alarms[95:192].all()
    assert not alarms[216:].any()


def test_monthly_batches_do_not_count_as_silence_from_the_second_on():
    pauses = Pauses().add_rows(DAY)
    for month in range(1, 6):
        pauses = pauses.add_rows((1 + 30 * month) * DAY)
        assert pauses.limit > timedelta(days=31)
