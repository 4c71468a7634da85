"""Explains a loss: searches half of the rows for a segment, and confirms it on the other half."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from math import copysign, log1p, sqrt
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from sluice_core.text import format_count

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.explain import conditions
from sluice_judge.explain.conditions import MIN_ROWS, BinnedColumn, Categories
from sluice_judge.explain.result import (
    Confusion,
    Explanation,
    Finding,
    format_loss,
    format_share,
    quote,
)
from sluice_judge.explain.scan import Scan, Segment, match
from sluice_judge.pairs.rows import Places, Values

Keys = NDArray[np.integer[Any]]
_MAX_FINDINGS, _SHOWN, _MAX_SEARCHED_ROWS, _COPY_ROWS = 5, 3, 2**16, 2**12
_CONFIRMED_SCORE: Final = 2.33
"""A one-sided level of 1%. Each half is searched once, so a false first finding has 2%."""
_CONCENTRATION: Final = 2.0
"""A segment must lose this many times as much per row as the remaining rows."""
_MIN_INCREASE, _MIN_LOSS_SHARE = 0.1, 0.05
"""A segment must lose this share of stable's loss on its rows, and of the whole extra loss."""
_KEPT_SHARE, _GROSS_INCREASE = 0.7, 0.75
"""Two equal models always trade some rows. If gains elsewhere leave less than the first share of a
segment's loss, the segment must lose the second share of stable's loss."""
_CLASS_SHARE: Final = 0.85
"""A class with this share of the extra loss is a finding, however large it is."""
_MIN_UNITS: Final = 10
"""With fewer days or groups, a finding applies only to those in the table."""
_EVEN_SCORE: Final = 5.0
"""Below this normal score of the whole loss, a segment that has all of it could be missed."""
_SHIFT_SCORE, _SHIFT_SHARE = 3.0, 0.5
"""A shift of the predictions is reported from this normal score and share of the extra error."""
_CAP_QUANTILE, _COPY_CORRELATION = 0.99, 0.9999


@dataclass(frozen=True, slots=True, kw_only=True)
class LossRows:
    """Labelled rows. Classes and categories are text, and numbers are floats."""

    losses: FloatArray
    """The baseline's loss on each row, and then the model's. Both are finite."""
    measure: str
    inputs: Iterable[tuple[str, Values | Categories]] = ()
    """Each is read once and not kept. "" and NaN are missing values. Dates are `datetime64[D]`."""
    labels: Values | None = None
    predictions: Values | None = None
    """Those of the model whose loss is explained."""
    baseline: Values | None = None
    """The baseline's predictions for the same rows."""
    days: Keys | None = None
    groups: Keys | None = None
    """Both are equal for rows that are not independent."""
    has_dates: bool = False
    """Whether `days` count from 1970, so that a segment can be a range of dates."""
    is_candidate: BoolArray | None = None
    """For split traffic with equally many rows of each model: which model served each row. Both
    losses of a row are then that model's."""
    names: tuple[str, str] = ("stable", "the candidate")

    def compute_extra(self) -> FloatArray:
        """Return a value for each row, whose mean in any segment estimates the extra loss."""
        baseline, own = self.losses
        if self.is_candidate is None:
            return np.asarray(own - baseline)
        above = own - baseline[~self.is_candidate].mean()
        return np.asarray(np.where(self.is_candidate, 2.0, -2.0) * above)


