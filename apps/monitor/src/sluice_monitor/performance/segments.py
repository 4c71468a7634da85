"""Compares the labels of each segment with that segment's hold-out rows.

Each segment gets the test of overall decay, with an equal part of the false alarm rate. Its
hold-out is small, so its baseline has a confidence limit that holds for all segments together.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final, NamedTuple

import numpy as np
from pydantic import BaseModel, ConfigDict, Field
from scipy.special import betaincinv, ndtr, ndtri, stdtrit
from sluice_core.api.modelmonitor import NOT_PROVEN, MonitoredSegment, SegmentState, Signal
from sluice_ledger.monitoring import LabelledAnswer
from sluice_ledger.segments import ABSENT, MISSING, OTHER, build_segment_key
from sluice_package.reference import Reference
from sluice_package.segments import SegmentPerformance

from sluice_monitor.finding import Finding
from sluice_monitor.performance import scores
from sluice_monitor.performance.alarm import (
    LATEST_ROWS,
    MINOR_FACTOR,
    SUSPECT_ERRORS,
    Alarm,
    AlarmState,
    Comparison,
    compute_means,
    select_alarming,
)
from sluice_monitor.performance.evidence import Evidence
from sluice_monitor.performance.history import INTERVAL_ERRORS, MIN_ROWS, History
from sluice_monitor.wording import format_names

MAX_COLUMNS: Final = 10
"""Bounds the size of a checkpoint. Protected columns come first."""
MIN_HOLDOUT_ROWS: Final = 30
"""With fewer hold-out rows a segment is never Ok, and a regression segment is not tested."""
MAX_NAME_LENGTH: Final = 120
ROWS, LOSS, CAPPED, CAPPED_SQUARES = range(4)
_SUMS: Final = [scores.ROWS, scores.LOSS, scores.CAPPED, scores.CAPPED_SQUARES]


class SegmentLabels(BaseModel):
    """The labels of one segment, and the state of its test."""

    model_config = ConfigDict(frozen=True)

    history: History = History()
    decay: AlarmState = AlarmState()


class SegmentReport(NamedTuple):
    """The status of a segment, and the relative growth of its loss."""

    status: MonitoredSegment
    growth: float = 0


class Segments(BaseModel):
    """The labels by column and segment."""

    model_config = ConfigDict(frozen=True)

    columns: dict[str, dict[str, SegmentLabels]] = Field(default_factory=dict)

    def add(self, reference: Reference, new: Sequence[LabelledAnswer], now: float) -> "Segments":
        """Add labels whose tags are keyed by column, except those selected for review."""
        fair = [one for one in new if one.segments and not one.is_selected]
        if not (fair and reference.segments):
            return self
        sums = scores.score_answers(reference, fair).sums[:, _SUMS]
        times = np.array([one.at for one in fair], dtype=np.float64)
        columns = {column: dict(known) for column, known in self.columns.items()}
        for column in list(reference.segments)[:MAX_COLUMNS]:
            names = np.array([(one.segments or {}).get(column, "") for one in fair])
            for name in _list_names(reference, column):
                if (mask := (names == name) & (sums[:, ROWS] > 0)).any():
                    before = columns.setdefault(column, {}).get(name, SegmentLabels())
                    history = before.history
                    history = history.discard_future(max(now, times.max())) if now else history
                    history = history.add(times[mask], sums[mask])
                    columns[column][name] = SegmentLabels(history=history, decay=before.decay)
        return Segments(columns=columns)

    def drop_labels(self) -> "Segments":
        """Return only the alarms."""
        return Segments(
            columns={
                column: {name: SegmentLabels(decay=one.decay) for name, one in known.items()}
                for column, known in self.columns.items()
            }
        )

    def update_alarms(self, reference: Reference, evidence: Evidence) -> "Segments":
        """Raise and end the alarm of each segment."""
        columns = {column: dict(known) for column, known in self.columns.items()}
        overall = evidence.compare_losses() if columns else None
        for column, name, labels in self._list(reference):
            if overall and (
                test := _build_test(reference, evidence, overall, column, name, labels)
            ):
                decay = test.comparison.update(labels.decay)
                columns[column][name] = SegmentLabels(history=labels.history, decay=decay)
        return Segments(columns=columns)

    def report(
        self, reference: Reference, evidence: Evidence | None, doubt: str = ""
    ) -> list[SegmentReport]:
        """Return every segment that has hold-out rows or labels, the most urgent first.

        Args:
            reference: The model's hold-out figures.
            evidence: The overall labels, or None if they are not a fair sample.
            doubt: Why no segment can be Ok, if that is so.
        """
        overall = evidence.compare_losses() if evidence and self.columns else None
        reports = []
        for column, name, labels in self._list(reference):
            test = None
            if evidence and overall:
                test = _build_test(reference, evidence, overall, column, name, labels)
            reports.append(_report_segment(reference, (column, name), labels, test, doubt))
        for column in list(reference.segments)[MAX_COLUMNS:]:
            message = f"Only the first {MAX_COLUMNS} columns are monitored"
            status = MonitoredSegment(column=column, state=SegmentState.UNPROVEN, message=message)
            reports.append(SegmentReport(status))
        urgency = [*map(str, SegmentState)]
        return sorted(reports, key=lambda one: (urgency.index(one.status.state), -one.growth))

    def _list(self, reference: Reference) -> Iterator[tuple[str, str, SegmentLabels]]:
        for column in list(reference.segments)[:MAX_COLUMNS]:
            known = self.columns.get(column, {})
            for name in _list_names(reference, column):
                if name in known or name in reference.segments[column]:
                    yield column, name, known.get(name, SegmentLabels())


@dataclass(frozen=True, kw_only=True)
class _SegmentTest:
    history: History
    holdout: SegmentPerformance
    evidence: Evidence
    overall: Comparison
    count: int
    """The number of segments that share the false alarm rate."""

    @cached_property
    def comparison(self) -> Comparison:
        history, overall, holdout = self.history, self.overall, self.holdout
        means = compute_means(history)
        learned = history.measure_correlations(
            history.sums[:, [CAPPED]], history.sums[:, [CAPPED_SQUARES]]
        )
        # a stretch covers as much event time as the overall stretch that begins with it
        same = np.maximum(np.searchsorted(-overall.history.ends, -history.starts, "right") - 1, 0)
        return Comparison(
            history=history,
            excess=means[:, [CAPPED]] - holdout.capped_loss,
            margins=self.evidence.spec.min_decay * holdout.capped_loss,
            variances=means[:, [CAPPED_SQUARES]] - means[:, [CAPPED]] ** 2,
            expected_variances=holdout.variance,
            baseline_errors=self._allowance / INTERVAL_ERRORS,
            correlations=np.maximum(overall.correlations, learned),
            design_effects=np.asarray(overall.design_effects)[same],
            false_alarms=overall.false_alarms / self.count,
            least_periods=np.asarray(overall.least_periods)[same],
            least_seconds=np.asarray(overall.least_seconds)[same],
        )

    def find_suspect(self, state: AlarmState) -> Alarm | None:
        """Return a large change that neither the baseline nor the number of segments explains."""
        chance = -ndtri(ndtr(-SUSPECT_ERRORS) / self.count) * self.comparison.own_errors
        return self.comparison.find_suspect(state, np.hypot(chance, self._allowance))

    @cached_property
    def _allowance(self) -> float:
        """How far the true loss may be above that of the hold-out."""
        holdout, level = self.holdout, 1 - ndtr(-INTERVAL_ERRORS) / self.count
        loss, rows = holdout.capped_loss, holdout.rows
        if self.evidence.calibration.classes:  # the Clopper-Pearson limit
            wrong = loss * rows
            upper = betaincinv(wrong + 1, rows - wrong, level) if loss < 1 else 1
        else:  # a mean of absolute errors is right-skewed
            half = stdtrit(rows - 1, level) * np.sqrt(holdout.variance / rows)
            upper = np.hypot(loss, half) + half
        shared = ndtri(level) * np.sqrt(holdout.variance * self.evidence.shared_variance)
        return float(np.hypot(upper - loss, shared))


def key_by_column(
    answers: Sequence[LabelledAnswer], reference: Reference, revision: str
) -> Sequence[LabelledAnswer]:
    """Keep only the tags that the revision's own package defines, with their column as the key."""
    if not reference.segments:
        return answers
    columns = {build_segment_key(revision, column): column for column in reference.segments}
    return [
        replace(
            one, segments={columns[k]: v for k, v in (one.segments or {}).items() if k in columns}
        )
        for one in answers
    ]


