"""Decay, label shift and the performance estimate, from predictions with known labels."""

from dataclasses import replace
from itertools import groupby

import numpy as np
import pytest
from sluice_core.api.monitor import Monitor, Review
from sluice_package.holdout import parse_performance
from support.messages import assert_message
from support.monitor.labelled_traffic import (
    START,
    Watch,
    build_reference,
    classify,
    draw_classes,
    draw_numbers,
)

DAY = 86_400.0
HOUR = 3600.0
DECIMAL = r"\d+\.\d+"

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")
QUIET = (False, False)


@pytest.fixture
def rng():
    return np.random.default_rng(7)


@pytest.fixture
def watch(rng):
    return Watch(build_reference(draw_classes(rng, 20_000)))


@pytest.fixture
def regression(rng):
    return Watch(build_reference(draw_numbers(rng, 20_000)))


def list_alarms(watch):
    return tuple(one.alarm for one in watch.report().findings)


def find_gap(watch):
    assert list_alarms(watch) == (None, None)
    return watch.report().findings[0].reason


@pytest.mark.slow
def test_a_model_as_good_as_on_its_holdout_raises_no_alarm(watch, rng):
    assert {watch.play(draw_classes(rng, 300)) for _ in range(100)} == {QUIET}
    assert list_alarms(watch) == QUIET
    assert watch.report().figure.message == ""


def test_windows_use_the_prediction_time_for_any_order_of_labels(watch, rng):
    days = [draw_classes(rng, 500, flipped=share) for share in (0, 0.2, 0.4)]
    labels = [one for day in days for one in watch.answer(day, DAY)]
    for page in np.array_split(rng.permutation(labels), 5):
        watch.label(list(page))
    measured = watch.report().figure.measured
    assert [one.value for one in measured] == [(d.truth == d.predicted).mean() for d in days]
    assert list_alarms(watch)[0]


@pytest.mark.slow
def test_an_alarm_lasts_as_long_as_the_decay(watch, rng):
    shares = [0] * 30 + [0.2] * 60 + [0] * 60
    alarms = [watch.play(draw_classes(rng, 500, flipped=share))[0] for share in shares]
    assert (any(alarms[:30]), all(alarms[32:90]), any(alarms[96:])) == (False, True, False)


@pytest.mark.slow
def test_a_decay_just_over_the_minimum_size_is_one_minor_alarm(watch, rng):
    alarms = [watch.play(draw_classes(rng, 500, flipped=0.06))[0] for _ in range(200)]
    assert [alarm for alarm, _ in groupby(alarms)] == [False, True]
    assert watch.report().findings[0].is_minor


@pytest.mark.parametrize(("least", "alarm"), [(0.1, True), (0.5, False)])
def test_a_decay_below_the_minimum_size_raises_no_alarm(watch, rng, least, alarm):
    watch.spec = Monitor(min_decay=least)
    assert watch.play(draw_classes(rng, 30_000, flipped=0.12))[0] is alarm


def test_a_halved_base_rate_is_a_label_shift_and_discredits_the_estimate(watch, rng):
    watch.play(draw_classes(rng, 1000, rate=0.5))
    assert list_alarms(watch) == (False, True)
    assert_message(watch.report().figure.message, mask=[DECIMAL])


def test_harder_inputs_are_estimated_without_labels_and_are_no_label_shift(watch, rng):
    labels = watch.answer(draw_classes(rng, 10_000, centre=0))
    figure = watch.report().figure
    assert find_gap(watch) == "NoLabels"
    assert figure.estimated[-1].upper < figure.expected - 0.04
    assert watch.label(labels) == (True, False)


@pytest.mark.slow
@pytest.mark.parametrize(("draw", "centre"), [(draw_classes, -0.5), (draw_numbers, 0.3)])
def test_nine_of_ten_intervals_contain_the_later_measured_value(rng, draw, centre):
    held = []
    for _ in range(200):
        watch, said = Watch(build_reference(draw(rng, 1000))), draw(rng, 500, centre=centre)
        watch.answer(said)
        point, loss = watch.report().figure.estimated[-1], abs(said.truth - said.predicted).mean()
        held.append(point.lower <= (1 - loss if draw is draw_classes else loss) <= point.upper)
    assert 0.85 <= np.mean(held) <= 0.96


