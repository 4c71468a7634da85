"""The reasons that a comparison gives for its verdict."""

import numpy as np
import pandas as pd
import sluice
from support.messages import assert_message


def test_an_undecided_gate_without_an_interval_gives_its_estimate():
    days = np.arange(20).repeat(100)
    errors = np.where(days < 14, 1.0, 10.0)
    labels = np.random.default_rng(0).normal(100, 30, len(days))
    time = pd.to_datetime(days, unit="D")
    result = sluice.compare(labels, labels + errors, labels + errors / 2, time=time)
    assert (result.verdict, result.gates[0].high) == ("Inconclusive", None)
    assert_message(result.message, "gains 75.0%", "other days")


def test_harm_in_a_guardrail_is_explained_as_a_trade_off():
    rng = np.random.default_rng(0)
    scores = rng.random(5000)
    labels = rng.random(len(scores)) < scores
    result = sluice.compare(labels, scores, 0.5 + (scores - 0.5) / 10, capacity=0.1)
    assert result.verdict == "TradeOff"
    assert_message(result.message, "Brier score", "not the main metric")


def test_a_lower_forecast_does_not_look_memorized():
    rng = np.random.default_rng(0)
    means, is_peak = rng.uniform(100, 500, 5000), rng.random(5000) < 0.2
    labels = means + rng.normal(0, 5, len(means))
    assert not sluice.compare(labels, means + 2 + 100 * is_peak, means + 20 * is_peak).notes


def test_gross_harm_names_its_rule_instead_of_an_interval_that_includes_a_gain():
    days = np.arange(8).repeat(300)
    labels = np.random.default_rng(0).normal(100, 30, len(days))
    worse = labels + np.where(days % 2, 2.0, 20.0)
    result = sluice.compare(labels, labels + 1, worse, time=pd.to_datetime(days, unit="D"))
    assert (result.verdict, (result.gates[0].low or 0) > 0.025) == ("Harm", False)
    assert_message(result.message, "however much days")


def test_a_long_table_counts_its_periods_with_positives():
    rng, days = np.random.default_rng(0), np.arange(140).repeat(100)
    labels = (days % 14 == 0) & (rng.random(len(days)) < 0.5)
    flags = labels ^ (rng.random(len(days)) < 0.01)
    result = sluice.compare(labels, flags, flags, time=pd.to_datetime(days, unit="D"))
    assert_message(result.coverage, "10 of 20 periods with positives")


def test_rows_on_days_without_labels_are_counted_in_a_note():
    rng, days = np.random.default_rng(0), np.arange(28).repeat(100)
    labels, old, new = rng.normal(100, 30, len(days)) + rng.normal(size=(3, len(days)))
    labels[days % 7 > 4] = np.nan
    result = sluice.compare(labels, old, new, time=pd.to_datetime(days, unit="D"))
    assert "The comparison leaves out 800 rows on days without any label." in result.notes


def test_an_interval_within_the_margin_names_what_safe_still_needs():
    rng = np.random.default_rng(0)
    labels = rng.random(1000) < 0.2
    stable = labels ^ (rng.random(len(labels)) < 0.05)
    result = sluice.compare(
        labels, stable, stable | (rng.random(len(labels)) < 0.05), objective="detect"
    )
    assert result.gates[0].high < result.gates[0].margin
    assert_message(result.message, "Safe also needs", "more rows")


def test_missing_days_and_groups_are_requested_together():
    rng = np.random.default_rng(1)
    days, groups = np.arange(20).repeat(300), rng.integers(30, size=6000)
    labels, old, new = rng.normal(100, 30, len(days)) + rng.normal(size=(3, len(days)))
    new = (
        labels
        + (new - labels) * rng.lognormal(0, 0.15, 20)[days] * rng.lognormal(0, 0.15, 30)[groups]
    )
    result = sluice.compare(labels, old, new, time=pd.to_datetime(days, unit="D"), group=groups)
    assert_message(result.need, "more days", "more groups")