def explain_loss(rows: LossRows) -> Explanation:
    """Return the few segments that account for the extra loss. Equal rows give equal results."""
    count, subject = rows.losses.shape[1], rows.names[1]
    if count < 4 * MIN_ROWS or (rows.is_candidate is not None and rows.is_candidate.all()):
        summary = f"Too few rows have a label to show where {subject} is worse ({count})."
        if shift := _describe_shift(rows):
            summary = f"{shift}; there are too few rows to search for a segment."
        return Explanation(summary=summary, measure=rows.measure, rows=count)
    skipped: list[str] = []
    columns, test = list(_bin_columns(rows, skipped)), _Test(rows)
    days = rows.days if rows.has_dates else None
    is_long = days is not None and len(np.unique(days)) >= _MIN_UNITS
    dates = [*conditions.bin_dates("date", np.asarray(days, dtype=float))] if is_long else []
    findings = _describe_all(rows, list(_search([*columns, *dates], test)))
    is_even = not findings and test.score(np.arange(count), np.arange(0)) >= _EVEN_SCORE
    inputs = len({one.name for one in columns if not one.is_label})
    searched = [format_count(inputs, "input")] * bool(inputs)
    searched += ["the classes"] * any(one.is_label for one in columns)
    searched += ["the dates"] * len(dates)
    listed = " and ".join(filter(None, (", ".join(searched[:-1]), *searched[-1:])))
    scope = f"{listed} on {format_count(count, 'row')}"
    if findings:
        summary = _summarize(rows, findings)
    elif shift := _describe_shift(rows):
        result = "the loss is spread evenly" if is_even and inputs else "no segment was confirmed"
        summary = f"{shift}; {result}." if searched else f"{shift}."
    elif not searched:
        summary = f"No column can show where {subject} is worse."
    elif is_even and inputs:  # without them, all of the loss can be in an unseen segment
        summary = f"The loss is spread evenly: no segment stands out in {scope}."
    else:
        summary = f"No segment was confirmed in which {subject} is worse, in {scope}."
    note = f"The search skips IDs, constants and copies of the outcome: {', '.join(skipped)}."
    return Explanation(
        summary=summary,
        measure=rows.measure,
        rows=count,
        findings=findings,
        is_even=is_even and bool(searched),
        notes=(note,) * bool(skipped),
    )


def _describe_shift(rows: LossRows) -> str:
    """Describe a bias in predictions that accounts for much of the extra error, or return ""."""
    labels, is_own = rows.labels, rows.is_candidate
    if labels is None or rows.baseline is None or rows.predictions is None:
        return ""
    arms = np.ones((2, len(labels)), dtype=bool) if is_own is None else np.stack((~is_own, is_own))
    if not arms.any(axis=1).all():
        return ""
    both, is_numeric = np.stack((rows.baseline, rows.predictions)), labels.dtype.kind == "f"
    errors = np.abs(both - labels) if is_numeric else both != labels
    subject, name = rows.names[1].capitalize(), ""
    if not is_numeric:
        gains = Counter(both[1][arms[1]].tolist())
        gains.subtract(both[0][arms[0]].tolist())
        name = gains.most_common(1)[0][0]
        both, labels = (both == name).astype(float), (labels == name).astype(float)
    (before, after), (old, new) = (one.mean(axis=1, where=arms) for one in (both, errors))
    truth, moved = labels.mean(), replace(rows, losses=both).compute_extra()
    is_clear = abs(moved.mean()) * sqrt(len(moved)) > _SHIFT_SCORE * moved.std()
    if not (is_clear and 0 < _SHIFT_SHARE * (new - old) < abs(after - truth) - abs(before - truth)):
        return ""
    scope = format_count(len(labels), "row")
    shown = [format_loss("", one) if is_numeric else f"{one:.0%}" for one in (after, before, truth)]
    lead = (
        f"{subject} predicts {shown[0]} on average in {scope}"
        if is_numeric
        else f"{subject} predicts {quote(name)} for {shown[0]} of {scope}"
    )
    return f"{lead}, against {shown[1]} for {rows.names[0]} and {shown[2]} in the labels"


def _bin_columns(rows: LossRows, skipped: list[str]) -> Iterator[BinnedColumn]:
    labels, step = rows.labels, rows.losses.shape[1] // _COPY_ROWS + 1
    outcomes = [] if labels is None else [labels[::step]]
    if labels is not None and labels.dtype.kind != "f":
        classes = conditions.bin_categories("label", conditions.encode(labels), is_label=True)
        yield from filter(_varies, [classes])
    elif labels is not None and rows.predictions is not None:
        errors = (rows.predictions - labels)[::step]
        outcomes += [errors, np.abs(errors), np.square(errors)]
    # If stable loses only where the candidate does, an input can be the cause of all errors.
    if rows.is_candidate is None and (rows.losses[0] > rows.losses[1]).any():
        outcomes += [*rows.losses[:, ::step], *np.sqrt(np.abs(rows.losses[:, ::step]))]
    for name, values in rows.inputs:
        if isinstance(values, Categories) or values.dtype.kind not in "fM":
            categories = conditions.encode(values)
            sample, found = categories.codes[::step], [conditions.bin_categories(name, categories)]
        elif values.dtype.kind == "M":
            days = (values - np.datetime64(0, "D")) / np.timedelta64(1, "D")
            sample, found = days[::step], list(conditions.bin_dates(name, days))
        else:
            sample, found = values[::step], list(conditions.bin_numbers(name, values))
        found = list(filter(_varies, found))
        if found and not any(_is_copy(sample, one) for one in outcomes):
            yield from found
        else:
            skipped.append(quote(name))