def add_segment_decay(
    decay: Finding, reports: Sequence[SegmentReport], evidence: Evidence
) -> Finding:
    """Return the finding of decay with the segments that have decayed or are suspected."""
    alarms = [one for one in reports if one.status.state == SegmentState.ALARM]
    suspects = [one for one in reports if one.status.state == SegmentState.SUSPECTED]
    if alarms:
        message = f"Decay in {_describe(alarms, evidence)}."
        is_minor = alarms[0].growth < MINOR_FACTOR * evidence.spec.min_decay
        causes = {name_segment(one.status): one.growth for one in alarms}
        if decay.alarm:
            message, is_minor = f"{decay.message} {message}", is_minor and decay.is_minor
        elif decay.is_suspected:
            message = f"{message} {decay.message}"
        return Finding(
            signal=Signal.DECAY,
            alarm=True,
            reason=decay.reason if decay.alarm else "SegmentDecayed",
            message=message,
            causes=decay.causes | causes,
            is_minor=is_minor,
        )
    if suspects and not (decay.alarm or decay.is_suspected):
        message = f"Not yet proven: decay in {_describe(suspects, evidence)}."
        return Finding(signal=Signal.DECAY, alarm=None, reason=NOT_PROVEN, message=message)
    return decay


def name_segment(segment: MonitoredSegment) -> str:
    """Return a short name such as `region=north`."""
    name = f"{segment.column}={segment.segment}" if segment.segment else segment.column
    return name[-MAX_NAME_LENGTH:]


