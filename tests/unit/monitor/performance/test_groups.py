"""Labels that share a user or a subject count as fewer independent ones."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_ledger.monitoring import GROUP_BUCKETS
from sluice_monitor.performance.dependence import Groups
from sluice_monitor.performance.scores import score_answers
from support.monitor.labelled_traffic import Watch, build_reference, draw_classes

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


@pytest.fixture
def rng():
    return np.random.default_rng(7)


@pytest.fixture
def watch(rng):
    return Watch(build_reference(draw_classes(rng, 20_000)))


def name(labels, users):
    buckets = (users % GROUP_BUCKETS + 1).tolist()
    return [replace(one, group=bucket) for one, bucket in zip(labels, buckets, strict=True)]


def repeat(watch, rng, users, times, **changes):
    """Return the labels of users who each send one row several times."""
    senders = np.arange(users).repeat(times)
    labels = watch.answer(draw_classes(rng, users, **changes).at(senders))
    return name(labels, rng.integers(2**32, size=users)[senders])


@pytest.mark.parametrize("is_named", [True, False])
def test_a_burst_of_one_named_user_is_no_incident(watch, rng, is_named):
    labels = repeat(watch, rng, 300, 10) + repeat(watch, rng, 1, 400, flipped=1, centre=-9)

    watch.label([one if is_named else replace(one, group=0) for one in labels])

    reported = {bool(one.alarm or one.is_suspected) for one in watch.report().findings}
    assert reported == {not is_named}


def test_decay_for_many_repeating_users_raises_an_alarm(watch, rng):
    assert not any(watch.label(repeat(watch, rng, 300, 10)))
    assert watch.label(repeat(watch, rng, 300, 10, flipped=0.5))[0]


def test_a_failure_for_a_dominant_caller_raises_an_alarm(watch, rng):
    others = name(watch.answer(draw_classes(rng, 2000)), rng.integers(1, 9, size=2000))
    service = name(watch.answer(draw_classes(rng, 6000, flipped=0.5)), np.zeros(6000, int))

    assert watch.label(others + service)[0]


@pytest.mark.parametrize(("users", "times"), [(4000, 1), (400, 10)])
def test_the_design_effect_is_the_number_of_identical_rows(watch, rng, users, times):
    labels = repeat(watch, rng, users, times)
    groups = Groups().add(labels, score_answers(watch.reference, labels).sums, 0)

    assert groups.compute_effects(groups.windows)[-1, 0] == pytest.approx(times, rel=0.3)


def test_labels_without_groups_add_nothing_to_the_state(watch, rng):
    watch.play(draw_classes(rng, 200))

    assert not len(watch.state.labels.groups.windows.rows)
