"""Measures a revision's accuracy or error from delayed labels, and estimates it without them.

docs/internals/performance-statistics.md describes the method.

`InputRange` tracks the rows with inputs outside the training range. A model extrapolates there,
often with high confidence, so its errors cannot be estimated from its predictions.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from math import exp, sqrt
from typing import Final

import numpy as np
from pydantic import BaseModel, ConfigDict, Field
from sluice_core.api.modelmonitor import FigureStatus, MonitoredSegment, Signal
from sluice_core.api.monitor import Monitor
from sluice_ledger.monitoring import LabelledAnswer
from sluice_package.bins import MISSING, NEW, Bins, NumberBins
from sluice_package.holdout import Kind
from sluice_package.reference import Reference
from sluice_package.summary import Summary

from sluice_monitor.finding import Finding
from sluice_monitor.performance.alarm import AlarmState
from sluice_monitor.performance.corrections import Corrections, check_one_class
from sluice_monitor.performance.estimate import MAX_UNSEEN_SHARE, Answers, explain_no_estimate
from sluice_monitor.performance.evidence import Evidence
from sluice_monitor.performance.figure import list_estimated, list_measured
from sluice_monitor.performance.history import History
from sluice_monitor.performance.labels import TOO_FEW_LABELS, Gap, Labels, Sample
from sluice_monitor.performance.objective import Anchors, ObjectiveCheck, ObjectiveState
from sluice_monitor.performance.plan import Plan, build_plan
from sluice_monitor.performance.replays import Replays
from sluice_monitor.performance.scores import find_calibration
from sluice_monitor.performance.segments import Segments, add_segment_decay
from sluice_monitor.performance.selection import check_selection
from sluice_monitor.performance.skill import SkillTest, add_negatives, choose_split
from sluice_monitor.wording import PACKAGE, Terms

NO_HOLDOUT: Final = Gap(
    "NoHoldout",
    "The model package has no hold-out metrics to compare labels with. Train the model with"
    " `sluice train`, or seal it with the metrics `rows` and `accuracy` or `mean_absolute_error`.",
)
NO_CALIBRATION: Final = Gap(
    "NoCalibration",
    "The model package has no calibration data, so the expected label distribution is unknown."
    " Retrain the model.",
)
NO_CONFIDENCES: Final = Gap(
    "NoConfidences",
    "The predictions were recorded without a confidence. Record one with each prediction.",
)

RECENT_ROWS: Final = 500
"""A row's weight falls to 1/e after this many later rows."""
MAX_OUTSIDE_SHARE: Final = 0.05
"""Share of the rows that may be outside the range, beyond what fresh training data would have."""
CHANCE_ERRORS: Final = 3


class InputRange(BaseModel):
    """Weighted counts of the latest rows."""

    model_config = ConfigDict(frozen=True)

    rows: float = 0
    outside: dict[str, float] = Field(default_factory=dict)
    """By input: values beyond the range, new categories, and gaps where training had none."""

    def add(self, reference: Reference, summary: Summary) -> "InputRange":
        """Return the counts with the rows of one more summary."""
        kept = exp(-summary.rows / RECENT_ROWS)
        outside = {
            name: kept * self.outside.get(name, 0) + _count_outside(reference.inputs[name], counts)
            for name, counts in summary.inputs.items()
        }
        return InputRange(
            rows=kept * self.rows + summary.rows,
            outside={name: rows for name, rows in outside.items() if rows},
        )

    def explain_excess(self, reference: Reference, ignored: Collection[str]) -> str:
        """Describe the input that most often leaves its range, or return "" if none does."""
        shares = {
            name: rows / self.rows
            for name, rows in self.outside.items()
            if name not in ignored and rows / self.rows > self._find_limit(reference.inputs[name])
        }
        if not shares:
            return ""
        name = max(shares, key=shares.__getitem__)
        return f"{name} is outside its training range in {shares[name]:.0%} of the latest rows."

    def _find_limit(self, bins: Bins) -> float:
        """Return the largest tolerated share of rows outside the range.

        A new value lies outside the range of n training values with a probability of 2/(n+1).
        """
        known = sum(bins.counts)
        usual = (_count_outside(bins, bins.counts) + 2) / (known + 2)
        error = sqrt(usual * (1 - usual) * (1 / self.rows + 1 / known))
        return usual + CHANCE_ERRORS * error + MAX_OUTSIDE_SHARE


