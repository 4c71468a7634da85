"""Mature labels, classes and business metrics as gates read them from each ledger backend."""

from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from sluice_core.api.v1alpha1 import Gate
from sluice_core.types import (
    Arm,
    CategoryCounts,
    Cohort,
    GateQuery,
    Kpi,
    KpiSums,
    Pairs,
    Window,
)
from sluice_judge.gates import build_gate_query
from sluice_ledger.records import Target
from sluice_operator.evidence.ledger import LedgerEvidence
from support.ledger.rows import answered, happened, truth
from support.ledger.world import FullLedger, LedgerWorld, postgres_world, sqlite_world
from support.messages import assert_message
from support.rollout.pairs import CLASSIFY
from support.tiers import integration

STABLE, CANDIDATE = "churn-a", "churn-b"
HOUR = timedelta(hours=1)
MAKERS = {"sqlite": sqlite_world, "postgres": postgres_world}


@pytest.fixture(params=["sqlite", integration("postgres")])
def world(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerWorld]:
    with MAKERS[request.param](tmp_path) as made:
        yield made


@pytest.fixture
def ledger(world: LedgerWorld) -> Iterator[FullLedger]:
    opened = world.open()
    yield opened
    opened.close()


@pytest.fixture
def source(world: LedgerWorld) -> Iterator[LedgerEvidence]:
    evidence = LedgerEvidence(world.open, world.clock)
    yield evidence
    evidence.close()


def ask(source: LedgerEvidence, metric: str, cursor: str = "", **edit: object) -> Window:
    given = {"gate": "g", "metric": metric, "comparison": "Relative", "maturity": HOUR}
    question = GateQuery(
        **{**given, "stable": STABLE, "candidate": CANDIDATE, "cursor": cursor, **edit}
    )
    (window,) = source.windows("churn", (question,))
    return window


def test_accuracy_of_split_traffic_counts_only_mature_predictions(world, ledger, source):
    first = ask(source, "Accuracy")
    ledger.append_predictions([answered("r1"), answered("r2", said="0"), answered("r3")])
    ledger.append_predictions([answered("r4", CANDIDATE, "0"), answered("r5", CANDIDATE)])
    ledger.append_labels([truth("r1"), truth("r2"), truth("r4")])
    young = ask(source, "Accuracy", first.cursor)
    world.clock.turn(2 * 3600)
    old = ask(source, "Accuracy", young.cursor)

    assert (young.stable, young.candidate) == (Arm(total=0, bad=0), Arm(total=0, bad=0))
    assert (old.stable, old.candidate) == (Arm(total=2, bad=1), Arm(total=1, bad=1))
    assert old.coverage == (
        Cohort(matured=3, labelled=2, wrong=1),
        Cohort(matured=2, labelled=1, wrong=1),
    )
    assert ask(source, "Accuracy", old.cursor).coverage == (
        Cohort(matured=0, labelled=0, wrong=0),
        Cohort(matured=0, labelled=0, wrong=0),
    )


def test_predictions_before_the_first_query_are_not_counted(world, ledger, source):
    ledger.append_predictions([answered("before"), answered("before", CANDIDATE)])
    world.clock.turn(60)
    first = ask(source, "LabelCoverage")
    ledger.append_predictions([answered("after", CANDIDATE)])
    world.clock.turn(3 * 3600)
    second = ask(source, "LabelCoverage", first.cursor)
    assert (second.stable, second.candidate) == (Arm(total=0, bad=0), Arm(total=1, bad=1))


def test_label_coverage_counts_unlabelled_predictions_as_bad(world, ledger, source):
    first = ask(source, "LabelCoverage")
    ledger.append_predictions([answered("r1"), answered("r2"), answered("r3", CANDIDATE)])
    ledger.append_labels([truth("r1")])
    world.clock.turn(2 * 3600)
    window = ask(source, "LabelCoverage", first.cursor)
    assert (window.stable, window.candidate) == (Arm(total=2, bad=1), Arm(total=1, bad=1))


