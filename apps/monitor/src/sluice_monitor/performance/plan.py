"""Chooses the measures that a model's objective demands, and converts labels to their sums."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
from sluice_core.loss import RowLoss, is_valid
from sluice_ledger.monitoring import LabelledAnswer
from sluice_package.bins import CategoryBins
from sluice_package.holdout import HoldoutPerformance, Kind, LabelledRows, Measure
from sluice_package.objective import Goal, Objective, choose_positive, infer_goal
from sluice_package.reference import PREDICTION, Reference
from sluice_package.shares import Floats
from sluice_package.summary import Summary

from sluice_monitor.performance.history import History
from sluice_monitor.performance.scores import parse_amount

WIDTH: Final = 6
ROWS, ABOVE, BELOW, ABOVE_SQUARES, BELOW_SQUARES, PRODUCTS = range(WIDTH)
"""The columns of each measure: sums of its numerators (above) and denominators (below)."""
INVALID_ROWS: Final = Measure(kind=Kind.INVALID)
_DEMANDED: Final = {
    Goal.DETECT: {Kind.RECALL, Kind.PRECISION},
    Goal.CLASSIFY: {Kind.RECALL},
    Goal.SCORE: {Kind.HIGH, Kind.LOW},
    Goal.AMOUNT: {Kind.TOTAL},
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The measures of one model. Their sums are followed by counts of the predicted classes."""

    objective: Objective
    measures: tuple[Measure, ...] = ()
    """The loss, followed by the measures of the objective. Empty without a usable hold-out."""
    groups: tuple[str, ...] = ()
    """The predicted classes that summaries count separately."""

    @property
    def layout(self) -> tuple[str, ...]:
        """The names that identify the columns of `score`."""
        return (*(one.name for one in self.measures), *self.groups)

    @property
    def recall(self) -> Measure | None:
        """The recall of the class of interest, if it is followed."""
        wanted = (Kind.RECALL, self.objective.positive)
        return next((one for one in self.measures if (one.kind, one.subject) == wanted), None)

    def score(self, answers: Sequence[LabelledAnswer]) -> Floats:
        """Return one row of sums for each label."""
        parse = parse_amount if self.objective.goal is Goal.AMOUNT else str
        kind = np.float64 if parse is parse_amount else object
        rows = LabelledRows(
            np.array([parse(one.label) for one in answers], dtype=kind),
            np.array([parse(one.prediction) for one in answers], dtype=kind),
            np.array([one.confidence for one in answers], dtype=np.float64),
        )
        if expression := self.objective.custom_loss:
            losses = RowLoss(expression, self.objective.positive).compute(*rows[:3])
            # An invalid loss counts as the worst, unless the label is not even a number.
            worst = np.where(rows.truth == rows.truth, np.inf, np.nan)
            rows = rows._replace(losses=np.where(is_valid(losses), losses, worst))
        columns = []
        for measure in self.measures:
            counts, above, below = measure.score(rows)
            columns += [counts, above, below, above**2, below**2, above * below]
        named = [rows.predicted == name for name in self.groups]
        return np.column_stack([*columns, *named, np.ones(len(answers)) - sum(named)])

    def select(self, sums: History, measure: Measure) -> History:
        """Return the columns of one measure, for the windows in which it has rows."""
        first = WIDTH * self.layout.index(measure.name)
        if not len(sums.rows):
            return History(sums=np.zeros((0, WIDTH)))
        own = sums.model_copy(update={"sums": sums.sums[:, first : first + WIDTH]})
        return own.select(own.rows > 0)

    def select_groups(self, sums: History) -> Floats:
        """Return the labels of each window by predicted class, with the other classes last."""
        return sums.sums[:, WIDTH * len(self.measures) :]

    def count_groups(self, reference: Reference, summary: Summary) -> Floats | None:
        """Return a summary's predictions in the order of `select_groups`."""
        bins, counts = reference.answers.get(PREDICTION), summary.answers.get(PREDICTION)
        if not (self.groups and counts and isinstance(bins, CategoryBins)):
            return None
        named = counts[: len(counts) - bins.groups][-len(self.groups) :]
        return np.array([[*named, sum(counts) - sum(named)]], dtype=np.float64)


def build_plan(reference: Reference) -> Plan:
    """Return the measures that the objective demands and for which the package has a baseline."""
    holdout = reference.performance
    known = holdout.list_measures() if holdout else ()
    objective = reference.objective or _infer_objective(reference, known)
    if holdout is None or holdout.is_outdated:
        return Plan(objective=objective)
    loss = _measure_loss(holdout, is_classifier=bool(reference.contract.classes))
    invalid = (INVALID_ROWS,) if objective.custom_loss else ()
    bins = reference.answers.get(PREDICTION)
    return Plan(
        objective=objective,
        measures=(loss, *(one for one in known if _is_demanded(one, objective)), *invalid),
        groups=bins.categories if known and isinstance(bins, CategoryBins) else (),
    )


def _is_demanded(measure: Measure, objective: Objective) -> bool:
    if measure.kind is Kind.CUSTOM:
        return bool(objective.custom_loss)
    if measure.kind not in _DEMANDED[objective.goal]:
        return False
    if objective.goal is Goal.DETECT:
        return measure.subject == objective.positive
    return objective.has_total or objective.goal is not Goal.AMOUNT


def _measure_loss(holdout: HoldoutPerformance, *, is_classifier: bool) -> Measure:
    return Measure(
        kind=Kind.LOSS,
        limit=None if is_classifier else holdout.cap,
        rows=holdout.rows,
        value=holdout.capped_loss,
        variance=holdout.variance,
        quantile=holdout.quantile,
    )


def _infer_objective(reference: Reference, known: Sequence[Measure]) -> Objective:
    """Infer the objective that the reference of an older server lacks."""
    contract = reference.contract
    if not contract.classes:
        return Objective(goal=Goal.AMOUNT)
    counted = {one.subject: round(one.rows) for one in known if one.kind is Kind.RECALL}
    rows = {name: counted.get(name, 0) for name in contract.classes}
    return Objective(
        goal=infer_goal(rows, contract.positive, has_threshold=contract.threshold is not None),
        positive=choose_positive(rows, contract.positive),
    )
