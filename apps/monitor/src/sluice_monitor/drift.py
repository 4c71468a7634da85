"""Detects input drift, prediction drift and rejected rows for one model. Performs no I/O.

Drift that cannot affect predictions is reported without an alarm.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final, TypeAlias

import numpy as np
from pydantic import BaseModel, ConfigDict, Field
from sluice_core.api.modelmonitor import INFORMATIONAL, ColumnStatus, Signal, rank_column
from sluice_core.api.monitor import Monitor
from sluice_package.bins import MISSING, NEW, Bins, CategoryBins, NumberBins
from sluice_package.reference import CONFIDENCE, Reference
from sluice_package.summary import Summary
from sluice_package.variation import Swings

from sluice_monitor.column_drift import MIN_ROWS, YEAR, Change, ColumnState, DriftTest
from sluice_monitor.event_clock import EventClock
from sluice_monitor.finding import Finding
from sluice_monitor.performance.alarm import MINOR_FACTOR
from sluice_monitor.proven_traffic import ProvenTraffic
from sluice_monitor.wording import (
    PACKAGE,
    Terms,
    format_change,
    format_drift,
    format_names,
    format_refusals,
)

INPUT_SHARE: Final = 0.4
ANSWER_SHARE: Final = 0.1
"""Shares of `falseAlarmsPerMonth`. The rest is for labels, business metrics and silence."""
MIN_REFUSED: Final = 0.01
"""The minimum fraction of rejected rows that raises an alarm."""
REFUSED_WEIGHT: Final = 0.1
"""Rejected rows are down-weighted, because all rows of a request are rejected together."""
MINOR_IMPACT: Final = 0.02
"""An alarm is minor if change times importance, summed over drifted inputs, is below this."""
MINOR_ANSWER_CHANGE: Final = 0.05
_NONE_REFUSED: Final = CategoryBins(counts=(0, 0, 10**9))
"""Rejected rows are counted as missing predictions."""

NEGLIGIBLE_IMPORTANCE: Final = 0.01
MAX_NEGLIGIBLE_TOTAL: Final = 0.02
"""The total importance at which negligible inputs matter in combination."""


class Part(StrEnum):
    """The kind of a monitored column."""

    INPUTS = "inputs"
    ANSWERS = "answers"
    REFUSED = "refused"


Columns: TypeAlias = dict[Part, dict[str, ColumnState]]


class DriftState(BaseModel):
    """The stored drift state of one revision."""

    model_config = ConfigDict(frozen=True)

    columns: Columns = Field(default_factory=dict)
    shared_categories: dict[str, dict[str, int]] = Field(default_factory=dict)
    """The latest examples of new categories that many people sent, by column."""
    refused_columns: dict[str, int] = Field(default_factory=dict)
    """Rejections by column, from the latest window that had any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DriftReport:
    """Drift findings and all columns, sorted by alarm and then by change times importance."""

    findings: tuple[Finding, ...]
    inputs: tuple[ColumnStatus, ...]
    answers: tuple[ColumnStatus, ...]

    @property
    def impact(self) -> float:
        """Return change times importance, summed over the inputs."""
        return sum(one.change * one.importance for one in self.inputs if not one.ignored)


