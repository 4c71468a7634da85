"""The sums from which a gate decides on few labels: a census of all pairs, and reviewed samples.

A sample is drawn in an order that depends on no label. It is counted as far as reviewers have got,
and each row that they skipped gets its worst and its best label.
"""

from collections.abc import Mapping

import numpy as np
from sluice_core.tally import ReviewedSample, ReviewRows, Sums, TallyQuery

from sluice_judge.e_values import BoolArray, FloatArray
from sluice_judge.error_gain import Gain
from sluice_judge.pairs.clusters import estimate_design_effect
from sluice_judge.pairs.measure import Measure, find_corrections
from sluice_judge.pairs.rows import PairRows, Values, is_present
from sluice_judge.pairs.table import compute_moments, sum_groups
from sluice_judge.segments import OTHER

# These names are a stored format.
ALL, USERS, COLUMN = "all", "users", "by "
"""In a census, each of their groups has its pairs, and the deciding ones among them."""
CLASSES = "classes"
"""In a census: how often both models, only stable and only the candidate predicted a class."""
SIMILARITY, PLAIN = "similarity", "plain"


def find_deciding_rows(measure: Measure, *, matches_flags: bool) -> ReviewRows:
    """Return the rows that need labels. The ledger does not know a moved threshold."""
    return ReviewRows.RANDOM if matches_flags else measure.deciding_rows


def select_rows(kind: ReviewRows, predictions: Values, query: TallyQuery) -> BoolArray:
    """Return whether each pair is of this kind."""
    if kind is ReviewRows.RANDOM:
        return np.ones(predictions.shape[1], dtype=bool)
    if kind is ReviewRows.FLAGGED:
        return np.asarray((predictions == query.positive).any(axis=0))
    return np.asarray(predictions[0] != predictions[1])


def take_census(measure: Measure, rows: PairRows, is_counted: BoolArray) -> Sums:
    """Return what the predictions alone show."""
    kind = find_deciding_rows(measure, matches_flags=rows.query.matches_flags)
    decides = select_rows(kind, rows.page.predictions, rows.query) & is_counted
    counts = np.array((is_counted, decides), dtype=float)
    census = _sum_by_segment(rows, counts)
    if (similarity := measure.compute_similarity(rows)) is not None:
        census[SIMILARITY] = {ALL: tuple(similarity[:, is_counted].sum(axis=1).tolist())}
    if kind is not ReviewRows.RANDOM and (users := _sum_by_user(rows, counts)):
        census[USERS] = users
    if kind is ReviewRows.DISAGREEMENTS:
        stable, candidate = rows.page.predictions
        parts = (stable[is_counted & ~decides], stable[decides], candidate[decides])
        cells = np.eye(len(parts)).repeat(list(map(len, parts)), axis=1)
        census[CLASSES] = _sum_by_name(np.concatenate(parts), cells)
    return census


def sum_sample(measure: Measure, rows: PairRows, gain: Gain) -> ReviewedSample:
    """Sum drawn rows, of which at least one has a label.

    A test is valid on any prefix. This one ends where labelled rows lead skipped ones the most.
    """
    labels = rows.page.labels
    is_labelled = is_present(labels)
    size = _find_end(is_labelled, 1)
    is_counted = np.arange(len(labels)) < size
    known = _compute_losses(measure, rows, labels) * (is_labelled & is_counted)
    guesses = [] if is_labelled[:size].all() else _guess_labels(measure, rows, gain)
    buckets = np.array(list(_sum_by_user(rows, known).values())).reshape(-1, len(known))
    return ReviewedSample(
        labels=int(is_labelled.sum()),
        skipped=int((~is_labelled[: _find_end(is_labelled, 4)]).sum()),
        size=size,
        design_effect=estimate_design_effect(buckets, known.sum(axis=1), gain),
        census={CLASSES: take_census(measure, rows, is_counted).get(CLASSES, {})},
        known=_sum_losses(measure, rows, labels, is_labelled & is_counted),
        bounds=tuple(_sum_losses(measure, rows, one, is_counted) for one in guesses),
    )


def _find_end(is_labelled: BoolArray, gaps_per_label: int) -> int:
    return int(np.append(0, np.where(is_labelled, gaps_per_label, -1).cumsum()).argmax())


def _guess_labels(measure: Measure, rows: PairRows, gain: Gain) -> list[Values]:
    """Return the labels with each gap filled by its worst value, by stable's, and by its best.

    The second is the worst for a detector whose higher recall must justify more flags.
    """
    labels, (stable, candidate) = rows.page.labels, rows.page.predictions
    if rows.query.is_numeric:
        stable, candidate = rows.scores
        low, high = np.nanmin((labels, stable, candidate)), np.nanmax((labels, stable, candidate))
        # The gain in squared error is lowest here. No label is the best, so use those seen.
        lowest = stable + (stable - candidate) / max(gain.stable - 1, 1e-3)
        others = [lowest, np.full(len(labels), low), np.full(len(labels), high)]
    else:
        others = [np.full(len(labels), one or OTHER) for one in (rows.query.positive, OTHER)]
    options = np.where(is_present(labels), labels, np.stack((stable, candidate, *others)))
    gains = np.stack([gain.sums(_compute_losses(measure, rows, one).T)[0] for one in options])
    every = np.arange(len(labels))
    return [options[gains.argmin(axis=0), every], options[0], options[gains.argmax(axis=0), every]]


def _compute_losses(measure: Measure, rows: PairRows, labels: Values) -> FloatArray:
    is_counted = rows.mark(labels) if measure.only_positives else is_present(labels)
    return compute_moments(measure.compute_losses(rows, labels), is_counted)


def _sum_losses(measure: Measure, rows: PairRows, labels: Values, is_counted: BoolArray) -> Sums:
    """Return the moments of each group. The total also has its number of rows."""
    moments = _compute_losses(measure, rows, labels) * is_counted
    sums = _sum_by_segment(rows, moments)
    sums[ALL] = {ALL: (*sums[ALL][ALL], float(is_counted.sum()))}
    limited = measure.compute_losses(rows, labels)
    if (corrections := find_corrections(measure, rows, labels, limited, is_counted)[1]).any():
        sums[PLAIN] = {ALL: tuple(corrections.sum(axis=1).tolist())}
    if measure.deciding_rows is ReviewRows.DISAGREEMENTS:
        sums[CLASSES] = _sum_by_name(labels, moments)
    return sums


def _sum_by_segment(rows: PairRows, sums: FloatArray) -> dict[str, Mapping[str, tuple[float, ...]]]:
    groups = {COLUMN + name: _sum_by_name(one, sums) for name, one in rows.page.segments.items()}
    return {ALL: {ALL: tuple(sums.sum(axis=1).tolist())}, **groups}


def _sum_by_user(rows: PairRows, sums: FloatArray) -> Mapping[str, tuple[float, ...]]:
    if (users := rows.page.users) is None:
        return {}
    totals = np.transpose([np.bincount(users, one) for one in sums]).tolist()
    return {str(bucket): tuple(one) for bucket, one in enumerate(totals) if bucket and one[0]}


def _sum_by_name(names: Values, sums: FloatArray) -> Mapping[str, tuple[float, ...]]:
    groups = sum_groups(names, np.zeros(len(names), dtype=np.intp), sums) if len(names) else {}
    return {name: groups[name][0] for name in sorted(groups)}
