"""Judges a table, and withholds the verdicts that its rows cannot support."""

from dataclasses import replace

from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_core.types import Verdict

from sluice_judge.compare.default_gates import run_default_gates
from sluice_judge.compare.result import Comparison
from sluice_judge.tables import PairTable
from sluice_judge.validity.copies import find_copies
from sluice_judge.validity.flaws import Flaw, list_flaws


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