class DriftChecker:
    """The drift tests of one model, which share the false alarm budget of its spec."""

    def __init__(
        self,
        reference: Reference,
        spec: Monitor,
        terms: Terms = PACKAGE,
        proven: ProvenTraffic | None = None,
    ) -> None:
        self._reference, self._spec, self._terms = reference, spec, terms
        budget, variation = spec.false_alarms_per_month, reference.variation
        answer_swings = {name: _widen(swings) for name, swings in variation.answers.items()}
        parts = (
            (Part.INPUTS, reference.inputs, variation.inputs, INPUT_SHARE),
            (Part.ANSWERS, reference.answers, answer_swings, ANSWER_SHARE),
        )
        own = {Part.INPUTS: reference.training_inputs, Part.ANSWERS: variation.training_answers}
        rollout = _get_counts(proven.counts if proven else Summary())
        self._tests = {
            part: {
                name: DriftTest(
                    bins=bins,
                    false_alarms=budget * share / len(columns),
                    min_size=spec.min_drift,
                    swings=swings.get(name, ()),
                    own_counts=own[part].get(name, ()),
                    proven_counts=proven.select(bins, tuple(rollout[part].get(name, ())))
                    if proven
                    else (),
                    allows_seasons=part is Part.INPUTS and not swings,
                )
                for name, bins in columns.items()
            }
            for part, columns, swings, share in parts
        }
        refused = DriftTest(
            bins=_NONE_REFUSED,
            false_alarms=budget / 100,
            min_size=MIN_REFUSED,
            row_weight=REFUSED_WEIGHT,
        )
        self._tests[Part.REFUSED] = {"": refused}

    def start(self, before: DriftState | None = None) -> DriftState:
        """Return the initial state, keeping the cycles learned under the previous revision."""
        known = before.columns if before else {}
        return DriftState(
            columns={
                part: {
                    name: one.start(known.get(part, {}).get(name)) for name, one in tests.items()
                }
                for part, tests in self._tests.items()
            }
        )

    def fits(self, summary: Summary) -> bool:
        """Return whether the summary uses the bins of this reference."""
        return all(
            name in self._tests[part] and len(counts) == len(self._tests[part][name].bins.counts)
            for part, columns in _get_counts(summary).items()
            for name, counts in columns.items()
        )

    def update(self, state: DriftState, summary: Summary) -> DriftState:
        """Return the state updated with one more window."""
        columns = {
            part: state.columns[part]
            | {
                name: self._tests[part][name].update(
                    state.columns[part][name], counts, summary.start, summary.end
                )
                for name, counts in counted.items()
                if any(counts)
            }
            for part, counted in _get_counts(summary).items()
        }
        if not self._reference.variation.inputs:
            columns[Part.INPUTS] = _share_cycles(columns[Part.INPUTS])
        return DriftState(
            columns=columns,
            shared_categories=state.shared_categories | summary.new_categories,
            refused_columns=summary.refused_columns or state.refused_columns,
        )

    def report(self, state: DriftState) -> DriftReport:
        """Return the current findings and the status of each column."""
        inputs, answers = self._describe(state, Part.INPUTS), self._describe(state, Part.ANSWERS)
        unchecked = self._find_obstacle(state, Part.ANSWERS, answers)
        if not unchecked and (harmless := self._find_harmless(state, inputs, answers)):
            inputs = _mark_informational(inputs, harmless)
            answers = _mark_informational(answers, [one.name for one in answers if one.alarm])
        answers = _mark_seasonal(answers, inputs, state)
        findings = (
            self._judge_refusals(state),
            self._find_obstacle(state, Part.INPUTS, inputs) or self._judge_inputs(state, inputs),
            unchecked or _judge_answers(answers),
        )
        return DriftReport(findings=findings, inputs=inputs, answers=answers)

    def _find_harmless(
        self, state: DriftState, inputs: Sequence[ColumnStatus], answers: Sequence[ColumnStatus]
    ) -> set[str]:
        """Return the negligible inputs that drifted, unless the predictions show an effect."""
        negligible = _find_negligible(inputs, self._reference.importances)
        is_only_cause = negligible == {one.name for one in inputs if one.alarm}
        for name in (one.name for one in answers if one.alarm and negligible):
            change = self._tests[Part.ANSWERS][name].describe(state.columns[Part.ANSWERS][name])
            if not (
                is_only_cause and change and _is_slight(self._reference, name, change, self._spec)
            ):
                return set()
        return negligible

    def _describe(self, state: DriftState, part: Part) -> tuple[ColumnStatus, ...]:
        columns = [
            self._build_status(state, part, name, change)
            for name, test in self._tests[part].items()
            if (change := test.describe(state.columns[part][name]))
        ]
        return tuple(sorted(columns, key=rank_column))

    def _build_status(
        self, state: DriftState, part: Part, name: str, change: Change
    ) -> ColumnStatus:
        column, bins = state.columns[part][name], self._tests[part][name].bins
        is_input, known = part is Part.INPUTS, self._reference.importances
        is_ignored = is_input and name in self._spec.ignore_columns
        importance = known.get(name, 1 / len(self._tests[part]))
        examples = state.shared_categories.get(name, {}) if is_input else {}
        if not is_input and name == CONFIDENCE and isinstance(bins, NumberBins):
            # The sketch rounds the last edge up, but no probability exceeds 1.
            bins = bins.model_copy(update={"edges": tuple(min(edge, 1) for edge in bins.edges)})
        where = self._terms.in_training if is_input else self._terms.on_holdout
        if self._tests[part][name].proven_counts:
            where += " or in the rollout"
        is_alarm = bool(column.alarm) and not is_ignored and not self._is_warming_up(column)
        may_recur = is_alarm and is_input and self._reference.variation.seconds < YEAR
        return ColumnStatus(
            name=name,
            alarm=is_alarm,
            seasonal=may_recur and self._tests[part][name].is_recurring(column, change),
            ignored=is_ignored,
            rows=change.rows,
            change=round(change.size, 4),
            importance=round(importance, 4) if is_input else 0,
            message=format_change(change, where, examples),
            bins=bins.names,
            expected=change.baseline.round(4).tolist(),
            observed=(change.counts / change.rows).round(4).tolist(),
        )

    def _is_warming_up(self, column: ColumnState) -> bool:
        return column.seconds < self._spec.warm_up.total_seconds()

    def _find_obstacle(
        self, state: DriftState, part: Part, described: Sequence[ColumnStatus]
    ) -> Finding | None:
        """Return a finding that explains why drift cannot be assessed, or None."""
        signal = Signal.INPUT_DRIFT if part is Part.INPUTS else Signal.ANSWER_DRIFT
        if not self._tests[part]:
            what = "inputs" if part is Part.INPUTS else "predictions"
            message = f"The model package has no profile of its {what}; retrain the model"
            return Finding(signal=signal, alarm=None, reason="NoProfile", message=message)
        if not described:
            return _wait_for_rows(signal, self._terms)
        if all(map(self._is_warming_up, state.columns[part].values())):
            message = "Learning the usual traffic patterns; drift alarms start after monitor.warmUp"
            return Finding(signal=signal, alarm=None, reason="WarmingUp", message=message)
        return None

    def _judge_inputs(self, state: DriftState, inputs: Sequence[ColumnStatus]) -> Finding:
        signal, drifted = Signal.INPUT_DRIFT, [one for one in inputs if one.alarm]
        names = {column.name for column in self._reference.contract.input.columns}
        ignored = set(self._spec.ignore_columns)
        unknown = ", ".join(sorted(ignored - names))
        note = (
            unknown
            and f"; monitor.ignoreColumns lists columns that are not model inputs: {unknown}"
        )
        if drifted:
            swings = state.columns[Part.INPUTS][drifted[0].name].cycles.usual.any()
            if swings and not self._reference.variation.inputs:
                note += f"; this may be a normal cycle: {self._terms.cycle_advice}"
            weight = sum(one.importance for one in drifted)
            matters = f"; drifted inputs have {weight:.0%} of the model's feature importance"
            found = judge_drifted_inputs(drifted)
            is_known = all(one.name in self._reference.importances for one in drifted)
            return replace(found, message=found.message + matters * is_known + note)
        if lacking := ", ".join(sorted(names - ignored - {one.name for one in inputs})):
            message = (
                f"The model package has no profile of {lacking}; no other input has drifted."
                " Retrain the model, or extend monitor.ignoreColumns"
            )
            return Finding(signal=signal, alarm=None, reason="NoProfile", message=message)
        bins = self._reference.inputs
        uncompared = [name for name in bins if name not in ignored and _is_blind(bins[name])]
        note += self._format_proven() + self._format_seasonal(state)
        note += (
            bool(uncompared) * f"; only missing values are checked in {format_names(uncompared)}"
        )
        if harmless := [one for one in inputs if one.informational]:
            message = (
                f"{format_drift(harmless)}. This is not an alarm, because the model hardly depends"
                f" on {'them' if harmless[1:] else 'it'} and no relevant drift in"
                f" predictions is proven{note}"
            )
            return Finding(signal=signal, alarm=False, reason=INFORMATIONAL, message=message)
        count = len(names - ignored) - len(uncompared)
        message = f"No input has drifted ({count} checked)" if count else "No values are compared"
        return Finding(signal=signal, alarm=False, reason="AsInTraining", message=message + note)

    def _format_proven(self) -> str:
        names = [name for name, test in self._tests[Part.INPUTS].items() if test.proven_counts]
        return bool(names) * (
            "; the model passed its quality gates while these inputs differed from training, so"
            f" that traffic counts as normal: {format_names(names)}"
        )

    def _format_seasonal(self, state: DriftState) -> str:
        tests, columns = self._tests[Part.INPUTS], state.columns[Part.INPUTS]
        names = ", ".join(name for name, test in tests.items() if test.is_seasonal(columns[name]))
        return names and (
            "; without `time` in sluice.yaml, only missing, unseen and rare values raise an alarm"
            f" for inputs that vary widely: {names}"
        )

    def _judge_refusals(self, state: DriftState) -> Finding:
        signal, column = Signal.REFUSED_ROWS, state.columns[Part.REFUSED][""]
        change = self._tests[Part.REFUSED][""].describe(column)
        if change is None:
            return _wait_for_rows(signal, self._terms)
        return Finding(
            signal=signal,
            alarm=bool(column.alarm),
            reason="Refused" if column.alarm else "Answered",
            message=format_refusals(change, state.refused_columns, self._terms),
            causes={"rows": change.size} if column.alarm else {},
        )


