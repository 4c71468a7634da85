"""Raises Decay for the measures of a model's objective, and for losses over several revisions.

Anchors keep the baselines of earlier revisions, so that small losses cannot add up unnoticed.
"""

import math
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final, NamedTuple

from pydantic import BaseModel, ConfigDict, Field
from sluice_core.api.modelmonitor import MAX_MEASURES, NOT_PROVEN, FigureStatus, Signal
from sluice_package.holdout import Kind, Measure
from sluice_package.objective import Goal
from sluice_package.variation import DAY

from sluice_monitor.finding import Finding
from sluice_monitor.performance.alarm import MINOR_FACTOR, AlarmState, Comparison
from sluice_monitor.performance.collapse import CollapseTest
from sluice_monitor.performance.evidence import Evidence
from sluice_monitor.performance.history import History
from sluice_monitor.performance.labels import MISSED_LABELS, TOO_FEW_LABELS, Gap, Sample
from sluice_monitor.performance.plan import INVALID_ROWS, Plan
from sluice_monitor.performance.ratio import RatioTest

CLASS_FACTOR: Final = 2
"""With the goal `classify`, one class may lose this multiple of `minDecay` of its recall."""
MIN_HOLDOUT_ROWS: Final = 10
MAX_UNPROVEN_CHANGE: Final = 0.4
"""A measure that looks worse by more than this is never reported as healthy."""
MAX_POSITIVE_AGE: Final = 6 * DAY
MAX_DESCRIBED: Final = 2
_NO_BASELINE: Final = "NoBaseline"

PROOF_ERRORS: Final = 3
"""Standard errors by which a baseline must be better, so that a lucky one becomes no anchor."""


class Anchor(BaseModel):
    """The baseline of one measure in an earlier revision."""

    model_config = ConfigDict(frozen=True)

    revision: str
    measure: Measure


class Anchors(BaseModel):
    """The anchor of each measure, by its name."""

    model_config = ConfigDict(frozen=True)

    task: str = ""
    """The target and the goal. Baselines of another task are not comparable."""
    earlier: dict[str, Anchor] = Field(default_factory=dict)
    confirmed: dict[str, Measure] = Field(default_factory=dict)
    """The current revision's baselines that its labels have met at some time."""

    def find_stricter(self, measure: Measure) -> Anchor | None:
        """Return the measure's anchor if that is better than the model's own baseline."""
        anchor = self.earlier.get(measure.name)
        return anchor if anchor and _rank(anchor.measure) > _rank(measure) else None

    def hand_over(self, revision: str, reported: Collection[str]) -> "Anchors":
        """Return the anchors for the successor of a revision.

        An anchor moves up to a clearly better baseline. It is released only if the loss of its
        measure is `reported` by an alarm, because otherwise every successor would repeat it.
        """
        earlier = dict(self.earlier)
        for name, measure in self.confirmed.items():
            if name not in earlier or _is_better(measure, earlier[name].measure):
                earlier[name] = Anchor(revision=revision, measure=measure)
        kept = {name: one for name, one in earlier.items() if name not in reported}
        return Anchors(task=self.task, earlier=kept)

    def inherit(self, other: "Anchors", revision: str, reported: Collection[str]) -> "Anchors":
        """Repeat the hand-over from a predecessor, whose labels have arrived since."""
        if not other.task or other.task != self.task:
            return self
        handed = other.model_copy(update={"earlier": self.earlier}).hand_over(revision, reported)
        return self.model_copy(update={"earlier": handed.earlier})


def _rank(measure: Measure) -> float:
    if measure.is_share:
        return measure.value
    return -measure.value if measure.is_loss else -abs(measure.value - 1)


def _is_better(new: Measure, old: Measure) -> bool:
    variance = sum(one.variance / one.rows / one.scale**2 for one in (new, old))
    return _rank(new) - _rank(old) > PROOF_ERRORS * math.sqrt(variance)


class ObjectiveState(BaseModel):
    """The stored state of the tests."""

    model_config = ConfigDict(frozen=True)

    alarms: dict[str, AlarmState] = Field(default_factory=dict)
    """By the name of the test."""
    reported: tuple[str, ...] = ()
    """The measures that are in alarm."""
    anchors: Anchors = Anchors()
    predicted: History = History()
    """All predictions by class. See `Plan.count_groups`."""


class _Result(NamedTuple):
    test: RatioTest
    state: AlarmState
    is_suspected: bool
    change: float
    said: str


