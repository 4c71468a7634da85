"""Tests the stable model on a table's new rows, and compares that with what it achieved live.

Drift changes both results alike, while a fault in the table changes only the first.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import numpy as np
import pandas as pd
from sluice_components.backtest.scored_rows import ScoredRows
from sluice_components.predict.model_rows import CANDIDATE
from sluice_judge.pairs.rows import is_present
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import LabelledAnswer, MonitoringStore
from sluice_package.variation import DAY

_MIN_ROWS: Final = 20
_MAX_PAGES: Final = 50
_NEWEST_DAYS: Final = 7
_SAME, _SIMILAR = 1.15, 1.5
"""The factor between two losses on the same days, of the same model and of different refits."""
_CHANCE: Final = 0.95


@dataclass(frozen=True, slots=True)
class NewRows:
    """What the stable model shows about the rows that it has not learned from."""

    problems: tuple[str, ...] = ()
    matches_ledger: bool = False
    """Whether live requests of the same days, with their own labels, had the same loss."""


def read_served(ledger: MonitoringStore, deployment: str, revisions: Sequence[str]) -> pd.DataFrame:
    """Return the labelled predictions of these revisions. The first one is stable."""
    found = [
        (one.at // DAY, one.prediction, one.confidence, one.label, revision)
        for revision in revisions
        for one in _read_labelled(ledger, deployment, revision)
        if not one.is_selected
    ]
    frame = pd.DataFrame(found, columns=["day", "prediction", "confidence", "label", "revision"])
    return frame.assign(is_stable=frame["revision"] == revisions[0])


def _read_labelled(ledger: MonitoringStore, name: str, revision: str) -> Iterator[LabelledAnswer]:
    cursor = 0
    with suppress(LedgerError):  # without them, the limits of the earlier periods apply
        for _ in range(_MAX_PAGES):
            page = ledger.read_labelled(name, revision, cursor)
            yield from page.answers
            if not page.has_more:
                return
            cursor = page.cursor


def compare_new_rows(rows: ScoredRows, served: pd.DataFrame) -> NewRows:
    """Judge the rows, for which the stable model has been scored as both models."""
    if rows.left_out.get(f"in {CANDIDATE}'s training data", 0) > max(len(rows.labels), _MIN_ROWS):
        return NewRows(("most of its new rows are copies of older ones",))
    if rows.times is None or is_present(rows.labels).sum() < _MIN_ROWS:
        return NewRows()
    columns = {"prediction": rows.stable.predictions, "confidence": rows.stable.confidences}
    table = pd.DataFrame({"day": rows.times // DAY, "label": rows.labels, **columns})
    table, is_numeric = table[is_present(rows.labels)], rows.labels.dtype.kind == "f"
    parts = table, table[table["day"] > table["day"].max() - _NEWEST_DAYS]
    found = [_compare(one, served, is_numeric=is_numeric) for one in parts]
    problems = tuple(problem for one in found for problem in one.problems)
    return NewRows(problems, all(one.matches_ledger for one in found))


def _compare(table: pd.DataFrame, served: pd.DataFrame, *, is_numeric: bool) -> NewRows:
    """Use only the days on which the ledger has about as many labels, and so the same rows."""
    ratios = table["day"].value_counts() / served["day"].value_counts()
    days = ratios.index[ratios.between(1 / _SAME, _SAME)]
    ours, live = (one[one["day"].isin(days)] for one in (table, served))
    if len(ours) < max(len(table) / 2, _MIN_ROWS):
        return NewRows(tuple(_check_chance(table, is_numeric=is_numeric)))
    new, old = (_compute_losses(one, is_numeric=is_numeric) for one in (ours, live))
    low, high = sorted((new.mean(), old.mean()))
    factor = _SAME if live["is_stable"].mean() > 1 / _SAME else _SIMILAR
    if high <= factor * low:
        return NewRows(matches_ledger=new.mean() <= _SAME * old.mean())
    if high - low <= 2 * np.hypot(new.sem(), old.sem()):
        return NewRows()
    figures = f"{new.mean():.3g} on its new rows, but live requests had {old.mean():.3g}"
    return NewRows((f"the stable model has a loss of {figures} on the same days",))


def _check_chance(table: pd.DataFrame, *, is_numeric: bool) -> Iterator[str]:
    if len(table) < _MIN_ROWS or (table["label"] != table["label"].mode()[0]).sum() < _MIN_ROWS / 2:
        return
    shuffled = table.assign(label=np.random.default_rng(0).permutation(table["label"].to_numpy()))
    real, chance = (_compute_losses(one, is_numeric=is_numeric).mean() for one in (table, shuffled))
    if real > _CHANCE * chance:
        yield "the stable model is no better than chance on the labels of its new rows"


def _compute_losses(rows: pd.DataFrame, *, is_numeric: bool) -> "pd.Series[float]":
    """Return absolute errors, or Brier scores, which also show the errors on a rare class."""
    if is_numeric:
        said, truth = (pd.to_numeric(rows[one], errors="coerce") for one in ("prediction", "label"))
        return (said - truth).abs()
    confidences = rows["confidence"].astype(float).fillna(1.0)
    return (confidences - (rows["prediction"] == rows["label"])) ** 2
