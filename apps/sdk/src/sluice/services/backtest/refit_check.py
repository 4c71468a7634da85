"""Checks whether a training run is a routine refit of the recipe that produced the stable model.

A corrupt table also corrupts its own validation. Every limit therefore comes from the stable
model's package, which an earlier run has sealed, or from the ledger.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from functools import cache, partial
from math import sqrt
from statistics import fmean
from typing import Final

import numpy as np
import pandas as pd
from sluice_components.backtest.scored_rows import ScoredRows
from sluice_components.predict.model_rows import CANDIDATE
from sluice_core.api.scalars import format_with_days
from sluice_core.backtest import RefitCheck, RefitResult
from sluice_core.text import format_count
from sluice_judge.pairs.rows import is_present
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import LabelledAnswer, MonitoringStore
from sluice_package.history import Cause, ColumnSummary, History, Origin, RowSummary
from sluice_package.variation import DAY

_MIN_ROWS_KEPT: Final = 0.75
_LATE_ROWS: Final = timedelta(days=28)
"""Rows and labels may still be added to or corrected in the newest part of a table."""
_DELAY_SLACK: Final = timedelta(days=7)
_CHANGE_FACTOR, _MIN_CHANGE = 1.5, 0.02
_SHARE_SLACK: Final = 0.1
_SCALE_FACTOR, _UNIT_FACTOR = 2, 8
"""A spread can leave its range by the first factor through drift, but hardly by the second."""
_VOLUME_FACTOR, _LOSS_FACTOR, _LEAK_FACTOR = 1.5, 1.25, 1.5
_MANY_VALUES, _MIN_EXPECTED = 10, 20
_MIN_COVERED, _MIN_PERIODS = 0.7, 3
_NO_LIMITS: Final = "neither the stable model nor the ledger confirms its past refits"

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

    The results of served models on these rows are compared with what they achieved live. Drift
    changes both results alike, while a fault in the table changes only the first.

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


def check_refit(
    stable: History | None,
    new: History,
    score_new_rows: Callable[[datetime, date], NewRows],
    maturity: timedelta = timedelta(0),
) -> RefitCheck:
    """Compare the candidate's record with stable's.

    Args:
        stable: The record of the stable model, if it has one.
        new: The record of the candidate.
        score_new_rows: Tests the stable model on the table's rows from a time up to a day.
        maturity: How long the deployment's gates wait for a label.
    """
    if stable is None or stable.last_day is None or stable.recipe != new.recipe:
        changes = ", ".join(new.list_changes(stable)) if stable else ""
        why = f"its recipe has changed ({changes})"
        why = why if changes else "the stable model has no record of the same recipe"
        return RefitCheck(result=RefitResult.EXCLUDED, reason=why)
    if why := next(_check_table(stable, new), ""):
        return RefitCheck(result=RefitResult.UNUSUAL, reason=why)
    since = datetime.combine(stable.last_day + timedelta(days=1), time(), UTC)
    assert new.last_day is not None
    score = cache(partial(score_new_rows, since, new.last_day))
    earlier = [one for one in stable.origins if one.loss is not None]
    earlier, record = earlier or list(_iter_confirmed(new, score())), _describe_record(new, score)
    why = "" if record else new.proof.message.removesuffix(".")
    if maturity > timedelta(seconds=new.label_delay_seconds) + _DELAY_SLACK:
        why = f"past fits used labels too early; set `label_delay: {format_with_days(maturity)}`"
    if why or not earlier:
        why = f"its recipe is not proven: {why or _NO_LIMITS}"
        return RefitCheck(result=RefitResult.UNPROVEN, reason=why)
    if why := next(_check_new_rows(stable, earlier, new, score), ""):
        return RefitCheck(result=RefitResult.UNUSUAL, reason=why)
    if score().lacks_labels:
        why = "the ledger has no labels that could confirm its table or undo a harmful refit"
        return RefitCheck(result=RefitResult.UNPROVEN, reason=why)
    change = _CHANGE_FACTOR * max(one.change or 0.0 for one in earlier)
    return RefitCheck(
        result=RefitResult.ROUTINE,
        reason=record,
        trained_until=datetime.combine(new.last_day, time(), UTC),
        max_change=change + _MIN_CHANGE * bool(earlier[-1].data.labels.shares),
    )


def _describe_record(new: History, score: Callable[[], NewRows]) -> str:
    """Return the evidence that a refit is better than keeping stable, or "" if there is none."""
    proof, chance = new.proof, "although that could be chance"
    if proof.verdict == "Safe":
        return f"was no worse than an older fit in {proof.wins} of {proof.periods} periods"
    if proof.favours_change:
        gain = -(proof.loss or 0.0)
        return f"had {gain:.1%} less loss than an older fit in {proof.periods} periods, {chance}"
    if proof.cause or proof.verdict == "Harm":
        return ""
    # Refits that gain nothing on average must still replace a fit that has aged badly.
    pairs = [
        (one.loss, kept)
        for one in new.origins
        if one.loss is not None and (kept := _find_stable_loss(one, score().losses, new.metric))
    ]
    wins = sum(refit < kept for refit, kept in pairs)
    if wins < max(_MIN_PERIODS, len(pairs) / 2) or sum(refit - kept for refit, kept in pairs) >= 0:
        return ""
    return f"had less loss than the previous model in {wins} of {len(pairs)} periods, {chance}"


def _check_table(stable: History, new: History) -> Iterator[str]:
    """Yield how the table fails to continue the one that stable has learned from."""
    assert stable.last_day is not None
    if new.last_day is None or new.last_day <= stable.last_day:
        yield f"its table has no labelled rows after {stable.last_day}, where stable's table ends"
    if new.known_rows < _MIN_ROWS_KEPT * stable.known_rows:
        yield f"its table has shrunk from {stable.known_rows:,} to {new.known_rows:,} labelled rows"
    if new.proof.cause is Cause.REWRITTEN_ROWS:
        yield new.proof.message.removesuffix(".")
    if not (stable.periods and new.periods):
        return
    # Training checks this against the champion, which need not be stable. If the oldest rows have
    # expired, the next ones can have lost rows and the history of their features.
    first, start = stable.periods[0].start, new.periods[0].start
    if start < first:
        yield f"its table has rows from before {first}, where stable's table begins"
    has_expired = start > first or new.periods[0].rows < stable.periods[0].rows
    intact = start + (new.periods[-1].end - start) / 4 * has_expired
    settled = stable.last_day - _LATE_ROWS - timedelta(seconds=new.label_delay_seconds)
    known = {(one.start, one.end): one for one in new.periods}
    for one in (x for x in stable.periods if x.end <= settled and x not in new.periods):
        now = known.get((one.start, one.end))
        is_relabelled = now and now.rows == one.rows and now.labels_digest != one.labels_digest
        if one.start >= intact or is_relabelled:
            how = "differ from" if now else "have changed, or cannot be compared with"
            yield f"the rows from {one.start} to {one.end} {how} those in stable's table"


def _iter_confirmed(new: History, scored: NewRows) -> Iterator[Origin]:
    """Yield the past periods that set the limits if stable's table was too short to have any.

    In each, the refit's loss is lower than stable's on the source, but not implausibly low.
    """
    tested = [one for one in new.origins if one not in _list_untested((), new)]
    for one in tested if scored.matches_ledger else ():
        if one.loss is None or _contradicts_source(one, scored.losses, new.metric):
            return
        if one.loss < (_find_stable_loss(one, scored.losses, new.metric) or 0.0):
            yield one


def _check_new_rows(
    stable: History, earlier: Sequence[Origin], new: History, score: Callable[[], NewRows]
) -> Iterator[str]:
    """Yield how new and revised rows differ. The ledger can confirm drift only in the new ones."""
    changed = [one for one in stable.periods if one not in new.periods]
    revised = [x for x in new.origins if any(x.start < y.end and y.start < x.end for y in changed)]
    revised = [one for one in revised if one not in stable.origins]
    origins, known = [*revised, *_list_untested(earlier, new)], [one.data for one in earlier]
    parts = {f"the rows from {one.start} to {one.end}": one.data for one in origins}
    parts |= {"the newest rows": new.newest} if new.newest else {}
    for name, rows in parts.items():
        yield from (f"in {name}, {one}" for one in _list_defects(known, rows))
    scored = score()
    yield from scored.problems
    if not scored.matches_ledger:
        for name, rows in parts.items():
            yield from (f"in {name}, {one}" for one in _list_shifts(known, rows))
    confirms_drift = scored.matches_ledger and earlier[0] in stable.origins
    for one in origins:
        if (why := _check_loss(earlier, one)) and (one in revised or not confirms_drift):
            yield why
        elif why and _contradicts_source(one, scored.losses, new.metric):
            yield f"it seems to be trained on another table than the project's source: {why}"


def _contradicts_source(origin: Origin, table: pd.DataFrame, metric: str) -> bool:
    """The ledger confirms only the source as it is now, where stable must have a similar loss."""
    loss = _find_stable_loss(origin, table, metric)
    own = [one for one in (origin.loss, origin.older_loss) if one is not None]
    factor = _LEAK_FACTOR**2 if "squared" in metric else _LEAK_FACTOR
    return loss is not None and not min(own) / factor <= loss <= max(own) * factor


def _find_stable_loss(origin: Origin, table: pd.DataFrame, metric: str) -> float | None:
    """Return stable's mean loss in the period, unless it has learned too many of those rows."""
    start, end = ((one - date(1970, 1, 1)).days for one in (origin.start, origin.end))
    losses = table[(table.index >= start) & (table.index < end)].get(metric, ())
    return fmean(losses) if len(losses) >= _MIN_COVERED * origin.data.rows else None


