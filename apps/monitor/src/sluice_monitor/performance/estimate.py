"""Estimates the loss from predictions while their labels are missing.

Each prediction counts with the mean loss of similar predictions on the hold-out. This tracks
changes in the inputs, but cannot detect a change in how the target depends on them.
"""

from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict
from sluice_package.bins import NumberBins
from sluice_package.correlation import MEMORY_EXPONENT, PERIODS
from sluice_package.holdout import Calibration, Expectation
from sluice_package.reference import PREDICTION, Reference
from sluice_package.shares import Floats
from sluice_package.summary import CONFIDENCE_BINS, Summary

from sluice_monitor.arrays import Array
from sluice_monitor.performance.alarm import TINY, share_variance
from sluice_monitor.performance.arrivals import Arrivals
from sluice_monitor.performance.history import History
from sluice_monitor.performance.scores import find_calibration

ROWS, LOSS, VARIANCE, UNCERTAINTY, SECONDS = range(5)
"""Columns of the estimates. `SECONDS` is the duration of the summary, summed over its rows."""
RECENT_ROWS: Final = 5000
MAX_UNSEEN_SHARE: Final = 0.25
"""The maximum share of recent predictions in cells that have no hold-out rows."""


class Answers(BaseModel):
    """The stored state of all predictions, labelled or not."""

    model_config = ConfigDict(frozen=True)

    history: History = History()
    """The row count, followed by the columns of the estimates."""
    arrivals: Arrivals = Arrivals()
    latest_at: float = 0
    cells: Array = np.zeros(0)
    """Recent predictions by cell."""
    uncertainty: float = 0
    """The reciprocal of the effective number of hold-out rows that represent these predictions."""
    unseen_share: float = 0

    def add(self, reference: Reference, summary: Summary, *, is_in_range: bool) -> "Answers":
        """Add a non-empty summary. Its rows count at its end time, like the labels of a batch.

        Rows whose inputs are not in the training range get no estimate.
        """
        calibration, sums, found = find_calibration(reference), np.zeros(SECONDS + 1), self
        counts = _count_cells(calibration, reference, summary)
        if rows := counts.sum():
            known = calibration.compute_expectation()
            found = self._add_cells(counts, known)
            seconds = max(summary.end - (summary.start or summary.end), 0)
            sums[:UNCERTAINTY] = rows, counts @ known.losses, counts @ known.variances
            sums[UNCERTAINTY:] = rows * found.uncertainty, rows * seconds
        # one summary may just be late; two in a row show that the clock was set back
        history = self.history.discard_future(max(summary.end, self.latest_at))
        history = history.add(
            np.array([summary.end]), np.array([[summary.rows, *sums * is_in_range]])
        )
        arrivals = self.arrivals.add(summary, history.starts[-1])
        return found.model_copy(
            update={"history": history, "arrivals": arrivals, "latest_at": summary.end}
        )

    def select_estimates(self) -> History:
        """Return the windows that have an estimate."""
        if not len(self.history.rows):
            return self.history
        estimates = self.history.model_copy(update={"sums": self.history.sums[:, 1:]})
        return estimates.select(estimates.rows > 0)

    def _add_cells(self, counts: Floats, known: Expectation) -> "Answers":
        cells, holdout, variances = counts, known.rows, known.variances + TINY
        if len(self.cells) == len(counts):
            cells = counts + self.cells * np.exp(-counts.sum() / RECENT_ROWS)
        # two predictions in the same cell share the error of its mean
        pairs = cells * np.maximum(cells - 1, 0) * variances / (cells @ variances) / cells.sum()
        return Answers(
            cells=cells,
            uncertainty=max(np.sum(pairs / np.maximum(holdout, 1)), 1 / holdout.sum()),
            unseen_share=cells[holdout == 0].sum() / cells.sum(),
        )


def estimate_losses(
    points: History, correlations: Floats, holdout: Floats
) -> tuple[Floats, Floats]:
    """Return each window's mean loss, and its standard error as a forecast of the labels.

    Args:
        points: Windows of estimates.
        correlations: Correlations of the loss minus the expected loss, of shape (periods, 1).
        holdout: Independent hours and days of the hold-out.
    """
    means = points.sums / points.rows[:, None]
    seconds = points.ends - points.starts + means[:, SECONDS]
    lengths = np.maximum(seconds[:, None] / [one.seconds for one in PERIODS], 1)
    periods = lengths**MEMORY_EXPONENT
    shared = share_variance(correlations, periods) + share_variance(correlations, holdout)
    factors = 1 / points.rows + means[:, UNCERTAINTY] + shared[:, 0]
    return means[:, LOSS], np.sqrt(means[:, VARIANCE] * factors)


def explain_no_estimate(reference: Reference) -> str:
    """Return why the package does not support an estimate, or "" if it does."""
    calibration, bins = find_calibration(reference), reference.answers.get(PREDICTION)
    if reference.contract.classes:
        if calibration.sums and calibration.levels == CONFIDENCE_BINS:
            return ""
        if set(reference.answers) == {PREDICTION}:
            return "No estimate: the model does not provide probabilities."
    elif calibration.sums and isinstance(bins, NumberBins) and bins.edges == calibration.edges:
        return ""
    return "No estimate: the model package has no calibration data. Retrain the model."


def _count_cells(calibration: Calibration, reference: Reference, summary: Summary) -> Floats:
    counts = np.zeros(calibration.shape[0])
    if explain_no_estimate(reference):
        return counts
    if not calibration.classes:
        return counts + summary.answers.get(PREDICTION, 0)
    places = calibration.place_classes(summary.confidences)
    for place, levels in zip(places, summary.confidences.values(), strict=True):
        counts.reshape(-1, CONFIDENCE_BINS)[place] += levels
    return counts
