"""The monitor compares each segment with its own hold-out rows."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from sluice_components.evaluate.segments import define_segments, measure_segments
from support.monitor.labelled_traffic import Watch, build_reference, draw_classes, draw_numbers

NAMES = np.array([f"s{number}" for number in range(20)])


def build_watch(holdout, names):
    reference, frame = build_reference(holdout), pd.DataFrame({"group": names})
    definition = define_segments(frame, "group", is_input=True, protected=False)
    measured = measure_segments(definition, frame, holdout, reference.performance)
    return Watch(reference.model_copy(update={"segments": {"group": measured.holdout}}))


def play(watch, predictions, names, seconds=3600):
    labels = zip(watch.answer(predictions, seconds), names.tolist(), strict=True)
    watch.label([replace(one, segments={"group": name}) for one, name in labels])


def list_states(watch):
    return {one.segment: one.state for one in watch.report().segments}


@pytest.mark.slow
@pytest.mark.parametrize("draw", [draw_classes, draw_numbers])
def test_twenty_healthy_segments_with_small_holdouts_raise_no_alarm(draw):
    for seed in range(3):
        rng = np.random.default_rng(seed)
        watch = build_watch(draw(rng, 1000), rng.choice(NAMES, 1000))
        play(watch, draw(rng, 20_000), rng.choice(NAMES, 20_000))
        assert set(list_states(watch).values()) <= {"Ok", "Unproven"}


def test_a_segment_of_a_regression_with_three_times_the_error_is_named():
    rng = np.random.default_rng(1)
    watch = build_watch(draw_numbers(rng, 4000), rng.choice(NAMES[:10], 4000))
    names = rng.choice(NAMES[:10], 5000)
    harmed = draw_numbers(rng, 5000, scale=np.where(names == "s3", 3, 0.7))
    play(watch, harmed, names)

    report = watch.report()

    errors = np.abs(harmed.truth - harmed.predicted)[names == "s3"]
    assert (report.findings[0].alarm, list(report.findings[0].causes)) == (True, ["group=s3"])
    assert [one.state for one in report.segments] == ["Alarm"] + ["Ok"] * 9
    assert report.segments[0].measured == pytest.approx(
        errors[-report.segments[0].rows :].mean(), rel=1e-5
    )


def test_a_segment_with_few_labels_that_are_mostly_wrong_is_suspected():
    rng = np.random.default_rng(2)
    watch = build_watch(draw_classes(rng, 4000), rng.choice(NAMES[:2], 4000))
    names = rng.permutation(np.repeat(NAMES[:2], [2000, 30]))
    play(watch, draw_classes(rng, len(names), flipped=1.0 * (names == "s1")), names, seconds=0)
    assert list_states(watch) == {"s1": "Suspected", "s0": "Ok"}
    assert watch.report().findings[0].is_suspected


def test_segments_without_enough_labels_or_holdout_rows_are_unproven():
    rng = np.random.default_rng(1)
    watch = build_watch(draw_classes(rng, 2010), np.repeat(NAMES[:3], [1000, 1000, 10]))
    assert set(list_states(watch).values()) == {"Unproven"}

    names = rng.choice(["s0", "s2", "(absent)", "(other)"], 2000)
    play(watch, draw_classes(rng, 2000), names)

    unproven = dict.fromkeys(("s1", "s2", "(other)", "(absent)"), "Unproven")
    assert list_states(watch) == unproven | {"s0": "Ok"}