def _list_untested(earlier: Sequence[Origin], new: History) -> list[Origin]:
    """Return the new periods, except those that a fit has learned and then been tested after."""
    last = new.origins[-1].start - timedelta(seconds=new.label_delay_seconds)
    known = [one.data for one in earlier]
    return [one for one in new.origins if one.end > last and one.data not in known]


def _list_columns(
    known: Sequence[RowSummary], rows: RowSummary
) -> Iterator[tuple[str, list[ColumnSummary], ColumnSummary]]:
    yield "the label", [one.labels for one in known], rows.labels
    for name, column in rows.inputs.items():
        if before := [one.inputs[name] for one in known if name in one.inputs]:
            yield f"the column {name!r}", before, column


def _list_defects(known: Sequence[RowSummary], rows: RowSummary) -> Iterator[str]:
    """Yield what points to a fault, even if live requests have it too."""
    noise = _SHARE_SLACK + 3 / rows.rows
    if rows.duplicates > max(one.duplicates for one in known) + noise:
        yield f"{rows.duplicates:.0%} of the rows are duplicates"
    for name, before, column in _list_columns(known, rows):
        fewest = min(*(one.distinct for one in before), rows.rows // _MANY_VALUES)
        rarer = [(1 - max(one.shares.values())) * rows.rows for one in before if one.shares]
        if rarer and min(rarer) < _MIN_EXPECTED:  # a rare class can be absent for a week
            fewest = 1
        if column.missing > max(one.missing for one in before) + noise:
            yield f"{name} is missing in {column.missing:.0%} of the rows"
        elif column.distinct < min(fewest, 2) or column.distinct * _UNIT_FACTOR < fewest:
            yield f"{name} has only {format_count(column.distinct, 'distinct value')}"
        elif _has_other_spread(before, column, _UNIT_FACTOR):
            yield f"{name} seems to have another unit"


def _list_shifts(known: Sequence[RowSummary], rows: RowSummary) -> Iterator[str]:
    """Yield the values that are far outside the range of the earlier periods."""
    rates, rate = [one.rows / one.days for one in known], rows.rows / rows.days
    if not min(rates) / _VOLUME_FACTOR <= rate <= max(rates) * _VOLUME_FACTOR:
        yield f"a day has {rate:,.0f} rows instead of {min(rates):,.0f} to {max(rates):,.0f}"
    for name, before, column in _list_columns(known, rows):
        means = [one.mean for one in before if one.mean is not None]
        error = max(one.deviation or 0.0 for one in before) / sqrt(rows.rows)
        if column.mean is not None and _is_outside(means, column.mean, error):
            usual = f"{min(means):.4g} to {max(means):.4g}"
            yield f"{name} has a mean of {column.mean:.4g} instead of {usual}"
        if _has_other_spread(before, column, _SCALE_FACTOR):
            yield f"{name} has an unusual standard deviation of {column.deviation:.4g}"
        for key, share in column.shares.items():
            shares = [one.shares.get(key, 0.0) for one in before]
            if _is_outside(shares, share, sqrt(share * (1 - share) / rows.rows)):
                yield f"{name} is {key!r} in an unusual {share:.1%} of the rows"


def _is_outside(values: Sequence[float], value: float, error: float) -> bool:
    if not values:
        return False
    slack = (max(values) - min(values)) / 2 + 3 * error
    return not min(values) - slack <= value <= max(values) + slack


def _has_other_spread(before: Sequence[ColumnSummary], column: ColumnSummary, factor: int) -> bool:
    spreads = [one.deviation for one in before if one.deviation is not None]
    if column.deviation is None or not any(spreads):
        return False
    return not min(spreads) / factor <= column.deviation <= max(spreads) * factor


def _check_loss(earlier: Sequence[Origin], new: Origin) -> str:
    """Wrong labels raise the loss, and a leak lowers it."""
    losses = [one.loss for one in earlier if one.loss is not None]
    if new.loss is None or min(losses) / _LEAK_FACTOR <= new.loss <= max(losses) * _LOSS_FACTOR:
        return ""
    usual = f"{min(losses):.3g} to {max(losses):.3g}"
    return f"the recipe's loss from {new.start} to {new.end} is {new.loss:.3g}, not {usual}"
