"""Forecasts the labels, days and disk space that a rollout needs, and whether they fit."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from math import ceil, inf
from typing import Any, Final

from sluice_base.text import Text, format_size
from sluice_core.api.serving import Recording
from sluice_core.api.v1alpha1 import AnalysisStep, Gate, Metric, Spec
from sluice_core.errors import SpecError
from sluice_judge.gates import build_hypotheses
from sluice_judge.pairs.table import GROUP_SPAN
from sluice_operator.backend.objects import parse_quantity
from sluice_operator.rollout.gates import find_time_limit
from sluice_operator.simulation.labels_needed import (
    HoldoutFigures,
    LabelEstimate,
    describe_basis,
    estimate_labels,
)
from sluice_operator.simulation.tallies import find_verdict_seconds

from sluice.services import defaults
from sluice.services.installation.interface import Installation
from sluice.services.messages.durations import format_seconds, parse_label_delay

RATE: Final = 1.0
"""Predictions per second, unless the user specifies them."""
_DELAY = parse_label_delay(defaults.PLAN_LABEL_DELAY)
_DAY, _HOUR = 86_400, 3_600
_MIN_RATE, _MIN_COVERAGE = 1e-6, 1e-6
_RESERVE = 2.0
"""Advice allows for this multiple of the typical labels, because rollouts vary."""
_WIDER, _WIDEST_MARGIN = (1.5, 2.0, 3.0), 0.5

_DAY_SECONDS, _YEAR_DAYS = 86_400, 365
_ARCHIVED, _INDEXED, _HELD = 28, 6, 330
"""Bytes per prediction and per held label, by `tools/bench/ledger/cost.py`."""
_HELD_DAYS: Final = 7 / 24
_INPUT_ROW, _INPUT_CELL, _USUAL_INPUTS = 180, 7, 20
_LARGE: Final = 10 << 30
"""The chart's default volume. A smaller database needs no sampling."""
_RATES: Final = (0.01, 0.02, 0.05, 0.1, 0.2, 0.5)
_MIN_DAILY_LABELS: Final = 100_000
"""A canary at 1% then gets 1,000 labels a day, and the monitor as many of a class of 1%."""
_STORAGE_RESERVE, _MAX_RATE = 2, 1e12


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelTraffic:
    """How fast predictions and their labels arrive.

    Raises:
        SpecError: A value is out of range.
    """

    rate: float | None = None
    coverage: float = defaults.PLAN_LABEL_COVERAGE
    delay: timedelta = _DELAY
    sample_rate: float | None = None
    """The share of the predictions that gates see, or None for a ledger without an archive."""

    def __post_init__(self) -> None:
        if self.sample_rate is not None and not 0 < self.sample_rate <= 1:
            raise SpecError(
                Text("{--sample-rate} {:g}: must be above 0 and at most 1", self.sample_rate),
                code="OutOfRange",
            )
        if self.rate is not None and not _MIN_RATE <= self.rate < inf:
            raise SpecError(
                Text(
                    "{--rate} {:g}: must be a finite number of at least {:f}", self.rate, _MIN_RATE
                ),
                code="OutOfRange",
            )
        if not _MIN_COVERAGE <= self.coverage <= 1:
            raise SpecError(
                Text(
                    "{--label-coverage} {:g}: must be between {:f} and 1",
                    self.coverage,
                    _MIN_COVERAGE,
                ),
                code="OutOfRange",
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class LabelForecast:
    """The forecast for one gate. The gate and the spec must have their defaults."""

    gate: Gate
    spec: Spec
    figures: HoldoutFigures
    traffic: LabelTraffic
    retention: timedelta | None
    retention_advice: str
    """See `Installation.retention_advice`."""

    def to_dict(self) -> dict[str, Any]:
        """Return the fields that the forecast adds to a gate's plan."""
        estimates, step = estimate_labels(self.gate, self.figures), self._find_step()[0]
        needed = [one._asdict() | {"days": _to_days(self._find_seconds(one))} for one in estimates]
        if not estimates:
            return {"labelsNeeded": needed, "forecast": None}
        limit = find_time_limit(self.spec, step).total_seconds() if step else inf
        lost = list(self._check_retention())
        forecast = {
            "basis": describe_basis(self.gate, self.figures),
            "rate": self.traffic.rate or RATE,
            "isRateAssumed": self.traffic.rate is None,
            "mirror": self._find_step()[1],
            "sampleRate": self.traffic.sample_rate or 1,
            "labelCoverage": self._coverage,
            "labelWaitDays": _to_days(self._wait),
            "limitDays": _to_days(limit),
            "retentionDays": self.retention.days if self.retention else None,
            "isReachable": not lost and self._find_seconds(estimates[0]) < limit,
            "warnings": [*lost, *self._check_time(estimates, limit)],
        }
        return {"labelsNeeded": needed, "forecast": forecast}

    @property
    def _maturity(self) -> float:
        return build_hypotheses(self.gate).maturity

    @property
    def _wait(self) -> float:
        return max(self._maturity, self.traffic.delay.total_seconds())

    @property
    def _coverage(self) -> float:
        return 1.0 if self.gate.labels and self.gate.labels.default else self.traffic.coverage

    def _find_step(self) -> tuple[AnalysisStep | None, int]:
        """Return the first analysis that waits for the gate, and the latest mirrored percentage."""
        mirror = 0
        for step in self.spec.strategy.plan:
            mirror = (step.mirror.percent if step.mirror else 0) or mirror
            if step.analysis and self.gate.name in step.analysis.gates:
                return step.analysis, mirror
        return None, mirror

    def _find_seconds(self, estimate: LabelEstimate, factor: float = 1.0) -> float:
        rate = (self.traffic.rate or RATE) * self._coverage * self._find_step()[1] / 100
        rate *= self.traffic.sample_rate or 1
        if not estimate.labels or not rate:
            return inf
        span = GROUP_SPAN if self.gate.by or self.gate.metric is Metric.CLASS_RECALL else 1
        delay = self.traffic.delay.total_seconds()
        seconds = max(estimate.labels / rate, (self.gate.min_days or 0) * _DAY)
        return find_verdict_seconds(factor * seconds, delay, self._maturity, span)

    def _check_retention(self) -> Iterator[str]:
        if self.retention is None or self._wait <= self.retention.total_seconds():
            return
        days, kept = int(self._wait // _DAY) + 1, format_seconds(self.retention.total_seconds())
        remedy = self.retention_advice.format(days=days)
        yield (
            f"A verdict of {self.gate.name} is out of reach: labels take"
            f" {format_seconds(self._wait)}, but the ledger deletes predictions after"
            f" {kept}{remedy}"
        )

    def _check_time(self, estimates: tuple[LabelEstimate, ...], limit: float) -> Iterator[str]:
        late = [n for n, one in enumerate(estimates) if self._find_seconds(one) > limit]
        if not late:
            return
        estimate = estimates[late[0]]
        when = f" if {estimate.assumption}" if late[0] else ""
        remedies = ", or ".join(self._list_remedies(estimate, late[0], limit))
        yield (
            f"A verdict of {self.gate.name} is out of reach{when}: it needs"
            f" {_format_need(self._find_seconds(estimate))}, but its step ends after"
            f" {format_seconds(limit)}. To fix this, {remedies}."
        )

    def _list_remedies(self, estimate: LabelEstimate, place: int, limit: float) -> Iterator[str]:
        step, mirror = self._find_step()
        if step and (seconds := self._find_seconds(estimate, _RESERVE)) < inf:
            longer = step.max_duration.total_seconds() + seconds - limit
            yield f"set maxDuration to {ceil(longer / _HOUR)}h"
        else:
            yield "choose another metric"
        if self._find_seconds(estimate, mirror / 100) < limit:
            yield "mirror all requests"
        if self._find_seconds(estimate, self._coverage) < limit:
            yield "label more predictions"
        if self._find_seconds(estimate, self.traffic.sample_rate or 1) < limit:
            yield "raise the ledger's sample rate"
        for margin in (factor * self.gate.margin for factor in _WIDER):
            wider = estimate_labels(self.gate.model_copy(update={"margin": margin}), self.figures)
            if margin <= _WIDEST_MARGIN and self._find_seconds(wider[place]) < limit:
                yield f"accept a margin of {margin:g}"
                return


def _to_days(seconds: float) -> float | None:
    return None if seconds == inf else float(f"{seconds / _DAY:.4g}")


def _format_need(seconds: float) -> str:
    return "over ten million labels" if seconds == inf else f"about {format_seconds(seconds)}"


def format_estimate(estimate: dict[str, Any]) -> str:
    """Describe one entry of `labelsNeeded`."""
    count = f"about {estimate['labels']:,}" if estimate["labels"] else "over ten million"
    details = [f"{estimate['positives']:,} positives"] if estimate["positives"] else []
    details += [format_seconds(estimate["days"] * _DAY)] if estimate["days"] else []
    more = f" ({', '.join(details)})" if details else ""
    return f"{count} labels{more} if {estimate['assumption']}"


def format_assumptions(forecast: dict[str, Any]) -> str:
    """Describe what a forecast is based on."""
    wait = forecast["labelWaitDays"] * _DAY
    sample = f" a {100 * forecast['sampleRate']:g}% sample," * (forecast["sampleRate"] < 1)
    return (
        f"{forecast['basis']} The times assume a prediction rate of {forecast['rate']:g}/s,{sample}"
        f" {forecast['mirror']}% mirroring, and labels for {100 * forecast['labelCoverage']:g}%"
        f" that count {f'after {format_seconds(wait)}' if wait else 'at once'}."
    ).lstrip()


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageForecast:
    """The forecast for unmirrored requests of one row, without users or segments."""

    traffic: LabelTraffic
    retention: timedelta | None
    installation: Installation
    recording: Recording | None
    inputs: int
    """The model's number of inputs, or 0 if that is unknown."""

    def to_dict(self, name: str, gates: Sequence[dict[str, Any]]) -> dict[str, Any] | None:
        """Return the forecast, given the planned gates. It needs the rate of predictions."""
        if self.traffic.rate is None:
            return None
        rate, suggestion = self._suggest_rate(gates), None
        if rate != (self.traffic.sample_rate or 1):
            how = self.installation.sampling_advice.format(name=name, rate=rate)
            suggestion = self._measure(rate) | {"how": how}
        return self._measure(self.traffic.sample_rate) | {
            "days": self._days,
            "levelsOff": self.retention is not None,
            "suggestion": suggestion,
            "inputs": self._measure_inputs(self.recording) if self.recording else None,
        }

    @property
    def _days(self) -> int:
        return self.retention.days if self.retention else _YEAR_DAYS

    @property
    def _daily(self) -> float:
        return min(self.traffic.rate or 0, _MAX_RATE) * _DAY_SECONDS

    def _measure(self, rate: float | None) -> dict[str, Any]:
        prediction, label = self.installation.record_bytes
        rows, coverage = self._daily * self._days, self.traffic.coverage
        stored = rows * (prediction + coverage * label)
        if rate:
            held = self._daily * _HELD_DAYS * coverage * (1 - rate)
            stored = stored * rate + rows * _INDEXED + held * _HELD
        archived = rows * _ARCHIVED if rate else 0
        return {
            "sampleRate": rate or 1,
            "databaseBytes": round(stored),
            "archiveBytes": round(archived),
        }

    def _suggest_rate(self, gates: Sequence[dict[str, Any]]) -> float:
        if self._measure(None)["databaseBytes"] < _LARGE:
            return 1
        needed = max((_MIN_DAILY_LABELS / self.traffic.coverage, *map(_find_daily_rows, gates)))
        return next((one for one in _RATES if one * self._daily >= needed), 1)

    def _measure_inputs(self, recording: Recording) -> dict[str, Any]:
        size = _INPUT_ROW + _INPUT_CELL * (self.inputs or _USUAL_INPUTS)
        limit = float(parse_quantity(recording.max_size or Recording().max_size))
        fit = limit / (size * self._daily * recording.sample_rate)
        days = recording.retention / timedelta(days=1)
        # Once the limit is reached, new rows keep half of it, and thinned ones the rest.
        complete = days if fit >= days else fit / 2
        return {
            "bytes": round(limit * days / max(fit, days)),
            "days": days,
            "completeDays": complete,
            "laterShare": 1 if fit >= days else complete / (days - complete),
        }


def _find_daily_rows(gate: dict[str, Any]) -> float:
    """Return the sampled rows per day that give a gate its labels in a day, and within its step."""
    if not (forecast := gate["forecast"]):
        return 0
    labels = max(one["labels"] or inf for one in gate["labelsNeeded"])
    left = (forecast["limitDays"] or inf) - forecast["labelWaitDays"]
    share = forecast["labelCoverage"] * (forecast["mirror"] or 100) / 100
    return float(_STORAGE_RESERVE * labels / share / (left if 0 < left < 1 else 1))


def list_storage_notes(storage: dict[str, Any] | None) -> Iterator[str]:
    """Describe the result of `StorageForecast.to_dict`."""
    if storage is None:
        return
    period = (
        f"for {storage['days']} days"
        if storage["levelsOff"]
        else "per year, without a retention limit"
    )
    yield f"Disk space {period}: {_format_sizes(storage)}."
    if better := storage["suggestion"]:
        yield (
            f"  Suggested sample rate: {better['sampleRate']:.0%}, which needs"
            f" {_format_sizes(better)}. To use it, {better['how']}."
        )
    if inputs := storage["inputs"]:
        text = (
            f"  Recorded inputs add {format_size(inputs['bytes'])}. All are kept for"
            f" {format_seconds(inputs['completeDays'] * _DAY_SECONDS)}"
        )
        if inputs["laterShare"] < 1:
            text += (
                f", and up to {100 * inputs['laterShare']:.2g}% of them for"
                f" {format_seconds(inputs['days'] * _DAY_SECONDS)}."
                " Raise recording.maxSize to keep more"
            )
        yield f"{text}."


def _format_sizes(sizes: dict[str, Any]) -> str:
    text, archived = (
        f"about {format_size(sizes['databaseBytes'])} in the database",
        sizes["archiveBytes"],
    )
    return f"{text} and {format_size(archived)} in the archive" if archived else text
