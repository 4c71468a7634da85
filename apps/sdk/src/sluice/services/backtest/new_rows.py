"""Tests served models on a table's new rows, and compares that with what they achieved live.

Drift changes both results alike, while a fault in the table changes only the first.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import date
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
_SAME: Final = 1.15
"""The factor within which two counts or two losses agree."""
_CHANCE: Final = 0.95
_MATCHED: Final = 0.7
"""The share of a day's scores that must match. By chance, at most about 37% do."""
_MAX_CORRECTED: Final = 0.05
_BINARY: Final = 2


@dataclass(frozen=True, slots=True)
class NewRows:
    """What the stable model shows about the rows that it has not learned from."""

    problems: tuple[str, ...] = ()
    matches_ledger: bool = False
    """Whether live requests of the same days, with their own labels, had the same loss."""
    lacks_labels: bool = False
    """Whether the ledger has no labels, although the deployment served on those days."""
    losses: pd.DataFrame = field(default_factory=pd.DataFrame)
    """Stable's loss on each row, indexed by day. The columns are metrics of a `History`."""


def read_served(ledger: MonitoringStore, deployment: str, revisions: Sequence[str]) -> pd.DataFrame:
    """Return the labelled predictions of these revisions, or none if the ledger fails."""
    try:
        found = [
            (one.at // DAY, one.prediction, one.confidence, one.label, revision)
            for revision in revisions
            for one in _read_labelled(ledger, deployment, revision)
            if not one.is_selected
        ]
    except LedgerError:
        found = []  # the refit then needs its own proof; earlier pages would skip its newest rows
    return pd.DataFrame(found, columns=["day", "prediction", "confidence", "label", "revision"])


def _read_labelled(ledger: MonitoringStore, name: str, revision: str) -> Iterator[LabelledAnswer]:
    cursor = 0
    for _ in range(_MAX_PAGES):
        page = ledger.read_labelled(name, revision, cursor)
        yield from page.answers
        if not page.has_more:
            return
        cursor = page.cursor


def find_main_revision(served: pd.DataFrame, last_day: date) -> str:
    """Return the revision with the most labels in the week up to a day, or "" if none has any."""
    end = pd.Timestamp(last_day).timestamp() // DAY
    names = served["revision"][served["day"].between(end - _NEWEST_DAYS, end, "right")]
    return str(names.mode()[0]) if len(names) else ""


def compare_new_rows(rows: ScoredRows, served: pd.DataFrame, revisions: Sequence[str]) -> NewRows:
    """Judge the rows that are new to the stable model.

    Args:
        rows: Their `candidate` is the stable model, and their `stable` may be an earlier one.
        served: The result of `read_served`.
        revisions: The names of these two models.
    """
    if rows.left_out.get(f"in {CANDIDATE}'s training data", 0) > max(len(rows.labels), _MIN_ROWS):
        return NewRows(("most of its new rows are copies of older ones",))
    if rows.times is None or is_present(rows.labels).sum() < _MIN_ROWS:
        return NewRows()
    days, is_numeric = rows.times // DAY, rows.labels.dtype.kind == "f"
    base = pd.DataFrame({"day": days, "label": rows.labels})
    tables = [
        base.assign(revision=name, prediction=one.predictions, confidence=one.confidences)
        for name, one in dict(zip(revisions, (rows.candidate, rows.stable), strict=True)).items()
    ]
    known = is_present(rows.labels)
    parts = known, known & (days > days[known].max() - _NEWEST_DAYS)
    whole, newest = (
        _compare([one[part] for one in tables], served, is_numeric=is_numeric) for part in parts
    )
    labels = _check_labels(pd.concat(one[known] for one in tables), served, is_numeric=is_numeric)
    own = tables[0][known].set_index("day")
    losses = _compute_losses(own, is_numeric=is_numeric)
    named = {"mean absolute error": losses, "mean squared error": losses**2}
    if not is_numeric:
        named = {"error rate": (own["prediction"] != own["label"]).astype(float)}
        named |= {"Brier score": losses} if own["label"].nunique() <= _BINARY else {}
    problems = (*labels, *whole.problems, *newest.problems)
    return NewRows(problems, newest.matches_ledger, losses=pd.DataFrame(named))


def _check_labels(table: pd.DataFrame, served: pd.DataFrame, *, is_numeric: bool) -> Iterator[str]:
    """Compare labels row by row. A score that occurs only once in a day identifies its request."""
    keys, score = ["revision", "day", "score"], "prediction" if is_numeric else "confidence"
    ours, live = (
        one.assign(score=pd.to_numeric(one[score], errors="coerce").map("{:.5g}".format))
        .astype({"revision": str, "day": float, "score": str})
        .drop_duplicates(keys, keep=False)
        for one in (table, served)
    )
    both = ours.merge(live, on=keys)
    matched, known = (Counter(one.set_index(keys[:2]).index) for one in (both, ours))
    days = [day for day, rows in matched.items() if rows >= _MATCHED * known[day]]
    both = both[both.set_index(keys[:2]).index.isin(days)]
    differs = both["label_x"] != both["label_y"]
    if is_numeric:
        numbers = (pd.to_numeric(both[one], errors="coerce") for one in ("label_x", "label_y"))
        differs = pd.Series(~np.isclose(next(numbers), next(numbers), rtol=0.01))
    if differs.sum() > _MAX_CORRECTED * max(len(both), _MIN_ROWS * 3):
        yield f"{differs.mean():.0%} of its new rows have another label than in the ledger"


def _compare(tables: list[pd.DataFrame], served: pd.DataFrame, *, is_numeric: bool) -> NewRows:
    """Use the days on which a revision has about as many labels, and so served the same rows."""
    scored, live = (one.set_index(["revision", "day"]) for one in (pd.concat(tables), served))
    counts = Counter(live.index)
    days = [
        key
        for key, rows in Counter(scored.index).items()
        if 1 / _SAME <= counts[key] / rows <= _SAME
    ]
    new, old = (
        _compute_losses(one[one.index.isin(days)], is_numeric=is_numeric) for one in (scored, live)
    )
    if len(new) < max(len(tables[0]) / 3, _MIN_ROWS):
        return NewRows(tuple(_check_chance(tables[0], is_numeric=is_numeric)))
    low, high = sorted((new.mean(), old.mean()))
    errors = [one.std() / len(one) ** 0.5 for one in (new, old)]
    # One standard error is enough, because the two means share nearly all their rows.
    if high <= _SAME * low or high - low <= np.hypot(*errors):
        return NewRows(matches_ledger=bool(high <= _SAME * low))
    figures = f"{new.mean():.3g} on its new rows, but {old.mean():.3g} on the live requests"
    return NewRows((f"the model that served has a loss of {figures} of the same days",))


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