def check_batch(reference: Reference, summary: Summary, spec: Monitor | None = None) -> DriftReport:
    """Check one batch of rows for drift, assuming one such batch per day."""
    checker = DriftChecker(reference, spec or Monitor())
    return checker.report(checker.update(checker.start(), EventClock().advance(summary).stretched))


def judge_drifted_inputs(drifted: Sequence[ColumnStatus]) -> Finding:
    """Return the alarm for the given drifted inputs. Seasonal ones are named last."""
    drifted = sorted(drifted, key=lambda one: one.seasonal)
    return Finding(
        signal=Signal.INPUT_DRIFT,
        alarm=True,
        reason="Drifted",
        message=format_drift(drifted),
        causes={one.name: one.change for one in drifted},
        is_minor=sum(one.change * one.importance for one in drifted if not one.seasonal)
        < MINOR_IMPACT,
    )


def _mark_seasonal(
    answers: tuple[ColumnStatus, ...], inputs: Sequence[ColumnStatus], state: DriftState
) -> tuple[ColumnStatus, ...]:
    """Mark predictions that drift again while seasonal inputs are the only relevant cause."""
    drifted = [one for one in inputs if one.alarm]
    if not (any(one.seasonal for one in drifted) and judge_drifted_inputs(drifted).is_minor):
        return answers
    is_known = any(one.has_drifted for one in state.columns[Part.ANSWERS].values())
    return tuple(one.model_copy(update={"seasonal": one.alarm and is_known}) for one in answers)


