"""Forecasts the ledger's disk space for a deployment, and suggests a sample rate."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from math import inf
from typing import Any, Final

from sluice_base.text import format_size
from sluice_core.api.recording import Recording
from sluice_operator.backend.objects import parse_quantity

from sluice.services.installation.interface import Installation
from sluice.services.messages.durations import format_seconds
from sluice.services.policy.plan_forecast import LabelTraffic

_DAY, _YEAR_DAYS = 86_400, 365
_ARCHIVED, _INDEXED, _HELD = 28, 6, 330
"""Bytes per prediction and per held label, by `tools/bench/ledger/cost.py`."""
_HELD_DAYS: Final = 7 / 24
_INPUT_ROW, _INPUT_CELL, _USUAL_INPUTS = 180, 7, 20
_LARGE: Final = 10 << 30
"""The chart's default volume. A smaller database needs no sampling."""
_RATES: Final = (0.01, 0.02, 0.05, 0.1, 0.2, 0.5)
_MIN_DAILY_LABELS: Final = 100_000
"""A canary at 1% then gets 1,000 labels a day, and the monitor as many of a class of 1%."""
_RESERVE, _MAX_RATE = 2, 1e12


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
        return min(self.traffic.rate or 0, _MAX_RATE) * _DAY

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
    return float(_RESERVE * labels / share / (left if 0 < left < 1 else 1))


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
            f" {format_seconds(inputs['completeDays'] * _DAY)}"
        )
        if inputs["laterShare"] < 1:
            text += (
                f", and up to {100 * inputs['laterShare']:.2g}% of them for"
                f" {format_seconds(inputs['days'] * _DAY)}. Raise recording.maxSize to keep more"
            )
        yield f"{text}."


def _format_sizes(sizes: dict[str, Any]) -> str:
    text, archived = (
        f"about {format_size(sizes['databaseBytes'])} in the database",
        sizes["archiveBytes"],
    )
    return f"{text} and {format_size(archived)} in the archive" if archived else text