def test_predictions_outside_the_holdout_range_discredit_the_estimate(regression, rng):
    regression.answer(draw_numbers(rng, 1000, centre=3))
    assert_message(regression.report().figure.message, mask=[DECIMAL])


@pytest.mark.slow
@pytest.mark.parametrize("has_times", [True, False])
def test_a_bad_day_is_no_alarm_where_the_holdout_had_such_days(rng, has_times):
    holdout = draw_classes(rng, 20_000, flipped=np.repeat(rng.uniform(0, 0.4, 20), 1000))
    times = START + np.arange(20_000) * DAY / 1000
    watch = Watch(build_reference(holdout, times if has_times else None))
    alarms = [watch.play(draw_classes(rng, 2000, flipped=0.55), DAY)[0] for _ in range(30)]
    assert (alarms[0], alarms[-1]) == (not has_times, True)


@pytest.mark.slow
def test_bad_weekends_are_learned_from_the_labels(rng):
    watch = Watch(build_reference(draw_classes(rng, 20_000, flipped=0.25 * 2 / 7)))
    days = (draw_classes(rng, 2500, flipped=0.25 * (day % 7 > 4)) for day in range(42))
    alarms = [watch.play(day, DAY)[0] for day in days]
    assert (any(alarms[:7]), any(alarms[10:])) == (True, False)


@pytest.mark.parametrize(("flipped", "alarm"), [(0, None), (0.4, True)])
def test_labels_that_stop_prove_no_health_and_end_no_alarm(watch, rng, flipped, alarm):
    watch.play(draw_classes(rng, 1000, flipped=flipped))
    watch.answer(draw_classes(rng, 1000), 3 * DAY)
    decay = watch.report().findings[0]
    assert decay.alarm == alarm
    assert_message(decay.message, "3 days", mask=[DECIMAL])


def test_few_labels_are_shown_but_not_judged(watch, rng):
    watch.play(draw_classes(rng, 1))
    assert (find_gap(watch), watch.report().figure.measured[0].rows) == ("TooFewLabels", 1)


def test_labels_of_one_class_only_are_not_judged(watch, rng):
    watch.label([one for one in watch.answer(draw_classes(rng, 3000)) if one.label == "1"])
    assert (find_gap(watch), watch.report().figure.measured) == ("MissingClass", ())


def test_a_run_of_the_class_that_has_become_frequent_does_not_interrupt_a_label_shift(rng):
    watch = Watch(build_reference(draw_classes(rng, 20_000, centre=0)))
    said = draw_classes(rng, 5000, centre=0)
    is_lost = rng.random(said.rows) < np.where(said.predicted, 0.2, 0.8)  # the accuracy stays
    assert watch.play(replace(said, truth=said.truth * ~is_lost)) == (False, True)

    watch.play(draw_classes(rng, 20, centre=0, rate=0))

    assert watch.report().findings[1].reason == "Shifted"


def test_one_class_is_provisional_when_every_prediction_has_its_label(watch, rng):
    watch.play(draw_classes(rng, 1000, rate=0))
    assert {(one.alarm, one.reason) for one in watch.report().findings} == {
        (None, "ProvisionalLabels")
    }


@pytest.mark.slow
@pytest.mark.parametrize("is_fixed", [True, False])
@pytest.mark.parametrize("flipped", [0, 0.3])
def test_predictions_wait_for_the_class_whose_labels_arrive_later(watch, rng, is_fixed, flipped):
    due, alarms = {}, set()
    for step in range(80):
        for one in watch.answer(draw_classes(rng, 300, flipped=flipped), 6 * HOUR):
            delay = (8 if is_fixed else int(rng.exponential(8))) * (one.label == "0")
            due.setdefault(step + delay, []).append(one)
        alarms.add(any(watch.label(due.pop(step))))
    assert (True in alarms, list_alarms(watch)[0]) == (flipped > 0, flipped > 0)
    assert_message(watch.report().findings[0].message, mask=[DECIMAL])