def _is_blind(bins: Bins) -> bool:
    """Return whether all values fall into one bin, as timestamps, IDs and personal text do."""
    if isinstance(bins, NumberBins):
        return False
    return not (bins.categories or bins.groups) or bins.counts[NEW] == sum(bins.counts[NEW:])


def _get_counts(summary: Summary) -> Mapping[Part, Mapping[str, Sequence[int]]]:
    refused = {"": (summary.refused, 0, summary.rows)}
    return {Part.INPUTS: summary.inputs, Part.ANSWERS: summary.answers, Part.REFUSED: refused}


def _share_cycles(columns: dict[str, ColumnState]) -> dict[str, ColumnState]:
    """Mark all inputs as cyclic if one is, because the user mix then varies over time."""
    if not any(one.cycles.is_cyclic for one in columns.values()):
        return columns
    return columns | {
        name: one.model_copy(update={"cycles": one.cycles.model_copy(update={"is_cyclic": True})})
        for name, one in columns.items()
        if not one.cycles.is_cyclic
    }


def _widen(swings: Swings) -> Swings:
    """Add the swing of the hold-out, which is the predictions' baseline and varies too."""
    return tuple(map(tuple, np.add(swings, swings[-1]).tolist()))


def _wait_for_rows(signal: Signal, terms: Terms) -> Finding:
    message = f"Not enough data yet: at least {MIN_ROWS} {terms.rows_needed}"
    return Finding(signal=signal, alarm=None, reason="TooFewRows", message=message)


