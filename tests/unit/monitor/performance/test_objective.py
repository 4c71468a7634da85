"""Recall, precision, calibration and totals, with labels as they really arrive."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_components.holdout_predictions import RegressionPredictions
from sluice_monitor.performance.check import PerformanceState
from sluice_package.objective import Goal, Objective
from support.monitor.labelled_traffic import Watch, build_reference, classify, draw_classes

DAY = 86_400.0
pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")
SCORE = Objective(goal=Goal.SCORE, positive="1", has_probabilities=True)
AMOUNT = Objective(goal=Goal.AMOUNT, has_total=True)
HEALTHY, DECAYED = (False, "NoDecay"), (True, "Decayed")


@pytest.fixture
def rng():
    return np.random.default_rng(7)


@pytest.fixture
def watch(rng):
    return Watch(build_reference(draw_fraud(rng, 20_000)))


def draw_fraud(rng, rows=15_000, threshold=0.03, **options):
    """About 2% positives, of which the model finds two thirds."""
    said = draw_classes(rng, rows, centre=-5, **options)
    return replace(said, predicted=1 * (said.probability[:, 1] > threshold))


def draw_claims(rng, rows, factor=1):
    """Skewed amounts, of which 90% are zero."""
    means = rng.lognormal(0, 0.5, rows)
    truth = (rng.random(rows) < 0.1) * rng.exponential(10 * means)
    return RegressionPredictions(truth=truth, predicted=factor * means)


def shuffle(rng, said):
    return replace(said, truth=rng.permutation(said.truth))


def read_decay(watch):
    return watch.report().findings[0]


def judge(watch, said, keep=lambda _: True, seconds=3600):
    watch.label([one for one in watch.answer(said, seconds) if keep(one)])
    decay = read_decay(watch)
    return decay.alarm, decay.reason


def is_positive(one):
    return one.label == "1"


@pytest.mark.parametrize("keep", [lambda _: True, is_positive], ids=["all", "positives"])
def test_recall_at_chance_is_an_alarm_until_it_recovers(watch, rng, keep):
    assert judge(watch, draw_fraud(rng), keep) == HEALTHY
    assert judge(watch, shuffle(rng, draw_fraud(rng)), keep) == DECAYED
    assert "recall:1" in read_decay(watch).causes
    assert judge(watch, draw_fraud(rng), keep) == HEALTHY


def test_a_few_lucky_labels_do_not_end_an_alarm_that_rests_on_thousands(rng):
    watch = Watch(build_reference(draw_classes(rng, 20_000, centre=0)))
    watch.play(shuffle(rng, draw_classes(rng, 6000, centre=0)))
    lucky = draw_classes(rng, 60, centre=0)

    watch.play(replace(lucky, truth=lucky.predicted))
    assert set(watch.state.objective.reported) == {"recall:0", "recall:1"}

    watch.play(draw_classes(rng, 1000, centre=0))
    assert not watch.state.objective.reported


def test_the_finding_and_the_figure_have_both_recalls(rng):
    holdout, live = draw_fraud(rng), shuffle(rng, draw_fraud(rng))
    watch = Watch(build_reference(holdout))
    watch.label(watch.answer_batch(live, 0))
    before, now = (one.predicted[one.truth == 1].mean() for one in (holdout, live))
    figure, message = watch.report().measures[0], read_decay(watch).message
    assert (figure.expected, figure.measured[0].value) == pytest.approx((before, now), abs=1e-5)
    assert all(part in message for part in ("Recall", f"{before:.1%}", f"{now:.1%}"))


def test_a_model_that_stops_flagging_is_an_alarm_on_positives_alone(watch, rng):
    assert judge(watch, draw_fraud(rng, threshold=1), is_positive) == DECAYED


def test_precision_is_named_when_too_many_rows_are_flagged(watch, rng):
    judge(watch, draw_fraud(rng, threshold=0.003))
    assert set(read_decay(watch).causes) == {"accuracy", "precision:1"}


@pytest.mark.parametrize("only_positives", [False, True])
@pytest.mark.parametrize("labelled", ["0", "1"])
def test_labels_for_one_prediction_only_prove_nothing(watch, rng, labelled, only_positives):
    def keep(one):
        return one.prediction == labelled and (is_positive(one) or not only_positives)

    assert judge(watch, draw_fraud(rng), keep) == (None, "SelectiveLabels")


def test_labels_that_become_selective_raise_no_alarm(watch, rng):
    assert judge(watch, draw_fraud(rng), lambda _: rng.random() < 0.3) == HEALTHY
    found = judge(watch, draw_fraud(rng), lambda one: one.prediction == "0" or rng.random() < 0.6)
    assert found == (None, "SelectiveLabels")


@pytest.mark.slow
@pytest.mark.parametrize("late", ["0", "1"])
def test_a_late_class_raises_no_alarm(watch, rng, late):
    due, found = {}, []
    for day in range(25):
        for one in watch.answer(draw_fraud(rng, 2000), DAY):
            due.setdefault(day + 5 * (one.label == late), []).append(one)
        watch.label(due.pop(day))
        found.append(read_decay(watch))
    assert not any(one.alarm or one.is_suspected for one in found)
    assert found[-1].alarm is False


@pytest.mark.parametrize(
    ("keep", "reason"), [(lambda _: True, "NoPositives"), (is_positive, "LabelsStopped")]
)
def test_a_week_without_positives_is_unknown(watch, rng, keep, reason):
    judge(watch, draw_fraud(rng), keep)
    assert judge(watch, draw_fraud(rng, rate=0), keep, 7 * DAY) == (None, reason)


@pytest.mark.parametrize(
    ("holdout", "live", "reason"), [(300, 300, "NoBaseline"), (5000, 400, "TooFewLabels")]
)
def test_few_positives_prove_no_health(rng, holdout, live, reason):
    watch = Watch(build_reference(draw_fraud(rng, holdout)))
    assert judge(watch, draw_fraud(rng, live)) == (None, reason)


def test_an_older_package_has_the_same_recall_and_precision(watch):
    known = watch.reference.performance
    older = known.model_copy(update={"measures": ()})
    assert older.list_measures() == tuple(one for one in known.measures if one.is_share)


def test_the_state_of_an_earlier_release_is_continued(watch, rng):
    judge(watch, draw_fraud(rng))
    new = {"objective": True, "labels": {"measures", "layout"}}
    watch.state = PerformanceState.model_validate_json(watch.state.model_dump_json(exclude=new))
    assert read_decay(watch).reason == "TooFewLabels"
    assert judge(watch, shuffle(rng, draw_fraud(rng))) == DECAYED


def test_the_loss_of_one_rare_class_among_many_is_named(rng):
    def draw():
        truth = rng.choice(15, 10_000, p=[0.071] * 14 + [0.006])
        said = np.where(rng.random(10_000) < 0.8, truth, rng.integers(0, 14, 10_000))
        return classify(np.eye(15)[said], truth)

    watch, live = Watch(build_reference(draw())), draw()
    assert judge(watch, draw()) == HEALTHY
    judge(watch, classify(np.eye(15)[live.predicted % 14], live.truth))
    assert set(read_decay(watch).causes) == {"recall:14"}


def test_labels_of_a_class_that_the_model_lacks_are_errors(rng):
    watch, live = Watch(build_reference(draw_classes(rng, 5000))), draw_classes(rng, 2000)
    truth = np.where(rng.random(2000) < 0.6, 2, live.truth)
    assert judge(watch, replace(live, truth=truth)) == DECAYED


@pytest.mark.parametrize("rate", [0.5, None])
def test_probabilities_that_are_too_high_or_uninformative_are_an_alarm(rng, rate):
    watch = Watch(build_reference(draw_classes(rng, 10_000, centre=-3), objective=SCORE))
    assert judge(watch, draw_classes(rng, 5000, centre=-3)) == HEALTHY
    live = draw_classes(rng, 10_000, centre=-3, rate=rate or 1)
    judge(watch, live if rate else shuffle(rng, live))
    assert "calibration-high:1" in read_decay(watch).causes


@pytest.mark.parametrize(("objective", "found"), [(None, HEALTHY), (SCORE, (None, "NoBaseline"))])
def test_a_model_without_probabilities_has_a_recall_but_no_calibration(rng, objective, found):
    holdout, live = (replace(draw_fraud(rng), probability=None) for _ in range(2))
    assert judge(Watch(build_reference(holdout, objective=objective)), live) == found


@pytest.mark.parametrize("column", ["truth", "predicted"])
@pytest.mark.parametrize(("factor", "causes"), [(1, set()), (0.43, {"total-ratio"})])
def test_an_outlier_neither_causes_nor_hides_a_wrong_total(rng, column, factor, causes):
    watch = Watch(build_reference(draw_claims(rng, 10_000), objective=AMOUNT))
    live = draw_claims(rng, 10_000, factor)
    getattr(live, column)[-1] = 1e30
    alarm, decay = judge(watch, live)[0], read_decay(watch)
    assert (alarm, decay.reason) == ((True, "Decayed") if causes else (None, "LargeErrors"))
    assert set(decay.causes) == causes


def test_a_total_that_is_closer_to_the_truth_than_on_the_holdout_is_no_alarm(rng):
    watch = Watch(build_reference(draw_claims(rng, 10_000, 2), objective=AMOUNT))
    assert judge(watch, draw_claims(rng, 10_000)) == HEALTHY


def test_true_amounts_that_are_all_zero_are_described(rng):
    watch = Watch(build_reference(draw_claims(rng, 10_000), objective=AMOUNT))
    assert judge(watch, replace(draw_claims(rng, 3000), truth=np.zeros(3000))) == DECAYED


def test_small_losses_of_recall_over_revisions_raise_one_alarm(watch, rng):
    reasons = []
    for number, threshold in enumerate([0.03, 0.04, 0.05, 0.1, 0.1]):
        watch.promote(build_reference(draw_fraud(rng, 30_000, threshold)), f"v{number}")
        reasons.append(judge(watch, draw_fraud(rng, 30_000, threshold), is_positive)[1])
    assert reasons == ["NoDecay"] * 3 + ["CumulativeDecay", "NoDecay"]


@pytest.mark.parametrize(("objective", "has_labels"), [(SCORE, True), (None, False)])
def test_a_baseline_of_another_goal_or_without_labels_is_no_anchor(rng, objective, has_labels):
    watch = Watch(build_reference(draw_classes(rng, 5000), objective=objective))
    judge(watch, draw_classes(rng, 5000), lambda _: has_labels)
    watch.promote(build_reference(draw_classes(rng, 5000, flipped=0.3)), "v1")
    assert judge(watch, draw_classes(rng, 5000, flipped=0.3)) == HEALTHY


@pytest.mark.slow
def test_a_lucky_holdout_with_about_20_positives_rarely_causes_an_alarm(rng):
    live = draw_fraud(rng, 50_000)
    labels = list(filter(is_positive, Watch(build_reference(live)).answer(live)))
    alarms = 0
    for _ in range(100):
        watch = Watch(build_reference(draw_fraud(rng, 1000)))
        watch.answer(live.at(np.arange(3000)))
        watch.label(labels)
        assert watch.report().measures
        alarms += bool(read_decay(watch).alarm)
    assert alarms <= 2