def test_invalid_labels_are_named_and_leave_no_alarm(watch, rng):
    watch.label([replace(one, label="late") for one in watch.answer(draw_classes(rng, 3000))])
    assert find_gap(watch) == "UnreadableLabels"
    watch.play(draw_classes(rng, 3000))
    assert list_alarms(watch) == QUIET
    assert_message(watch.report().findings[0].message, "3,000", mask=[DECIMAL])


@pytest.mark.slow
@pytest.mark.parametrize("labelled", [0, 0.3, 1])
def test_rows_selected_for_review_do_not_bias_the_accuracy(watch, rng, labelled):
    watch.spec = Monitor(review=Review(random=0.1))
    labels = []
    for one in watch.answer(draw_classes(rng, 60_000), 3 * DAY):
        is_random = rng.random() < 0.1
        is_selected = not is_random and one.confidence < 0.65
        if is_random or is_selected or rng.random() < labelled:
            labels.append(replace(one, is_selected=is_selected))
    assert watch.label(labels) == QUIET
    figure = watch.report().figure
    assert np.mean([one.value for one in figure.measured]) == pytest.approx(figure.expected, 0.02)


def test_selected_rows_alone_are_not_judged(watch, rng):
    labels = watch.answer(draw_classes(rng, 5000))
    watch.label([replace(one, is_selected=True) for one in labels if one.confidence < 0.6])
    assert find_gap(watch) == "SelectedLabelsOnly"


@pytest.mark.slow
def test_a_rare_class_raises_an_alarm_only_when_it_grows(rng):
    watch = Watch(build_reference(draw_classes(rng, 5000, centre=-7)))
    assert {watch.play(draw_classes(rng, 300, centre=-7)) for _ in range(100)} == {QUIET}
    assert watch.play(draw_classes(rng, 10_000, centre=-7, rate=10))[1]


def test_the_shifting_class_is_named_among_many(rng):
    stated = rng.dirichlet(1 / np.arange(1, 31), 12_000)
    said = classify(stated, (stated.cumsum(axis=1) < rng.random((12_000, 1))).sum(axis=1))
    holdout, same, later = map(said.at, np.split(np.arange(12_000), 3))
    watch = Watch(build_reference(holdout))
    assert watch.play(same) == QUIET
    assert watch.play(replace(later, truth=np.where(rng.random(4000) < 0.2, 3, later.truth)))[1]
    assert_message(watch.report().findings[1].message, "'3'", mask=[DECIMAL])


def test_a_few_errors_after_a_perfect_holdout_raise_no_alarm(rng):
    truth = rng.random(500) < 0.5
    watch = Watch(build_reference(classify(1.0 * truth, truth)))
    assert watch.play(classify(1.0 * truth, truth ^ (np.arange(500) < 3))) == QUIET
    assert watch.report().figure.estimated[-1].lower < 1
    watch.play(classify(1.0 * truth, ~truth))
    assert list_alarms(watch)[0]


def test_absurd_labels_neither_raise_nor_hide_an_alarm(regression, rng):
    for scale in (1, 2):
        labels = regression.answer(draw_numbers(rng, 2000, scale=scale))
        absurd = [replace(labels[-1], label=text) for text in ("1e50", "1e300", "nan", "x")]
        assert regression.label(labels + absurd) == (scale > 1, False)
    assert_message(regression.report().findings[0].message, 6, mask=[DECIMAL, r"\d{10,}"])


def test_a_regression_without_numeric_labels_reports_it(regression, rng):
    regression.label([replace(a, label="x") for a in regression.answer(draw_numbers(rng, 200))])
    assert find_gap(regression) == "UnreadableLabels"


def test_a_regression_that_underpredicts_has_a_label_shift(regression, rng):
    assert regression.play(draw_numbers(rng, 3000, bias=0.5))[1]
    assert_message(regression.report().findings[1].message, mask=[DECIMAL])