@dataclass(frozen=True, kw_only=True)
class ObjectiveCheck:
    """The tests that one sample of labels allows."""

    state: ObjectiveState
    plan: Plan
    sample: Sample
    evidence: Evidence

    def update(self) -> ObjectiveState:
        """Raise and end the alarms, and record which baselines the labels meet."""
        state = self.state
        if not self._own:
            return state
        alarms, confirmed = dict(state.alarms), dict(state.anchors.confirmed)
        for test in self._tests:
            alarms[test.name] = self._choose(test).update(alarms.get(test.name, AlarmState()))
        for test in self._own:
            if test.measure_change(test.sum_up(None, AlarmState())) <= test.margin:
                confirmed[test.baseline.name] = test.baseline
        return ObjectiveState(
            alarms=alarms,
            reported=tuple(one.baseline.name for one in self._tests if alarms[one.name].alarm),
            anchors=state.anchors.model_copy(update={"confirmed": confirmed}),
            predicted=state.predicted,
        )

    def add_to(self, decay: Finding, *, has_recovered: bool) -> Finding:
        """Combine the results with the finding for accuracy or error."""
        if alarms := [one for one in self._results if one.state.alarm]:
            return _report_alarms(alarms, decay)
        if suspect := next((one for one in self._results if one.is_suspected), None):
            said = f"Not yet proven. {suspect.said}."
            if decay.alarm or decay.is_suspected:
                return replace(decay, message=f"{decay.message} {said}")
            return Finding(signal=Signal.DECAY, alarm=None, reason=NOT_PROVEN, message=said)
        if decay.alarm is not False and not (self.sample.has_only_positives and self._results):
            return decay
        return self._report_calm(decay, has_recovered=has_recovered)

    def _report_calm(self, decay: Finding, *, has_recovered: bool) -> Finding:
        doubt = self._find_doubt()
        shown = [f"{one.said}." for one in self._results if self._is_main(one.test)]
        if self.plan.objective.has_total and not self.plan.measures[1:]:
            shown = ["The predicted total is not checked, as the package has no baseline for it."]
        message = " ".join([*([doubt.message] if doubt else []), *shown, decay.message])
        # a doubt that no label can remove must not keep an incident open forever
        if doubt and not (doubt.reason == _NO_BASELINE and has_recovered):
            return Finding(signal=Signal.DECAY, alarm=None, reason=doubt.reason, message=message)
        is_back = any(one.state.cleared_at for one in self._results)
        if decay.alarm is None and not (self._goal is Goal.DETECT or is_back):
            return decay
        return Finding(signal=Signal.DECAY, alarm=False, reason="NoDecay", message=message)

    def list_figures(self) -> tuple[FigureStatus, ...]:
        """Return the objective's measures, and the recall of classes that look decayed."""
        tests = [
            one.test
            for one in self._results
            if not one.test.anchor
            and (self._is_main(one.test) or one.state.alarm or one.is_suspected)
        ]
        return tuple(one.build_figure() for one in tests[:MAX_MEASURES])

    @property
    def _goal(self) -> Goal:
        return self.plan.objective.goal

    def _is_main(self, test: RatioTest) -> bool:
        is_custom = test.baseline.kind is Kind.CUSTOM
        return not test.anchor and (is_custom or self._goal is not Goal.CLASSIFY)

    def _choose(self, test: RatioTest) -> CollapseTest | Comparison:
        if not self._is_main(test) or test.baseline.is_loss:
            return test.comparison
        labels, predicted = self.sample.measures, self.state.predicted
        return CollapseTest(test=test, plan=self.plan, labels=labels, predicted=predicted)

    @cached_property
    def _overall(self) -> Comparison:
        return self.evidence.compare_losses()

    @cached_property
    def _own(self) -> list[RatioTest]:
        """Return a test against the model's own hold-out for each measure with enough labels."""
        sample, plan = self.sample, self.plan
        if not len(sample.measures.rows) or (sample.gap and not sample.has_only_positives):
            return []
        count = len(plan.measures[1:]) + sum(
            bool(self.state.anchors.find_stricter(one)) for one in plan.measures
        )
        tests = (
            RatioTest(
                history=self._select(one),
                baseline=one,
                margin=self.evidence.spec.min_decay
                * (CLASS_FACTOR if one.is_share and self._goal is Goal.CLASSIFY else 1),
                evidence=self.evidence,
                overall=self._overall,
                count=count,
            )
            for one in plan.measures
            if one.rows and self._is_fair(one)
        )
        return [one for one in tests if one.history.rows.sum() >= one.min_rows]

    def _is_fair(self, measure: Measure) -> bool:
        if self.sample.has_only_positives:
            return measure is self.plan.recall and not self.sample.bias
        if measure.kind is Kind.LOSS:  # a detector's accuracy moves with each new threshold
            return self._goal is not Goal.DETECT
        return not self.sample.bias

    def _select(self, measure: Measure) -> History:
        sums, recall = self.sample.measures, self.plan.recall
        if measure.kind is Kind.PRECISION and recall:
            # the positives of newer rows may not have been reported yet
            sums = sums.select(sums.ends <= self.plan.select(sums, recall).ends.max(initial=-1))
        return self.plan.select(sums, measure)

    @cached_property
    def _tests(self) -> list[RatioTest]:
        """Return all tests. `Evidence` compares the loss with the model's own hold-out."""
        anchored = [
            replace(test, baseline=anchor.measure, anchor=anchor.revision)
            for test in self._own
            if (anchor := self.state.anchors.find_stricter(test.baseline))
        ]
        return [one for one in self._own if one.baseline.kind is not Kind.LOSS] + anchored

    @cached_property
    def _results(self) -> list[_Result]:
        results = []
        for test in self._tests:
            state = self.state.alarms.get(test.name, AlarmState())
            suspect = None if state.alarm or test.anchor else test.find_suspect(state)
            sums, worst = test.sum_up(state.alarm or suspect, state), test.sum_worst(state)
            if not (state.alarm or suspect) and _is_doubtful(test, test.measure_change(worst)):
                sums = worst
            change = test.measure_change(sums)
            said = test.describe(sums, self.evidence.terms)
            results.append(_Result(test, state, bool(suspect), change, said))
        return results

    def _find_doubt(self) -> Gap | None:
        """Return why the absence of an alarm does not show that the objective is met."""
        if self.sample.bias and (self._goal is not Goal.CLASSIFY or self.state.reported):
            return self.sample.bias
        if invalid := self._count_invalid():
            return Gap(
                "InvalidLoss",
                f"The custom loss is negative or not a finite number in {invalid:,.0f} of the"
                " latest week's labels. They count as large losses, but may hide decay.",
            )
        results = [one for one in self._results if self._is_main(one.test)]
        if self._goal in {Goal.DETECT, Goal.SCORE} and (gap := self._check_evidence()):
            return gap
        if any(_is_doubtful(one.test, one.change) for one in results):
            return Gap("Inconclusive", "The labels so far neither prove nor rule out decay.")
        return None

    def _count_invalid(self) -> float:
        if INVALID_ROWS not in self.plan.measures or not len(self.sample.measures.rows):
            return 0.0
        found = self.plan.select(self.sample.measures, INVALID_ROWS)
        return float(found.rows[found.ends > self.sample.measures.ends[0] - 7 * DAY].sum())

    def _check_evidence(self) -> Gap | None:
        title = "Recall" if self._goal is Goal.DETECT else "Calibration"
        main = next(iter(self.plan.measures[1:]), None)
        if main is None or round(main.rows * main.scale) < MIN_HOLDOUT_ROWS:
            terms, lack = self.evidence.terms, "has no baseline for it"
            if main:
                lack = f"has fewer than {MIN_HOLDOUT_ROWS} {terms.baseline_rows}"
                lack += f" of class {main.subject!r}"
            return Gap(_NO_BASELINE, f"{title} is not verified, because {terms.baseline} {lack}.")
        history = self._select(main)
        if all(one.baseline is not main for one in self._own):
            which = f"of class {main.subject!r}" if main.is_share else "with a high probability"
            count = f"{history.rows.sum():,.0f}"
            return Gap(TOO_FEW_LABELS, f"{title} is not verified. Labels {which} so far: {count}.")
        labels = self.sample.measures
        rows = labels.rows[labels.ends > history.ends[0]].sum()
        is_old = labels.ends[0] - history.ends[0] > MAX_POSITIVE_AGE
        expected = rows * main.rows / self.evidence.holdout.rows
        if main.is_share and (is_old or expected >= MISSED_LABELS):
            return Gap(
                "NoPositives",
                f"Recall is not verified: none of the latest {rows:,.0f} labels is of class"
                f" {main.subject!r}.",
            )
        return None


def _is_doubtful(test: RatioTest, change: float) -> bool:
    return change > max(MAX_UNPROVEN_CHANGE, MINOR_FACTOR * test.margin)


def _report_alarms(alarms: list[_Result], decay: Finding) -> Finding:
    own = [one for one in alarms if not one.test.anchor]
    worst = sorted(own or alarms, key=lambda one: -one.change)[:MAX_DESCRIBED]
    message = " ".join(f"{one.said}." for one in worst)
    if decay.alarm and not own:  # a stricter baseline of an earlier revision adds nothing
        message = decay.message
    elif decay.alarm or decay.is_suspected:
        message = f"{decay.message} {message}" if decay.alarm else f"{message} {decay.message}"
    elif not own:
        message = f"Quality has declined across revisions. {message}"
    is_minor = all(one.change < MINOR_FACTOR * one.test.margin for one in alarms)
    return Finding(
        signal=Signal.DECAY,
        alarm=True,
        reason="Decayed" if own or decay.alarm else "CumulativeDecay",
        message=message,
        causes=decay.causes | {one.test.name: one.change for one in alarms},
        is_minor=is_minor and (decay.is_minor or not decay.alarm),
    )
