"""Judges a table, and withholds the verdicts that its rows cannot support.

Signs that a table favours the candidate, but are too weak to withhold a verdict, are warnings.
"""

from dataclasses import replace
from typing import Final

import numpy as np
from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_core.types import Verdict

from sluice_judge.compare.default_gates import run_default_gates
from sluice_judge.compare.result import Comparison
from sluice_judge.e_values import FloatArray
from sluice_judge.pairs.rows import Places
from sluice_judge.tables import PairTable
from sluice_judge.validity.flaws import Flaw, list_flaws
from sluice_judge.validity.rows import find_copies, sample_labelled

_MIN_ROWS: Final = 15
_HARD_SHARE: Final = 0.05
_HALF, _QUARTER = 0.5, 0.25
_MIN_CORRECTED: Final = 0.12
_MAX_OVERSHOOTS: Final = 0.25
_SAME_WAY: Final = 0.9
_ROUNDING: Final = 1e-4
_MAX_OTHER_PREDICTIONS: Final = 0.01


def compare_table(
    table: PairTable,
    objective: ModelObjective,
    margin: float | None = None,
    notes: list[str] | None = None,
) -> Comparison:
    """Return the verdict of a first backtest on these rows with an unedited policy.

    Args:
        table: At least one row. Each of its segment columns is judged.
        objective: What the models are for, which selects the gates.
        margin: The margin of the quality gate. By default it follows from stable's errors.
        notes: Receives the findings. Pass it if a user has supplied the predictions, so that
            stable's may be wrong too.

    Raises:
        SpecError: The objective does not fit the predictions.
    """
    found, is_supplied = run_default_gates(table, objective, margin), notes is not None
    notes = [] if notes is None else notes
    if (is_copy := find_copies(table)) is not None:
        notes.append(
            f"The table seems to have {format_count(int(is_copy.sum()), 'duplicated row')}."
        )
        # Equal rows stay, because some may be real.
        distinct = run_default_gates(table.select(~is_copy), objective, margin)
        if found.verdict not in {Verdict.INCONCLUSIVE, distinct.verdict}:
            reason = f"the verdict is {found.verdict} only if duplicated rows count as new evidence"
            found = _undecide(found).withhold_safety(reason, "remove the duplicates")
    for flaw in list_flaws(table, objective):
        if not flaw.is_of_stable or (is_supplied and flaw.is_of_setup):
            found = _withhold(found, flaw)
        if flaw.problem not in found.message:
            notes.append(flaw.describe())
    return found


def _withhold(found: Comparison, flaw: Flaw) -> Comparison:
    found = _undecide(found) if flaw.hides_gain else found
    return found.withhold_safety(flaw.problem, flaw.remedy)


def _undecide(found: Comparison) -> Comparison:
    return replace(found, verdict=Verdict.INCONCLUSIVE.value)


def check_memorized(table: PairTable) -> str:
    """Return a warning if the candidate seems to know the labels of some rows, or else "".

    Stable's largest errors are mostly noise, which another model corrects less and less often the
    larger the correction is. On its training rows, a forest corrects about 63% of an error and a
    tree all of it, and neither overshoots. A new input can have the same effect.
    """
    stable, candidate = _compute_errors(table, sample_labelled(table.labels, table.hashes))
    hard = np.argsort(-np.abs(stable), kind="stable")[: int(_HARD_SHARE * len(stable))]
    hard = hard[stable[hard] != 0]
    left = candidate[hard] / stable[hard]
    overshoots, corrected, improved = np.histogram(
        left, [-np.inf, -_ROUNDING, _HALF, 1 - _QUARTER]
    )[0]
    least = max(
        _MIN_ROWS, _MIN_CORRECTED * len(hard), int(improved), int(overshoots) / _MAX_OVERSHOOTS
    )
    if corrected < least or candidate @ candidate >= stable @ stable:
        return ""
    if _is_shifted(stable, candidate):
        return ""
    return (
        f"The table looks memorized: the candidate corrects most of the error in"
        f" {corrected / len(hard):.0%} of the rows that stable predicts worst. Unless a new input"
        " explains this, check that the table has none of the candidate's training rows."
    )


def _is_shifted(stable: FloatArray, candidate: FloatArray) -> bool:
    """Return whether nearly all predictions move the same way, as those of another quantile do."""
    moves = np.sign(stable - candidate)
    is_away = moves == -np.sign(stable)
    return bool(abs(moves.mean()) > _SAME_WAY and is_away.mean() > _HARD_SHARE)


def check_approved_only(table: PairTable) -> str:
    """Return a warning if stable's predictions seem to have selected the labels, or else ""."""
    if table.labels.dtype.kind == "f" or not len(
        rows := sample_labelled(table.labels, table.hashes)
    ):
        return ""
    predicted = table.predictions[0, rows]
    usual = max(predicted[:: len(rows) // 3 + 1], key=lambda one: np.sum(predicted == one))
    others = np.sum(table.labels[rows] != usual)
    if others < _MIN_ROWS or np.sum(predicted != usual) > _MAX_OTHER_PREDICTIONS * others:
        return ""
    return (
        f"Stable predicts {str(usual)!r} for all or nearly all labelled rows. If only the rows that"
        " it approved have a label, even a candidate that approves every row passes. Add labels for"
        " rows that stable declined."
    )


def _compute_errors(table: PairTable, rows: Places) -> FloatArray:
    """Return both models' residuals. Classifiers need two classes and probabilities."""
    labels, predictions = table.labels[rows], table.predictions[:, rows]
    if labels.dtype.kind == "f":
        errors = labels - predictions
    elif len(set(labels.tolist())) == 2:  # noqa: PLR2004 - binary
        confidences = table.confidences[:, rows]
        errors = np.where(predictions == labels, 1 - confidences, confidences)
    else:
        errors = np.zeros((2, 0))
    return np.asarray(errors[:, np.isfinite(errors).all(axis=0)], dtype=np.float64)