def _describe(reports: Sequence[SegmentReport], evidence: Evidence) -> str:
    worst, *others = (one.status for one in reports)
    label, style = ("accuracy", ".2%") if evidence.calibration.classes else ("mean error", ".4g")
    label = "pinball loss" if evidence.holdout.quantile else label
    more = f"; also in {format_names([name_segment(one) for one in others])}" if others else ""
    return (
        f"segment {name_segment(worst)}: {label} is {worst.measured:{style}} on the latest"
        f" {worst.rows:,} labels, and was {worst.expected:{style}}"
        f" {evidence.terms.on_holdout}{more}"
    )


def _list_names(reference: Reference, column: str) -> list[str]:
    return list(dict.fromkeys([*reference.segments[column], OTHER, MISSING, ABSENT]))


def _build_test(
    reference: Reference,
    evidence: Evidence,
    overall: Comparison,
    column: str,
    name: str,
    labels: SegmentLabels,
) -> _SegmentTest | None:
    holdout = reference.segments[column].get(name)
    if holdout is None or (holdout.rows < MIN_HOLDOUT_ROWS and not evidence.calibration.classes):
        return None
    # newer windows may still lack the labels of slow outcomes
    history = labels.history.select(labels.history.ends <= evidence.history.ends[0])
    if not len(history.rows):
        return None
    count = sum(map(len, list(reference.segments.values())[:MAX_COLUMNS]))
    return _SegmentTest(
        history=history, holdout=holdout, evidence=evidence, overall=overall, count=count
    )


def _report_segment(
    reference: Reference,
    segment: tuple[str, str],
    labels: SegmentLabels,
    test: _SegmentTest | None,
    doubt: str,
) -> SegmentReport:
    (column, name), state = segment, labels.decay
    holdout, history = reference.segments[column].get(name), (test or labels).history
    shown = (state.alarm or test.find_suspect(state)) if test else None
    if shown:
        history = select_alarming(history, shown)
    elif len(history.rows):
        latest = history.select_latest(LATEST_ROWS[-1])
        history = history.select(slice(max(np.count_nonzero(latest.ends >= state.cleared_at), 1)))
    rows = round(history.rows.sum())
    loss = float(history.sums[:, LOSS].sum() / rows) if rows else None
    if shown:
        word, message = SegmentState.ALARM if state.alarm else SegmentState.SUSPECTED, ""
    else:
        message = _explain_thin(name, holdout, labels) or doubt
        if not message and (test is None or test.comparison.find_suspect(state)):
            message = "The labels so far neither prove nor rule out decay"
        word = SegmentState.UNPROVEN if message else SegmentState.OK
    status = MonitoredSegment(
        column=column[:MAX_NAME_LENGTH],
        segment=name,
        state=word,
        rows=rows,
        measured=_to_figure(reference, loss),
        expected=_to_figure(reference, holdout.loss if holdout else None),
        message=message,
    )
    if not (shown and test and loss is not None):
        return SegmentReport(status)
    usual = test.holdout.loss
    return SegmentReport(
        status, (loss - usual) / (usual or test.evidence.holdout.cap / test.holdout.rows)
    )


def _explain_thin(name: str, holdout: SegmentPerformance | None, labels: SegmentLabels) -> str:
    if name == ABSENT:
        return "These requests lacked the column; send it as an extra input"
    if (rows := holdout.rows if holdout else 0) < MIN_HOLDOUT_ROWS:
        return f"Too few hold-out rows in this segment: {rows} of the {MIN_HOLDOUT_ROWS} needed"
    if (count := round(labels.history.rows.sum())) < MIN_ROWS:
        return f"Labels so far: {count} of the {MIN_ROWS} needed"
    return ""


def _to_figure(reference: Reference, loss: float | None) -> float | None:
    if loss is None:
        return None
    return float(f"{1 - loss if reference.contract.classes else loss:.6g}")