def _count_outside(bins: Bins, counts: Sequence[int]) -> int:
    unseen = counts[1] + counts[-1] if isinstance(bins, NumberBins) else counts[NEW]
    return unseen + (0 if bins.counts[MISSING] else counts[MISSING])


class PerformanceState(BaseModel):
    """The stored performance state of one revision."""

    model_config = ConfigDict(frozen=True)

    answers: Answers = Answers()
    input_range: InputRange = InputRange()
    labels: Labels = Labels()
    replays: Replays = Replays()
    decay: AlarmState = AlarmState()
    shift: AlarmState = AlarmState()
    skill: AlarmState = AlarmState()
    segments: Segments = Segments()
    objective: ObjectiveState = ObjectiveState()
    corrections: Corrections = Corrections()

    @property
    def has_labels(self) -> bool:
        """Whether any prediction has a label, even one that was discarded."""
        return bool(len(self.labels.history.rows)) or self.corrections.found_at is not None

    @property
    def reported(self) -> tuple[str, ...]:
        """The measures that are in alarm."""
        return (*self.objective.reported, *([Kind.LOSS] if self.decay.alarm else []))

    @property
    def now(self) -> float:
        """The time of the latest prediction. Successors advance it for a replaced revision."""
        return max(self.answers.latest_at, self.labels.horizon or 0)

    @property
    def settles_at(self) -> float:
        """The `Labels.horizon` at which all labels are evaluated, or 0 if none has to wait."""
        wait = self.labels.wait
        return wait and self.labels.labelled_until + wait

    def inherit(self, anchors: Anchors, wait: float, horizon: float | None) -> "PerformanceState":
        """Return the state with what the labels of other revisions have established."""
        labels = self.labels.model_copy(update={"inherited_wait": wait, "horizon": horizon})
        objective = self.objective.model_copy(update={"anchors": anchors})
        return self.model_copy(update={"labels": labels, "objective": objective})

    def discard_labels(self) -> "PerformanceState":
        """Return the state without the labels and their alarms, because many were corrected."""
        return PerformanceState(
            answers=self.answers,
            input_range=self.input_range,
            replays=self.replays,
            objective=self.objective.model_copy(update={"alarms": {}, "reported": ()}),
            corrections=self.corrections.restart(self.now),
        )

    def hand_over(self, revision: str) -> "PerformanceState":
        """Return the state for the successor of this revision, which has only the anchors."""
        anchors = self.objective.anchors.hand_over(revision, self.reported)
        return PerformanceState(objective=ObjectiveState(anchors=anchors))

    def restart(self) -> "PerformanceState":
        """Return the state for a new reference, which has only the anchors."""
        return PerformanceState(objective=ObjectiveState(anchors=self.objective.anchors))

    def add_replay(self, summary: Summary, seconds: float) -> "PerformanceState":
        """Record that the rows of a summary are history that covers this much new event time."""
        return self.model_copy(update={"replays": self.replays.add(summary, seconds)})


@dataclass(frozen=True, slots=True, kw_only=True)
class PerformanceReport:
    """The findings for decay and label shift, and the underlying metric."""

    findings: tuple[Finding, ...]
    figure: FigureStatus | None
    segments: tuple[MonitoredSegment, ...] = ()
    measures: tuple[FigureStatus, ...] = ()