def _varies(column: BinnedColumn) -> bool:
    return bool(column.bins.min() < column.bins.max())


def _is_copy(values: Values, outcome: Values) -> bool:
    """Detect the outcome under other names or in another unit. It would explain nothing."""
    if outcome.dtype.kind != "f":
        classes = conditions.encode(outcome).codes
        first = np.unique(classes, return_index=True)[1]
        return len(set(values[first].tolist())) == len(first) and bool(
            (values[first][classes] == values).all()
        )
    with np.errstate(all="ignore"):
        return bool(abs(np.corrcoef(values, outcome)[0, 1]) > _COPY_CORRELATION)


class _Test:
    """Splits the rows in two, and tests a segment on one half."""

    def __init__(self, rows: LossRows) -> None:
        self.stable: FloatArray = rows.losses[0]
        extra = rows.compute_extra()
        cap = np.quantile(np.abs(extra[extra != 0]), _CAP_QUANTILE) if extra.any() else 1.0
        self.extra: FloatArray = extra.clip(-cap, cap) / cap
        self._cap, count = float(cap), len(extra)
        self._groups = rows.groups if rows.groups is not None and np.ptp(rows.groups) else None
        given = (one for one in (rows.days, rows.groups) if one is not None)
        units = (np.unique(one, return_inverse=True)[1] for one in given)
        self._units = [one for one in units if _MIN_UNITS <= one.max() + 1 < count]
        # The halves share no day and no group, so one unusual day cannot confirm itself.
        # If most groups have one row, the days alone decide, which leaves out no rows.
        dividing = [one for one in self._units if 2 * one.max() < count] or self._units
        random = np.random.default_rng(0)
        sides = np.array(
            [random.permutation(one.max() + 1)[one] % 2 for one in dividing or [np.arange(count)]]
        )
        self.halves = [random.permutation(np.flatnonzero((sides == one).all(0))) for one in (0, 1)]

    def confirm(self, inside: Places, rest: Places) -> bool:
        """Return whether the loss is concentrated in some rows, also relative to stable's loss."""
        if min(len(inside), len(rest)) < MIN_ROWS:
            return False
        if self._groups is not None and not np.ptp(self._groups[inside]):  # it may be one person
            return False
        own, other = (self._cap * self.extra[one].mean() for one in (inside, rest))
        own_before, other_before = (abs(self.stable[one].mean()) for one in (inside, rest))
        return bool(
            own >= _MIN_INCREASE * own_before
            and own * other_before >= sqrt(_CONCENTRATION) * other * own_before
            and min(self.score(inside, rest), self.score(inside, rest[:0])) >= _CONFIRMED_SCORE
        )

    def is_material(self, inside: Places, rows: Places, *, is_class: bool) -> bool:
        """Return whether a confirmed segment is more than the usual difference of two models.

        Any damage to a classifier costs its smaller class more, so a class must stand out further.
        """
        own, net = self.extra[inside].sum(), self.extra[rows].sum()
        is_gross = self._cap * own > _GROSS_INCREASE * self.stable[inside].sum()
        least = min(_CONCENTRATION * len(inside) / len(rows), _CLASS_SHARE) if is_class else 0.0
        return bool((is_gross or net >= _KEPT_SHARE * own) and own >= least * net)

    def score(self, inside: Places, rest: Places) -> float:
        """Return the normal score of the concentration, in the weakest of rows, days and groups.

        Source: the cluster-robust variance of Liang and Zeger (1986). Wallace's approximation
        (1959) converts its t statistic.
        """
        own, other = self.extra[inside], _CONCENTRATION * self.extra[rest]
        limit = other.mean() if len(rest) else 0.0
        gap, rest_parts = float(own.mean() - limit), (other - limit) / max(len(rest), 1)
        variance = float(np.square((own - limit) / len(own)).sum() + np.square(rest_parts).sum())
        scores = [gap / sqrt(variance or 1.0)]
        parts = np.append((own - own.mean()) / len(own), -rest_parts)
        for units in self._units:
            sizes = np.bincount(units[inside]) / len(inside)
            freedom = 1 / np.square(sizes).sum() - 1
            if freedom < 1:
                return 0.0
            sums = np.bincount(units[np.append(inside, rest)], parts)
            variance = max(np.square(sums).sum() * (1 + 1 / freedom), 1e-18)
            size = sqrt(freedom * log1p(gap**2 / variance / freedom))
            scores.append(copysign(size * (8 * freedom + 1) / (8 * freedom + 3), gap))
        return min(scores)


