"""Builds the reference and the summaries of a version in log-only mode, which has no server."""

from collections.abc import Sequence
from itertools import groupby
from typing import Final

import numpy as np
from pydantic import BaseModel, Field
from sluice_base.labels import parse_number
from sluice_core.api.server import Server, ServerResponse
from sluice_ledger.logs import LATE, LoggedVersion
from sluice_ledger.monitoring import LabelledAnswer, SummaryPage
from sluice_ledger.prediction_log import LoggedPrediction, PredictionPage
from sluice_package.contract import Contract
from sluice_package.holdout import HoldoutPerformance, parse_performance
from sluice_package.objective import Goal, Objective
from sluice_package.profile import AnswerProfile, Profile
from sluice_package.reference import PREDICTION, Reference
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.summary import summarize

BASELINE_ROWS: Final = 1000
_SUMMARY_SECONDS: Final = 60
_NO_INPUTS: Final = Schema(columns=(Column(name="request", type=ColumnType.STRING),))
"""A contract needs an input. This one is never profiled."""


class LogBaseline(BaseModel):
    """A version's first predictions and labels, with which later ones are compared."""

    classes: tuple[str, ...]
    answers: AnswerProfile | None = None
    losses: list[float] = Field(default_factory=list)
    labels: list[str] = Field(default_factory=list)
    """Up to two of the labels. Those of only one class are no baseline."""
    performance: HoldoutPerformance | None = None
    starts: dict[str, int] = Field(default_factory=dict)
    """The cursor before each revision's first served row, where its own monitoring would start."""

    @property
    def known(self) -> tuple[AnswerProfile | None, HoldoutPerformance | None]:
        """The parts that are complete."""
        is_complete = self.answers and self.answers.rows >= BASELINE_ROWS
        return self.answers if is_complete else None, self.performance

    def build_reference(self, server: Server) -> Reference:
        """Return the reference, which lacks the baselines that are not complete."""
        response = server.response or ServerResponse()
        version = LoggedVersion.declare("", "", response.classes, response.positive)
        classes, positive = version.target.classes, version.positive
        contract = Contract(input=_NO_INPUTS, target=PREDICTION, classes=classes, positive=positive)
        profile = Profile(rows=0, columns={}, answers=self.known[0])
        objective = Objective(goal=Goal.CLASSIFY if classes else Goal.AMOUNT, positive=positive)
        more = {"objective": objective, "performance": self.performance}
        return Reference.from_profile(contract, profile).model_copy(update=more)

    def summarize(self, page: PredictionPage, revision: str, reference: Reference) -> SummaryPage:
        """Return the summaries of the rows that a revision served."""
        served = [one for one in page.predictions if not one.mirrored]
        for one in served:
            self.starts.setdefault(one.revision.removesuffix(LATE), one.sequence - 1)
        own = [one for one in served if one.revision.removesuffix(LATE) == revision]
        if not reference.contract.classes:  # the version may have been declared with classes
            own = [one for one in own if parse_number(one.prediction) is not None]
        own.sort(key=lambda one: one.at)
        periods = groupby(own, lambda one: one.at // _SUMMARY_SECONDS)
        bodies = tuple(self._summarize(list(rows), reference) for _, rows in periods)
        return SummaryPage(bodies=bodies, cursor=page.cursor, has_more=page.has_more)

    def _summarize(self, rows: Sequence[LoggedPrediction], reference: Reference) -> str:
        texts, is_classifier = [one.prediction for one in rows], bool(reference.contract.classes)
        values = np.array(texts, dtype=object if is_classifier else float)
        scores = np.array([one.confidence for one in rows], dtype=float)
        if self.known[0] is None:
            new = (
                AnswerProfile.from_classes(texts, scores)
                if is_classifier
                else AnswerProfile.from_numbers(values)
            )
            self.answers = self.answers.merge(new) if self.answers else new
        confidences = None if np.isnan(scores).all() else scores
        return summarize(
            reference, {}, values, confidences, (rows[0].at, rows[-1].at)
        ).model_dump_json()

    def add_labels(self, answers: Sequence[LabelledAnswer], *, is_classifier: bool) -> None:
        """Add labels until the baseline is complete."""
        for one in () if self.performance else answers[: BASELINE_ROWS - len(self.losses)]:
            predicted, label = parse_number(one.prediction), parse_number(one.label)
            if is_classifier:
                self.losses.append(float(one.prediction != one.label))
            elif predicted is not None and label is not None:
                self.losses.append(float(abs(predicted - label)))
            self.labels = sorted({*self.labels, one.label})[:2]
        if len(self.losses) < BASELINE_ROWS:
            return
        losses, self.losses = np.array(self.losses), []
        metrics = {
            "rows": len(losses),
            "accuracy": 1 - losses.mean(),
            "mean_absolute_error": losses.mean(),
            "root_mean_squared_error": np.sqrt((losses**2).mean()),
        }
        if self.labels[1:]:
            self.performance = parse_performance(metrics, is_classifier=is_classifier)