def update_performance(
    state: PerformanceState,
    reference: Reference,
    spec: Monitor,
    summary: Summary,
    labelled: Sequence[LabelledAnswer],
) -> PerformanceState:
    """Return the state updated with new predictions and labels. Either may be empty."""
    plan, counted_until = build_plan(reference), state.answers.latest_at
    objective = _prepare_objective(state, reference, plan, summary)
    if summary.rows:
        state = _add_answers(state, reference, spec, summary)
    answers, labels, segments = state.answers, state.labels, state.segments
    if labelled:
        labels = labels.add(reference, labelled, answers.arrivals, answers.latest_at)
        segments = segments.add(reference, labelled, answers.latest_at)
    labels = labels.admit_selected(answers.arrivals, spec)
    state = state.model_copy(
        update={"labels": labels, "objective": objective, "segments": segments}
    )
    # labels can arrive before the summary that has their event times and predicted classes
    is_awaited = summary.rows and labels.history.ends.max(initial=0) > counted_until
    if not (labelled or is_awaited or state.replays.includes(summary)):
        return state
    return evaluate_labels(state, reference, spec)


def recount_labels(
    state: PerformanceState, reference: Reference, spec: Monitor, labelled: Sequence[LabelledAnswer]
) -> PerformanceState:
    """Return the state with the sums of these labels instead of all earlier ones."""
    old, arrivals, now = state.labels, state.answers.arrivals, state.answers.latest_at
    timing = {"delays", "arrived_at", "longest_pause", "horizon", "inherited_wait", "repeats"}
    labels = Labels().add(reference, labelled, arrivals, now).admit_selected(arrivals, spec)
    labels = labels.model_copy(update={name: getattr(old, name) for name in timing})
    segments = state.segments.drop_labels().add(reference, labelled, now)
    state = state.model_copy(update={"labels": labels, "segments": segments})
    return evaluate_labels(state, reference, spec)


def evaluate_labels(
    state: PerformanceState, reference: Reference, spec: Monitor
) -> PerformanceState:
    """Return the state with the alarms that its labels raise and end."""
    plan, objective, segments = build_plan(reference), state.objective, state.segments
    sample = _select_sample(state, reference, spec, plan)
    if (evidence := _build_evidence(state, reference, spec, sample, plan)) is None:
        return state
    decay, shift = state.decay, state.shift
    if not sample.gap:
        decay = evidence.compare_losses().update(decay)
        shift = evidence.compare_outcomes().update(shift)
        segments = segments.update_alarms(reference, evidence)
    if skill := _build_skill_test(state, reference, sample, evidence):
        state = state.model_copy(update={"skill": skill.update(state.skill)})
    check = ObjectiveCheck(state=objective, plan=plan, sample=sample, evidence=evidence)
    return state.model_copy(
        update={"decay": decay, "shift": shift, "segments": segments, "objective": check.update()}
    )


def report_performance(
    state: PerformanceState, reference: Reference, spec: Monitor, terms: Terms = PACKAGE
) -> PerformanceReport:
    """Return the current findings and metrics."""
    plan = build_plan(reference)
    sample = _select_sample(state, reference, spec, plan)
    fair = History() if sample.has_only_positives else sample.history
    is_classifier = bool(reference.contract.classes)
    error = "pinball" if reference.performance and reference.performance.quantile else "mae"
    figure = FigureStatus(
        name="accuracy" if is_classifier else error,
        measured=state.replays.add_event_times(list_measured(fair, is_classifier=is_classifier)),
        message=explain_no_estimate(reference),
    )
    evidence = _build_evidence(state, reference, spec, sample, plan, terms)
    if evidence is None:
        findings = _report_gaps(NO_HOLDOUT)
        return PerformanceReport(findings=findings, figure=figure if figure.measured else None)
    if sample.gap:
        decay, shift = _judge_incomplete(evidence, sample.gap)
    else:
        decay, shift = _judge(state, evidence, sample.note)
    check = ObjectiveCheck(state=state.objective, plan=plan, sample=sample, evidence=evidence)
    decay = check.add_to(
        decay, has_recovered=bool(state.decay.cleared_at or state.skill.cleared_at)
    )
    if state.skill.alarm and (skill := _build_skill_test(state, reference, sample, evidence)):
        decay = skill.add_to(decay, state.skill)
    if decay.alarm is False and (gap := state.labels.find_doubt(state.answers.latest_at)):
        decay = _report_gap(Signal.DECAY, gap)
    doubt = _doubt_segments(state, evidence, sample)
    segments = state.segments.report(reference, None if sample.gap else evidence, doubt)
    outside = state.input_range.explain_excess(reference, spec.ignore_columns)
    withheld = outside and f"No estimate: {outside}"
    estimated = () if withheld else list_estimated(state.answers.select_estimates(), evidence)
    return PerformanceReport(
        findings=(_doubt_unweighted(add_segment_decay(decay, segments, evidence), plan), shift),
        segments=tuple(one.status for one in segments),
        measures=check.list_figures(),
        figure=FigureStatus(
            name=figure.name,
            expected=1 - evidence.holdout.loss if is_classifier else evidence.holdout.loss,
            measured=figure.measured,
            estimated=state.replays.add_event_times(estimated),
            message=figure.message or withheld or _doubt_estimate(state, evidence, shift),
        ),
    )