def test_kpi_values_are_summed_per_prediction_and_clipped(world, ledger, source):
    kpi = Kpi(name="purchase", highest=10.0)
    first = ask(source, "BusinessKPI", kpi=kpi)
    ledger.append_predictions([answered("r1"), answered("r2", CANDIDATE), answered("r3")])
    ledger.append_events([happened("e1", "r1", 2.0), happened("e2", "r1", 3.0)])
    ledger.append_events([happened("e3", "r2", 90.0)])
    world.clock.turn(2 * 3600)
    window = ask(source, "BusinessKPI", first.cursor, kpi=kpi)
    assert window.worth == (
        KpiSums(count=2, total=5.0, squares=25.0),
        KpiSums(count=1, total=10.0, squares=100.0),
    )
    assert (window.stable, window.candidate) == (Arm(total=2, bad=0), Arm(total=1, bad=0))


def test_candidate_predictions_made_during_mirroring_do_not_count_for_a_kpi(world, ledger, source):
    """As on Seldon, no row is marked as mirrored. The purchases followed stable's predictions."""
    kpi = Kpi(name="purchase")
    shadow = ask(source, "BusinessKPI", kpi=kpi, only_copies=True)
    ledger.append_predictions([answered("r1"), answered("r1", CANDIDATE)])
    ledger.append_events([happened("e1", "r1", 5.0)])
    world.clock.turn(1800)
    last = ask(source, "BusinessKPI", shadow.cursor, kpi=kpi, only_copies=True)
    world.clock.turn(5)
    ledger.append_predictions([answered("late"), answered("late", CANDIDATE)])
    world.clock.turn(60)
    ledger.append_predictions([answered("r2"), answered("r3", CANDIDATE)])
    ledger.append_events([happened("e2", "late", 3.0), happened("e3", "r3", 7.0)])
    canary = ask(source, "BusinessKPI", last.cursor, kpi=kpi)
    world.clock.turn(2 * 3600)
    window = ask(source, "BusinessKPI", canary.cursor, kpi=kpi)
    assert sum(one.stable.total for one in (last, canary, window)) == 3
    assert (last.candidate.total, canary.candidate.total) == (0, 0)
    assert window.worth[1] == KpiSums(count=1, total=7.0, squares=49.0)


def test_regression_errors_are_summed_in_pairs_and_by_mature_cohort(world, ledger, source):
    paired = {"comparison": "Paired", "highest_error": 5.0}
    first, split = ask(source, "MeanAbsoluteError", **paired), ask(source, "MeanAbsoluteError")
    ledger.append_predictions([answered("r1", said="3"), answered("r1", CANDIDATE, "1e6")])
    ledger.append_labels([truth("r1", "1"), truth("nobody", "1")])
    pairs = ask(source, "MeanAbsoluteError", first.cursor, **paired)
    world.clock.turn(2 * 3600)
    aged = ask(source, "MeanAbsoluteError", split.cursor)

    stable = KpiSums(count=1, total=2.0, squares=4.0)
    assert pairs.worth == (stable, KpiSums(count=1, total=5.0, squares=25.0))
    assert pairs.products == 10.0
    assert aged.worth == (stable, KpiSums(count=1, total=999_999.0, squares=999_999.0**2))
    assert aged.coverage == (Cohort(matured=1, labelled=1, wrong=0),) * 2
    clipped = ask(source, "MeanAbsoluteError", split.cursor, highest_error=5.0)
    assert (clipped.worth, clipped.unclipped) == (pairs.worth, aged.worth)


def test_a_prediction_with_an_infinite_error_is_reported_and_not_skipped(ledger, source):
    first = ask(source, "MeanAbsoluteError", comparison="Paired")
    ledger.append_predictions([answered("r1", said="3"), answered("r1", CANDIDATE, "nan")])
    ledger.append_labels([truth("r1", "1")])
    window = ask(source, "MeanAbsoluteError", first.cursor, comparison="Paired")
    assert_message(window.error, 1, "churn-b")
    assert (window.worth, window.cursor) == (None, first.cursor)


