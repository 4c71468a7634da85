"""Labelled predictions, and the performance check that consumes them."""

from dataclasses import dataclass, field

import numpy as np
from scipy.special import expit
from sluice_components.evaluate.performance import measure_performance
from sluice_components.holdout_predictions import Predictions, RegressionPredictions
from sluice_core.api.monitor import Monitor
from sluice_ledger.monitoring import LabelledAnswer
from sluice_ledger.records import WorthOutcomes
from sluice_monitor.performance.check import (
    PerformanceState,
    report_performance,
    update_performance,
)
from sluice_package.contract import Contract
from sluice_package.objective import Objective
from sluice_package.reference import Reference, build_bins
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.summary import Summary, summarize

DAY = 86_400.0
START = 20_000 * DAY


def classify(stated, truth: np.ndarray) -> Predictions:
    """The predictions of a model with these probabilities, for all classes or for the second."""
    table = np.column_stack([1 - stated, stated]) if stated.ndim == 1 else stated
    return Predictions(
        classes=tuple(map(str, range(table.shape[1]))),
        truth=truth.astype(np.int64),
        predicted=table.argmax(axis=1),
        probability=table,
        ranking=table,
    )


def draw_classes(
    rng: np.random.Generator,
    rows: int,
    *,
    centre: float = -1.5,
    rate=1,
    flipped=0,
) -> Predictions:
    """A calibrated model. `centre` shifts its inputs, `rate` and `flipped` only the labels."""
    stated = expit(rng.normal(centre, 1.5, rows))
    return classify(stated, (rng.random(rows) < rate * stated) ^ (rng.random(rows) < flipped))


def draw_numbers(
    rng: np.random.Generator, rows: int, *, centre: float = 0, scale: float = 1, bias: float = 0
) -> RegressionPredictions:
    """A regression whose errors have heavy tails, and grow with its predictions."""
    said = rng.lognormal(centre, 0.5, rows)
    errors = said * (scale * rng.standard_t(2.5, rows) + bias) / 10
    return RegressionPredictions(truth=said + errors, predicted=said)


def sum_worth(values: np.ndarray) -> WorthOutcomes:
    """The ledger's aggregate for predictions with these values."""
    total, squares = float(values.sum()), float((values**2).sum())
    return WorthOutcomes(count=len(values), total=total, squares=squares, cursor=0)


def build_reference(holdout, times=None, objective: Objective | None = None) -> Reference:
    """The reference of a package with this hold-out set."""
    answers = holdout.answers
    sketches = {"prediction": answers.prediction, "confidence": answers.confidence}
    return Reference(
        contract=Contract(
            input=Schema(columns=(Column(name="x", type=ColumnType.FLOAT),)),
            target="y",
            classes=holdout.classes if isinstance(holdout, Predictions) else (),
        ),
        rows=holdout.rows,
        inputs={},
        answers={name: build_bins(one) for name, one in sketches.items() if one},
        performance=measure_performance(holdout, times),
        objective=objective,
    )


@dataclass
class Watch:
    """Calls the check as the controller does."""

    reference: Reference
    spec: Monitor = field(default_factory=Monitor)
    state: PerformanceState = field(default_factory=PerformanceState)
    now: float = START

    def answer(self, said, seconds: float = 3600) -> list[LabelledAnswer]:
        """Count predictions spread evenly over a period, and return their unsubmitted labels."""
        times = self.now + seconds * np.arange(said.rows) / said.rows
        self.now += seconds
        return self.answer_at(said, times)

    def answer_batch(self, said, span: float) -> list[LabelledAnswer]:
        """Like `answer`, but for a batch three minutes later whose rows cover `span` seconds."""
        self.now += 180
        labels = self.answer_at(said, np.full(said.rows, self.now), span)
        self.now += 180
        return labels

    def answer_at(self, said, times, span: float = 0) -> list[LabelledAnswer]:
        """Like `answer`, but at these times and with one summary per day."""
        sure = None
        if isinstance(said, Predictions) and said.probability is not None:
            sure = said.probability[np.arange(said.rows), said.predicted]
        for day in np.unique(times // DAY):
            rows = times // DAY == day
            period = (times[rows].min() - span, times[rows].max())
            stated = None if sure is None else sure[rows]
            summary = summarize(self.reference, {}, said.predicted[rows], stated, period)
            self.state = update_performance(self.state, self.reference, self.spec, summary, ())
        columns = (said.predicted, np.full(said.rows, None) if sure is None else sure, said.truth)
        return [
            LabelledAnswer(
                prediction=str(answer), confidence=confidence, label=str(truth), at=at, key=("r", 0)
            )
            for answer, confidence, truth, at in zip(
                *(one.tolist() for one in (*columns, times)), strict=True
            )
        ]

    def label(self, labels: list[LabelledAnswer]) -> tuple[bool, bool]:
        """Submit labels, and return whether decay and label shift then raise an alarm."""
        self.state = update_performance(self.state, self.reference, self.spec, Summary(), labels)
        return self.state.decay.alarm is not None, self.state.shift.alarm is not None

    def play(self, said, seconds: float = 3600) -> tuple[bool, bool]:
        """Count predictions and submit all of their labels at once."""
        return self.label(self.answer(said, seconds))

    def promote(self, reference: Reference, replaced: str) -> None:
        """Continue with the next revision."""
        stored = self.state.hand_over(replaced).model_dump_json()
        self.reference, self.state = reference, PerformanceState.model_validate_json(stored)

    def report(self):
        """Report from the state as it is read from a ledger."""
        state = PerformanceState.model_validate_json(self.state.model_dump_json())
        return report_performance(state, self.reference, self.spec)