def test_a_model_without_probabilities_is_judged_but_not_estimated(rng):
    watch = Watch(build_reference(replace(draw_classes(rng, 5000), probability=None)))
    watch.play(replace(draw_classes(rng, 2000, flipped=0.4), probability=None))
    figure = watch.report().figure
    assert (list_alarms(watch), figure.estimated) == ((True, True), ())
    assert_message(figure.message)


def test_predictions_recorded_without_confidence_show_only_decay(watch, rng):
    watch.play(replace(draw_classes(rng, 2000, flipped=0.4), probability=None))
    assert list_alarms(watch) == (True, None)


@pytest.mark.parametrize(
    ("metrics", "alarms"),
    [
        ({}, (None, None)),
        ({"rows": "many", "accuracy": 0.8}, (None, None)),
        ({"rows": 1000, "accuracy": 80}, (None, None)),
        ({"rows": 1000, "metrics": [0.8]}, (None, None)),
        ({"rows": 1000, "accuracy": 0.8}, (True, None)),
    ],
)
def test_a_package_sealed_by_hand_is_judged_as_far_as_it_allows(watch, rng, metrics, alarms):
    known = parse_performance(metrics, is_classifier=True)
    watch = Watch(watch.reference.model_copy(update={"performance": known}))
    assert list_alarms(watch) == (None, None)
    watch.play(draw_classes(rng, 2000, flipped=0.4))
    assert (list_alarms(watch), bool(watch.report().figure.measured)) == (alarms, True)


@pytest.mark.parametrize("jump", [-400 * DAY, 400 * DAY])
def test_alarms_begin_and_end_after_the_clock_has_jumped(watch, rng, jump):
    for flipped in (0, 0.4, 0, 0.4):
        watch.now += jump
        for _ in range(3):
            watch.play(draw_classes(rng, 1000, flipped=flipped))
        assert list_alarms(watch)[0] is (flipped > 0)


@pytest.mark.slow
def test_the_state_stays_small(watch, rng):
    for seconds in [DAY] * 300 + [HOUR] * 72 + [1] * 200:
        watch.play(draw_classes(rng, 100), seconds)
    assert len(watch.state.model_dump_json()) < 50_000
    assert len(watch.report().figure.measured) == 48


def select(labels, count):
    return [replace(one, is_selected=place < count) for place, one in enumerate(labels)]


@pytest.mark.parametrize("span", [0, 23 * DAY])
@pytest.mark.parametrize("delay", [0, 9 * DAY])
@pytest.mark.parametrize("selected", [200, 545])
def test_a_fully_labelled_batch_counts_in_full(regression, rng, span, delay, selected):
    assert regression.play(draw_numbers(rng, 552, scale=5), 4)[0]
    labels = select(regression.answer_batch(draw_numbers(rng, 552, scale=0.6), span), selected)
    for page in (labels[:400], labels[400:]):
        regression.answer(draw_numbers(rng, 552), 4)
        regression.now += delay
        regression.label(page)
    report = regression.report()
    assert sum(one.rows for one in report.figure.measured) == 1104
    assert report.findings[0].alarm is False
    assert_message(report.findings[0].message, 552, mask=[DECIMAL])


@pytest.mark.parametrize(("selected", "alarm"), [(150, None), (2000, False)])
def test_selected_rows_represent_a_batch_only_if_they_are_most_of_it(
    regression, rng, selected, alarm
):
    regression.now += 12 * HOUR
    labels = regression.answer_batch(draw_numbers(rng, 3000), 10 * DAY)
    regression.label(select(labels[:selected], selected))
    assert list_alarms(regression)[0] is alarm


@pytest.mark.parametrize(("rate", "count"), [(1, 1100), (0, 1100), (1, 150)])
def test_weighted_counts_are_reported_as_weighted(watch, rng, rate, count):
    watch.label(select(watch.answer(draw_classes(rng, 2100, rate=rate))[:count][::-1], 100))
    assert_message(watch.report().findings[0].message, 100, mask=[DECIMAL])