def _judge_answers(answers: Sequence[ColumnStatus]) -> Finding:
    if slight := [one for one in answers if one.informational]:
        message = (
            f"{format_drift(slight)}. This is not an alarm, because the values moved too little"
        )
        return Finding(
            signal=Signal.ANSWER_DRIFT, alarm=False, reason=INFORMATIONAL, message=message
        )
    drifted = [one for one in answers if one.alarm]
    return Finding(
        signal=Signal.ANSWER_DRIFT,
        alarm=bool(drifted),
        reason="Drifted" if drifted else "AsOnHoldout",
        message=format_drift(drifted) if drifted else "Predictions have not drifted",
        causes={one.name: one.change for one in drifted},
        is_minor=all(one.seasonal or one.change < MINOR_ANSWER_CHANGE for one in drifted),
    )


def _find_negligible(inputs: Sequence[ColumnStatus], importances: Mapping[str, float]) -> set[str]:
    """Return the drifted inputs whose importance is known and negligible."""
    drifted = {one.name: importances.get(one.name, 1) for one in inputs if one.alarm}
    negligible = {name: share for name, share in drifted.items() if share < NEGLIGIBLE_IMPORTANCE}
    return set(negligible) if sum(negligible.values()) < MAX_NEGLIGIBLE_TOTAL else set()


def _is_slight(reference: Reference, name: str, change: Change, spec: Monitor) -> bool:
    """Return whether predictions or confidences moved much less than the model's usual error.

    Many confidences that move from 0.996 to 0.993 are a large share of the rows, but a tiny
    distance. The distance is the area between the two distribution functions (Wasserstein).
    """
    if reference.performance is None or reference.performance.is_outdated:
        return False
    bins, distance = reference.answers[name], change.size
    if isinstance(bins, NumberBins):
        tails = change.differences[1:-1]
        below, above = tails[[0, -1]]
        distance = float(np.diff(bins.edges) @ (tails[1:] + tails[:-1])) / 2
        if name == CONFIDENCE:
            distance += below * bins.edges[0] + above * (1 - bins.edges[-1])
        elif below + above + change.differences[MISSING] > spec.min_drift:
            return False  # a number outside the known range can be any distance away
    return bool(distance < MINOR_FACTOR * spec.min_decay * reference.performance.loss)


def _mark_informational(
    columns: Sequence[ColumnStatus], names: Collection[str]
) -> tuple[ColumnStatus, ...]:
    """Turn the alarms of the named columns into information, and rank all columns again."""
    changes = {"alarm": False, "informational": True}
    marked = (one.model_copy(update=changes) if one.name in names else one for one in columns)
    return tuple(sorted(marked, key=rank_column))