@pytest.mark.parametrize("comparison", ["Paired", "Relative"])
def test_a_mean_error_gate_on_a_classifier_reports_an_error_immediately(ledger, source, comparison):
    ledger.declare_targets([Target(deployment="churn", revision=CANDIDATE, classes=("0", "1"))])
    window = ask(source, "MeanAbsoluteError", comparison=comparison)
    assert_message(window.error, "churn-b", "metric: Accuracy")
    assert not window.away


def test_classes_are_fixed_by_stable_predictions_and_others_count_as_the_rest(ledger, source):
    ledger.append_predictions([answered(f"b{n}", said=str(n % 2)) for n in range(99)])
    first = ask(source, "PredictionShift")
    ledger.append_predictions([answered("c1", CANDIDATE, "0"), answered("c2", CANDIDATE, "new")])
    waiting = ask(source, "PredictionShift", first.cursor)
    ledger.append_predictions([answered("s1", said="1")])
    counted = ask(source, "PredictionShift", waiting.cursor)
    ledger.append_predictions([answered("c3", CANDIDATE, "1"), answered("c4", CANDIDATE, "newer")])
    later = ask(source, "PredictionShift", counted.cursor)

    assert first.table == waiting.table == CategoryCounts(names=(), stable=(), candidate=())
    assert counted.table == CategoryCounts(
        names=("0", "1", "(rest)"), stable=(0, 1, 0), candidate=(1, 0, 1)
    )
    assert (counted.stable, counted.candidate) == (Arm(total=1, bad=0), Arm(total=2, bad=0))
    assert later.table == CategoryCounts(
        names=("0", "1", "(rest)"), stable=(0, 0, 0), candidate=(0, 1, 1)
    )


def test_pairs_that_differ_are_counted_without_a_label(ledger, source):
    first = ask(source, "PredictionShift", comparison="Paired")
    ledger.append_predictions([answered("r1"), answered("r1", CANDIDATE, "0", mirrored=True)])
    ledger.append_predictions([answered("r2"), answered("r2", CANDIDATE, mirrored=True)])
    window = ask(source, "PredictionShift", first.cursor, comparison="Paired")
    assert window.pairs == Pairs(worse=1, same=1, better=0)


@pytest.mark.parametrize("metric", ["Accuracy", "LabelCoverage", "PredictionShift", "BusinessKPI"])
@pytest.mark.parametrize("cursor", ["", "{}", "[1]", "no cursor", "99999999999,99999999999"])
def test_an_unrecognized_cursor_counts_from_now(ledger, source, metric, cursor):
    ledger.append_predictions([answered(f"r{n}") for n in range(100)])
    window = ask(source, metric, cursor, kpi=Kpi(name="purchase"))
    assert not window.error
    assert window.stable == window.candidate == Arm(total=0, bad=0)
    assert ask(source, metric, window.cursor, kpi=Kpi(name="purchase")).error == ""


@pytest.mark.parametrize(
    ("metric", "edit", "name"),
    [
        ("LabelCoverage", {"maturity": None}, "maturity"),
        ("BusinessKPI", {}, "kpi.name"),
        ("LabelCoverage", {"comparison": "Paired"}, "LabelCoverage"),
        ("ErrorRate", {}, "ErrorRate"),
    ],
)
def test_an_invalid_query_is_an_error_that_keeps_the_cursor(source, metric, edit, name):
    window = ask(source, metric, "5,5", **edit)
    assert_message(window.error, name)
    assert window.cursor == "5,5"


