"""Lists the reasons why labelled rows prove no safety. Every path to a verdict reads this list."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
from sluice_core.tally import ModelObjective
from sluice_core.text import format_count
from sluice_core.types import Verdict

from sluice_judge.compare.default_gates import run_default_gates
from sluice_judge.e_values import BoolArray
from sluice_judge.pair_evidence import Concern
from sluice_judge.pairs.label_gaps import differs_more
from sluice_judge.pairs.rows import Values, is_comparable
from sluice_judge.policy import CLASSIFY, DETECT
from sluice_judge.tables import PairTable
from sluice_judge.validity.fit import Misfit, find_misfit, find_placeholder
from sluice_judge.validity.rows import LabelledRows, sample_labelled, split_models

_FIRST_ROWS: Final = 4_000
"""A sample of this size shows that nearly any model fits its labels."""
_GAP_FACTOR: Final = 3
_RARE_SHARE: Final = 0.1
"""A smaller class is detected by default, as in `sluice_package.objective`."""
_OF_SETUP: Final = (Misfit.INVERTED, Misfit.OTHER_UNIT)
"""A model can decay to chance or drift away from its labels, but rarely this far."""
_CAUSES: Final = {
    Misfit.INVERTED: (Concern.UNRELATED_LABELS, "use the same coding and sign"),
    Misfit.UNRELATED: (Concern.UNRELATED_LABELS, "belong to the same rows"),
}


@dataclass(frozen=True, slots=True)
class Flaw:
    """Something about the rows that can make a worse candidate look safe."""

    concern: Concern
    problem: str
    remedy: str
    is_of_stable: bool = False
    """Whether the candidate fits the labels, so that stable may only have decayed."""
    is_of_setup: bool = False
    """Whether decay is an unlikely cause."""

    @property
    def hides_gain(self) -> bool:
        """Whether the flaw can also make a better candidate look harmful."""
        return self.is_of_setup and not self.is_of_stable

    def describe(self) -> str:
        """Return the problem and its remedy as two sentences."""
        return f"On these rows, {self.problem}. {self.remedy[0].upper()}{self.remedy[1:]}."


def list_flaws(
    table: PairTable, objective: ModelObjective, *, counts_days: bool = True
) -> Iterator[Flaw]:
    """Yield the flaws of paired rows. A shadow, whose gates count its days, has no `counts_days`.

    Raises:
        SpecError: The objective does not fit the predictions.
    """
    first = sample_labelled(table.labels, table.hashes, _FIRST_ROWS)
    flaw = check_labels(split_models(table, first), objective)
    if flaw and len(more := sample_labelled(table.labels, table.hashes)) > len(first):
        flaw = check_labels(split_models(table, more), objective)
    judged = table if counts_days else replace(table, times=None)
    yield from filter(None, (flaw, _check_gaps(table), _check_positive(judged, objective)))


def check_labels(models: Sequence[LabelledRows], objective: ModelObjective) -> Flaw | None:
    """Return why the labels do not fit stable, given its rows and those of the candidate.

    A quantile need not follow the labels at all, such as that of a return with varying risk.
    """
    if (value := find_placeholder(models[0])) is not None:
        return Flaw(
            Concern.PLACEHOLDER_LABEL,
            f"the frequent label {value:.10g} is far from all other labels and predictions",
            "if it is a placeholder for unknown labels, leave these cells empty",
        )
    aims_at_mean = objective.loss == "squared" and not objective.custom_loss
    misfits = (find_misfit(one, aims_at_mean=aims_at_mean) for one in models)
    if objective.quantile or not (stable := next(misfits)):
        return None
    candidate = next(misfits)
    whose = "both models'" if candidate is stable else "stable's"
    also = f", and the candidate's are {candidate}" if candidate not in {stable, None} else ""
    concern, cause = _CAUSES.get(stable, (Concern.OTHER_UNIT, "have the same unit"))
    return Flaw(
        concern,
        f"{whose} predictions are {stable}{also}",
        f"check that the labels and the predictions {cause}",
        is_of_stable=not candidate,
        is_of_setup=stable in _OF_SETUP and candidate in {stable, None},
    )


def _check_gaps(table: PairTable) -> Flaw | None:
    return check_gap_outputs(table.all_gaps, (table.predictions, table.confidences))


def check_gap_outputs(gaps: BoolArray | None, outputs: Iterable[Values]) -> Flaw | None:
    """Check that the labels apply to the days without any, such as the latest ones."""
    if gaps is None or not differs_more(gaps, outputs, _GAP_FACTOR):
        return None
    return Flaw(
        Concern.UNLABELLED_DAYS,
        f"the models differ over {_GAP_FACTOR} times as much in the"
        f" {format_count(int(gaps.sum()), 'row')} on days without any label",
        "check those predictions, and add their labels or remove the rows",
    )


def _check_positive(table: PairTable, objective: ModelObjective) -> Flaw | None:
    """Require Safe for the other class too, if the common one of two classes is to be detected."""
    positive = objective.positive
    if objective.goal != DETECT or objective.capacity or objective.custom_loss or positive is None:
        return None
    labels = table.labels[is_comparable(table.labels)]
    others = Counter(labels[labels != positive].tolist())
    # If mostly positives are reported, only the predictions show that they are rare.
    if not 0 < 2 * others.total() < len(labels) or np.mean(table.predictions == positive) < 1 / 3:
        return None
    minority = max(sorted(others), key=others.__getitem__)
    goal = DETECT if others.total() < _RARE_SHARE * len(labels) else CLASSIFY
    other = replace(objective, goal=goal, positive=minority, minority=minority, costs=None)
    if (verdict := run_default_gates(table, other).verdict) == Verdict.SAFE:
        return None
    return Flaw(
        Concern.COMMON_CLASS,
        f"{positive!r} is the more common class, so its recall can hide a loss of {minority!r};"
        f" with the objective {goal} for that class, the verdict is {verdict}",
        f"make {minority!r} the positive class, or let Sluice infer the objective",
    )
