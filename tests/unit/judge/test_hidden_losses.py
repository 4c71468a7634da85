"""A loss counts even if it follows a gap in the labels, or consists of a few large errors."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.tally import ModelObjective, Tally, TallyQuery
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.pairs.label_gaps import find_gaps
from sluice_judge.pairs.measures import MEASURES
from sluice_judge.pairs.rows import PairPage, PairRows, build_reference
from sluice_judge.pairs.table import add_tallies, tally_page
from sluice_judge.pairs.update import update_pairs
from sluice_judge.table_verdict import compare_table
from sluice_judge.tables import PairTable

FIRST_RULES = 1
SIXTH_RULES = 6
DAYS = np.arange(80).repeat(200)
AMOUNT = ModelObjective(goal="amount", loss="squared", error_cap=2.5)
QUERY = TallyQuery(is_numeric=True, error_cap=2.5)
TEST = GateHypotheses(metric="MeanSquaredError", comparison="Paired", margin=0.05, tolerance=0.025)


def build_table(*, late_error=0.0, unlabelled=False):
    """Return a growing demand, for which the candidate can be worse from day 65."""
    rng = np.random.default_rng(0)
    labels, error, old, new = rng.normal(size=(4, len(DAYS)))
    labels += np.minimum(DAYS, 65)
    extra = late_error * (DAYS >= 65) * rng.normal(size=len(DAYS))
    return PairTable(
        labels=np.where(unlabelled, np.nan, labels),
        predictions=labels + error + np.stack((0.1 * old, 0.1 * new + extra)),
        confidences=np.full((2, len(DAYS)), np.nan),
        hashes=rng.integers(2**64, size=len(DAYS), dtype=np.uint64),
        times=DAYS * 86_400.0,
    )


@pytest.mark.parametrize(("late_error", "verdict"), [(0.0, "Safe"), (3.0, "Harm")])
@pytest.mark.parametrize("first", [0, 13, 57])
def test_days_without_labels_change_no_verdict(first, late_error, verdict):
    is_gap = np.isin(DAYS, range(first, first + 6))
    table = build_table(late_error=late_error, unlabelled=is_gap)
    found, without = (compare_table(one, AMOUNT) for one in (table, table.select(~is_gap)))
    assert found.verdict == verdict
    assert found.gates == without.gates


@pytest.mark.parametrize("factor", [0.0, 1e9])
def test_days_without_labels_count_if_the_candidate_differs_on_them(factor):
    table = build_table(unlabelled=DAYS % 7 > 4)
    assert compare_table(table, AMOUNT).verdict == "Safe"
    table = replace(table, predictions=table.predictions.copy())
    table.predictions[1, DAYS % 7 > 4] *= factor
    assert compare_table(table, AMOUNT).verdict != "Safe"


def test_a_candidate_that_changes_on_the_latest_unlabelled_days_is_not_safe():
    table = build_table(late_error=3.0, unlabelled=DAYS >= 65)
    found = compare_table(table, AMOUNT)
    assert (found.verdict, found.gates[0].verdict) == ("Inconclusive", "Inconclusive")
    assert "3,000 rows on days without any label" in found.message


def test_days_without_labels_count_if_they_have_a_segment_of_their_own():
    is_gap = DAYS % 7 > 4
    table = build_table(unlabelled=is_gap)
    assert (
        replace(table, segments={"shop": np.where(DAYS % 2, "a", "b")}).gaps.sum() == is_gap.sum()
    )
    assert replace(table, segments={"shop": np.where(is_gap, "a", "b")}).gaps is None


def test_a_further_wild_prediction_does_not_hide_the_large_errors():
    table = build_table()
    table.predictions[1, ::2000] += 40
    table.predictions[1, 7] += 2000
    assert compare_table(table, AMOUNT).verdict == "TradeOff"


@pytest.mark.parametrize(
    "labels",
    [
        np.where(np.arange(len(DAYS)) % 500, np.nan, DAYS),
        np.where(DAYS % 20, "", "fraud"),
        np.full(len(DAYS), np.nan),
    ],
    ids=["few labels", "only positives", "none"],
)
def test_days_that_are_unlabelled_by_chance_or_design_are_no_gap(labels):
    assert find_gaps(labels, DAYS * 86_400.0) is None


def test_a_default_label_keeps_the_days_without_labels():
    table = build_table(unlabelled=DAYS < 10)
    assert table.tally(TEST.kind, QUERY).extent.days == 70
    assert table.tally(TEST.kind, replace(QUERY, default_label="0")).extent.days == 80


@pytest.mark.parametrize(
    ("late_error", "rules", "verdict"),
    [
        (0.0, SIXTH_RULES, "Safe"),
        (3.0, SIXTH_RULES, "Inconclusive"),
        (3.0, FIRST_RULES, "Safe"),
    ],
)
def test_selective_late_labels_can_withhold_safety(late_error, rules, verdict):
    is_late = (DAYS >= 60) & (DAYS < 65) & (np.arange(len(DAYS)) % 10 > 0)
    tally = build_table(late_error=late_error, unlabelled=is_late).tally(TEST.kind, QUERY)
    evidence = update_pairs(TEST, Evidence(), tally, 0.0, rules)
    assert (evidence.verdict, evidence.paired.problem) == (verdict, "SelectiveLabels")


@pytest.mark.parametrize(
    ("models", "rows", "size", "verdict"),
    [
        ([1], 8, 40, "TradeOff"),
        ([1], 8, 5, "Safe"),
        ([1], 2, 80, "Inconclusive"),
        ([0], 8, 40, "Safe"),
        ([0, 1], 8, 40, "Safe"),
    ],
)
def test_repeated_large_errors_beyond_the_margin_are_a_trade_off(models, rows, size, verdict):
    table = build_table()
    table.predictions[models, :: len(DAYS) // rows] += size
    assert compare_table(table, AMOUNT).verdict == verdict


def test_a_corrected_label_takes_its_large_error_back():
    predictions, confidences = np.array([[10.0], [50.0]]), np.full((2, 1), np.nan)
    reference, tally, found = build_reference(QUERY, predictions, confidences), Tally(), []
    for previous, label in ((np.nan, 10.0), (10.0, 50.0)):
        page = PairPage(
            cursor=0,
            now=0,
            times=np.zeros(1, int),
            delays=np.zeros(1, int),
            is_new=np.isnan([previous]),
            predictions=predictions,
            confidences=confidences,
            previous_labels=np.array([previous]),
            labels=np.array([label]),
        )
        more = tally_page(MEASURES[TEST.kind], PairRows(page, QUERY, reference), 0, Tally())
        found.append((tally := add_tallies(tally, more)).excess)
    excess = 40**2 - 7.5**2
    assert found == [(0, excess, 0, 1), (excess, 0, 1, 0)]