@pytest.mark.parametrize("metric", ["Accuracy", "LabelCoverage", "PredictionShift", "BusinessKPI"])
def test_an_unavailable_ledger_is_an_error_and_counting_catches_up_later(
    world, ledger, metric, tmp_path
):
    away = [False]

    def open_() -> FullLedger:
        if away[0]:
            raise OSError("the ledger is away")
        return world.open()

    source = LedgerEvidence(open_)
    kpi = Kpi(name="purchase")
    ledger.append_predictions([answered(f"b{n}") for n in range(100)])
    world.clock.turn(60)
    first = ask(source, metric, kpi=kpi)
    source.close()
    away[0] = True
    lost = ask(source, metric, first.cursor, kpi=kpi)
    ledger.append_predictions([answered("r1", CANDIDATE)])
    world.clock.turn(2 * 3600)
    away[0] = False
    back = ask(source, metric, first.cursor, kpi=kpi)
    source.close()

    assert (lost.error, lost.cursor) == ("the ledger is away", first.cursor)
    assert (lost.stable, lost.candidate, lost.table, lost.worth) == (None,) * 4
    told = back.coverage[1].matured if back.coverage else back.candidate.total
    assert told == 1


def test_the_ledger_query_for_binned_scores_can_be_formatted(source):
    question = GateQuery(
        gate="g",
        metric="PredictionShift",
        comparison="Relative",
        stable="a",
        candidate="b",
        answer="Number",
    )
    assert source.format_query(question) == "ledger: binned_scores('a'), binned_scores('b')"


def test_the_ledger_query_of_each_metric_can_be_formatted(source):
    shown = {
        metric: source.format_query(
            GateQuery(gate="g", metric=metric, comparison="Relative", stable="a", candidate="b")
        )
        for metric in ("Accuracy", "LabelCoverage", "PredictionShift", "BusinessKPI", "ErrorRate")
    }
    assert shown == {
        "Accuracy": "ledger: arm_outcomes('a'), arm_outcomes('b')",
        "LabelCoverage": "ledger: cohort_outcomes('a'), cohort_outcomes('b')",
        "PredictionShift": "ledger: predicted_classes('a'), predicted_classes('b')",
        "BusinessKPI": "ledger: worth_outcomes('a'), worth_outcomes('b')",
        "ErrorRate": "",
    }


def test_feedback_counts_no_user_before_the_split(world, ledger, source):
    kpi = Kpi(name="purchase", per_user="Sum")
    first = ask(source, "BusinessKPI", kpi=kpi, only_copies=True)
    for requests in (["r1", "r2"], ["r3", "r4"]):
        ledger.append_predictions([answered(one, subject="ann") for one in requests])
        ledger.append_events([happened(one, one) for one in requests])
        world.clock.turn(60)
    world.clock.turn(3600)
    found = ask(source, "BusinessKPI", first.cursor, kpi=kpi)
    assert found.worth[0] == KpiSums(count=1, total=2, squares=4)
    assert found.feedback == Arm(total=2, bad=0)


@pytest.mark.parametrize(("percent", "every", "is_reported"), [(100, 9, True), (10, 9, False)])
def test_scoring_reports_missing_predictions_until_they_arrive_again(
    world, ledger, source, percent, every, is_reported
):
    tally = build_gate_query(Gate(name="g", metric="Accuracy", comparison="Paired"), CLASSIFY)
    scoring = {"comparison": "Paired", "tally": tally, "maturity": None, "mirrors_stable": True}

    def serve(rows, every):
        ledger.append_predictions(answered(f"r{one}", CANDIDATE) for one in rows)
        ledger.append_predictions(answered(f"r{one}", mirrored=True) for one in rows[::every])
        world.clock.turn(3600)
        return bool(ask(source, "Accuracy", mirror_percent=percent, **scoring).unpaired)

    assert not serve(range(0), 1)
    assert not serve(range(20), 99)
    assert serve(range(20, 600), every) == serve(range(0), 1) == is_reported
    assert not serve(range(600, 1200), 1)