def test_the_finding_names_the_last_window_if_its_labels_differ(watch, rng):
    watch.label(watch.answer_batch(draw_classes(rng, 863), 0))
    assert_message(watch.report().findings[0].message, 863, mask=[DECIMAL])
    watch.label(watch.answer_batch(draw_classes(rng, 136), 0))
    report = watch.report()
    last = f"{report.figure.measured[-1].value:.2%}"
    assert_message(report.findings[0].message, 999, last, 136, mask=[DECIMAL])


def watch_weather(rng, worst=1.7):
    """A regression whose hold-out has 60 days of 50 rows, each with its own error and bias."""
    scales, biases = np.append(rng.uniform(0.3, 1.7, 59), worst), rng.normal(0, 0.7, 60)
    said = draw_numbers(rng, 3000, scale=np.repeat(scales, 50), bias=np.repeat(biases, 50))
    return Watch(build_reference(said, START + np.arange(3000) // 50 * DAY))


def test_a_large_change_that_a_bad_day_may_explain_is_unknown(rng):
    watch = watch_weather(rng)
    watch.play(draw_numbers(rng, 600, bias=2.5), 4)
    assert find_gap(watch) == "NotProven"
    assert_message(watch.report().figure.message, mask=[DECIMAL])
    watch.play(draw_numbers(rng, 4000), 4)
    assert list_alarms(watch) == QUIET


@pytest.mark.parametrize(("worst", "alarm"), [(1.7, True), (7, None)])
def test_errors_far_beyond_the_worst_day_are_an_alarm_even_in_a_fast_replay(rng, worst, alarm):
    watch = watch_weather(rng, worst)
    watch.play(draw_numbers(rng, 600, scale=6), 4)
    assert list_alarms(watch)[0] is alarm
    watch.play(draw_numbers(rng, 4000), 4)
    assert list_alarms(watch)[0] is False


@pytest.mark.parametrize(
    ("span", "scale", "alarm"), [(30 * DAY, 2.5, True), (0, 2.5, None), (30 * DAY, 1.1, False)]
)
def test_a_batch_counts_as_the_days_that_it_covers(rng, span, scale, alarm):
    watch = watch_weather(rng)
    watch.label(watch.answer_batch(draw_numbers(rng, 1500, scale=scale), span))
    assert list_alarms(watch)[0] is alarm


@pytest.mark.slow
def test_recurring_bad_nights_are_not_reported_as_unknown(rng):
    shares = np.tile([0, 0, 0, 0.25], 10)
    holdout = draw_classes(rng, 40_000, flipped=np.repeat(shares, 1000))
    watch, found = Watch(build_reference(holdout, START + np.arange(40_000) * DAY / 4000)), []
    for share in shares[:16]:
        watch.play(draw_classes(rng, 2000, flipped=share), 6 * HOUR)
        found.append(list_alarms(watch)[0])
    assert set(found[4:]) == {False}


@pytest.mark.parametrize("draw", [draw_classes, draw_numbers])
def test_an_outdated_baseline_proves_no_health_but_still_proves_decay(rng, draw):
    reference = build_reference(draw(rng, 20_000))
    outdated = reference.performance.model_copy(update={"calibration": None, "is_outdated": True})
    watch = Watch(reference.model_copy(update={"performance": outdated}))
    for _ in range(10):
        watch.play(draw(rng, 300))
    assert [(one.alarm, one.reason) for one in watch.report().findings] == [
        (None, "BaselineOutdated"),
        (None, "NoCalibration"),
    ]
    for _ in range(30):
        drawn = draw(rng, 300)
        watch.play(replace(drawn, truth=rng.permutation(drawn.truth)))
    assert list_alarms(watch) == (True, None)


def test_a_label_shift_of_a_regression_names_the_holdout_as_its_baseline(regression, rng):
    regression.play(draw_numbers(rng, 300))
    assert "hold-out" in regression.report().findings[1].message