def _select_sample(
    state: PerformanceState, reference: Reference, spec: Monitor, plan: Plan
) -> Sample:
    if gap := state.corrections.check(state.now):
        return Sample(History(), gap)
    sample = state.labels.select_sample(reference, spec, state.answers.history)
    is_alarm = bool(state.reported or state.shift.alarm or state.skill.alarm)
    if sample.gap is None or sample.gap.reason == TOO_FEW_LABELS:
        gap = check_one_class(sample.history, reference, plan.objective, is_alarm=is_alarm)
        sample = Sample(History(), gap) if gap else sample
    return check_selection(sample, plan, state.objective.predicted)


def _prepare_objective(
    state: PerformanceState, reference: Reference, plan: Plan, summary: Summary
) -> ObjectiveState:
    """Count the predicted classes, and drop the anchors of another task."""
    anchors, predicted = state.objective.anchors, state.objective.predicted
    task = f"{plan.objective.goal} {reference.contract.target}"
    if reference.performance and reference.performance.quantile:
        task += f" at {reference.performance.quantile}"
    if plan.objective.custom_loss:
        task += f" by {plan.objective.custom_loss}"
    if anchors.task != task:
        anchors = Anchors(task=task)
    if summary.rows and (counts := plan.count_groups(reference, summary)) is not None:
        predicted = predicted.discard_future(max(summary.end, state.answers.latest_at))
        predicted = predicted.add(np.array([summary.end]), counts)
    return state.objective.model_copy(update={"anchors": anchors, "predicted": predicted})


def _add_answers(
    state: PerformanceState, reference: Reference, spec: Monitor, summary: Summary
) -> PerformanceState:
    input_range = state.input_range.add(reference, summary)
    is_in_range = not input_range.explain_excess(reference, spec.ignore_columns)
    answers = state.answers.add(reference, summary, is_in_range=is_in_range)
    return state.model_copy(update={"answers": answers, "input_range": input_range})


def _build_evidence(
    state: PerformanceState,
    reference: Reference,
    spec: Monitor,
    sample: Sample,
    plan: Plan,
    terms: Terms = PACKAGE,
) -> Evidence | None:
    if reference.performance is None:
        return None
    has_measures = bool(plan.measures[1:] or state.objective.anchors.earlier)
    return Evidence(
        history=sample.history,
        holdout=reference.performance,
        calibration=find_calibration(reference),
        spec=spec,
        uncertainty=state.answers.uncertainty or 1 / reference.performance.rows,
        batches=state.labels.batches,
        groups=state.labels.groups,
        repeats=state.labels.repeats,
        replays=state.replays,
        parts=1 + bool(reference.segments) + has_measures,
        terms=terms,
    )