def _search(columns: Sequence[BinnedColumn], test: _Test) -> Iterator[tuple[Segment, Places]]:
    """Yield confirmed segments with their rows, each among the rows that the earlier ones leave."""
    is_left = np.ones(len(test.extra), dtype=bool)
    for _ in range(_MAX_FINDINGS):
        halves = [one[is_left[one]] for one in test.halves]
        if min(map(len, halves)) < 2 * MIN_ROWS:
            return
        for searched, other in (halves, halves[::-1]):
            sample = np.sort(searched[:_MAX_SEARCHED_ROWS])
            segment = Scan(columns, sample, test.extra[sample]).find_segment()
            is_inside = match(segment, other)
            if test.confirm(other[is_inside], other[~is_inside]):
                break
        else:
            return
        left = np.flatnonzero(is_left)
        if any(one.column.is_date for one in segment):  # a half lacks some days
            segment = Scan(columns, left, test.extra[left]).adjust(segment).segment
        inside = left[match(segment, left)]
        is_class = segment[0].column.is_label
        if test.is_material(inside, left, is_class=is_class):
            is_left[inside] = False
            yield segment, inside
        elif is_class:
            columns = [one for one in columns if not one.is_label]
        else:
            return


def _describe_all(rows: LossRows, found: Sequence[tuple[Segment, Places]]) -> tuple[Finding, ...]:
    extra = rows.compute_extra()
    sums = [max(float(extra[inside].sum()), 0.0) for _, inside in found]
    total = max(float(extra.sum()), sum(sums))
    findings = (
        _describe(rows, segment, inside, extra[inside], own / total)
        for (segment, inside), own in zip(found, sums, strict=True)
        if own > _MIN_LOSS_SHARE * total
        and (rows.is_candidate is None or 0 < rows.is_candidate[inside].mean() < 1)
    )
    return tuple(sorted(findings, key=lambda one: -one.loss_share))


def _describe(
    rows: LossRows, segment: Segment, inside: Places, extra: FloatArray, loss_share: float
) -> Finding:
    stable, candidate = rows.losses[:, inside]
    if rows.is_candidate is not None:
        is_own = rows.is_candidate[inside]
        stable, candidate, extra = stable[~is_own], candidate[is_own], extra * is_own
    worse = inside[np.argsort(-extra, kind="stable")[: (extra > 0).sum()]]
    pairs = Counter[tuple[str, str]]()
    if rows.labels is not None and rows.predictions is not None and rows.labels.dtype.kind != "f":
        wrong = worse[rows.labels[worse] != rows.predictions[worse]]
        pairs.update(
            zip(rows.labels[wrong].tolist(), rows.predictions[wrong].tolist(), strict=True)
        )
    ordered = sorted(segment, key=lambda one: (one.column.is_label, one.column.name))
    return Finding(
        where=" and ".join(one.describe() for one in ordered),
        columns=tuple(one.column.name for one in ordered if not one.column.is_label),
        rows=len(inside),
        row_share=len(inside) / rows.losses.shape[1],
        loss_share=loss_share,
        stable=float(stable.mean()),
        candidate=float(candidate.mean()),
        confusions=tuple(
            Confusion(label=label, predicted=predicted, rows=count)
            for (label, predicted), count in pairs.most_common(_SHOWN)
            if count >= _MIN_LOSS_SHARE * len(worse)
        ),
        examples=tuple(worse[:_SHOWN].tolist()),
    )


def _summarize(rows: LossRows, findings: Sequence[Finding]) -> str:
    first, (baseline, subject) = findings[0], rows.names
    before, after = (format_loss(rows.measure, one) for one in (first.stable, first.candidate))
    others = "".join(
        f", and {format_share(one.loss_share)} where {one.where}" for one in findings[1:_SHOWN]
    )
    return (
        f"{format_share(first.loss_share)} of {subject}'s extra loss is where {first.where}"
        f" ({format_share(first.row_share)} of the rows; {rows.measure} {after} against {before}"
        f" for {baseline}){others}."
    )