def _build_skill_test(
    state: PerformanceState, reference: Reference, sample: Sample, evidence: Evidence
) -> SkillTest | None:
    plan, tables = build_plan(reference), state.labels.tables
    split = choose_split(reference, plan.objective)
    tables = tables.select((tables.rows > 0) & (tables.ends <= sample.history.ends.max(initial=-1)))
    if split is None or not len(tables.rows):
        return None
    if sample.has_only_positives:
        is_flag = split.limit is None and split.subject == plan.objective.positive
        if sample.bias or not (
            is_flag and split.subject in plan.groups and len(sample.measures.rows)
        ):
            return None
        tables = add_negatives(tables, state.objective.predicted, plan.groups.index(split.subject))
    elif sample.gap:
        return None
    return SkillTest(
        split=split,
        history=tables,
        overall=evidence.compare_losses(),
        design_effects=evidence.design_effects.max(axis=1),
        depends_on_day=bool(evidence.correlations.any()),
    )


def _judge_incomplete(evidence: Evidence, gap: Gap) -> tuple[Finding, ...]:
    """Report the gap. A small but fair sample that is mostly wrong already raises a suspicion."""
    decay, shift = _report_gaps(gap)
    if gap.reason == TOO_FEW_LABELS and len(evidence.history.rows):
        early = evidence.describe_decay(AlarmState())
        decay = early if early.is_suspected else decay
    return decay, shift


def _judge(state: PerformanceState, evidence: Evidence, note: str) -> tuple[Finding, ...]:
    """Return the findings. Doubtful labels end no alarm or suspicion, and prove no health."""
    decay, shift = evidence.describe_decay(state.decay), evidence.describe_shift(state.shift)
    if not evidence.calibration.sums:
        shift = _report_gap(shift.signal, NO_CALIBRATION)
    elif evidence.calibration.levels > 1 and not state.labels.has_confidences:
        shift = _report_gap(shift.signal, NO_CONFIDENCES)
    gap = state.labels.find_doubt(state.answers.latest_at)
    return tuple(
        _report_gap(one.signal, gap)
        if gap and not (one.alarm or one.is_suspected)
        else replace(one, message=f"{one.message} {gap.message if gap else note}".strip())
        for one in (decay, shift)
    )


def _doubt_unweighted(decay: Finding, plan: Plan) -> Finding:
    """Withhold NoDecay if the objective has a weight. Unweighted alarms still begin and end."""
    if decay.alarm is not False or not plan.objective.weight:
        return decay
    message = (
        f"Decay by the weight {plan.objective.weight!r} cannot be ruled out, because the monitor"
        f" counts all rows equally. {decay.message}"
    )
    return replace(decay, alarm=None, reason="WeightsNotJudged", message=message, is_overruled=True)


def _doubt_segments(state: PerformanceState, evidence: Evidence, sample: Sample) -> str:
    """Return why the absence of an alarm proves nothing about any segment, if that is so."""
    gap = sample.gap or state.labels.find_doubt(state.answers.latest_at)
    reason = gap.reason if gap else "BaselineOutdated" if evidence.holdout.is_outdated else ""
    return reason and f"Decay cannot be ruled out: {reason}"


def _doubt_estimate(state: PerformanceState, evidence: Evidence, shift: Finding) -> str:
    answers, since = state.answers, max(state.decay.cleared_at, state.shift.cleared_at)
    if not len(answers.history.rows):
        return "No estimate: the model has made no predictions yet."
    if not len(answers.cells):
        return f"No estimate. {NO_CONFIDENCES.message}"
    doubt = ""
    if shift.alarm is not None or shift.is_suspected:
        doubt = shift.message if shift.alarm else evidence.find_contradiction(since)
    if not doubt and answers.unseen_share > MAX_UNSEEN_SHARE:
        doubt = (
            f"{answers.unseen_share:.0%} of the latest predictions are unlike any on the hold-out."
        )
    return doubt and f"The estimate is unreliable. {doubt}"


def _report_gaps(gap: Gap) -> tuple[Finding, ...]:
    return _report_gap(Signal.DECAY, gap), _report_gap(Signal.LABEL_SHIFT, gap)


def _report_gap(signal: Signal, gap: Gap) -> Finding:
    return Finding(signal=signal, alarm=None, reason=gap.reason, message=gap.message)
