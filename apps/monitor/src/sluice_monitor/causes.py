"""Tracks the causes of alarms and identifies new ones. Performs no I/O."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta
from typing import Final

from sluice_core.api.incident import MAX_CAUSES, Cause
from sluice_core.api.modelmonitor import Signal

from sluice_monitor.assessment import Assessment
from sluice_monitor.drift import judge_drifted_inputs
from sluice_monitor.finding import Finding

ONSET: Final = timedelta(days=1)
"""Alarms that begin within this time belong to the same fault."""


def list_causes(found: Assessment) -> Iterator[Cause]:
    """Yield the causes of all alarms."""
    for alarm in found.alarms:
        for name, size in _get_sizes(alarm).items():
            yield Cause(signal=alarm.signal, name=name, size=round(size, 3))


def merge_causes(*causes: Cause) -> tuple[Cause, ...]:
    """Return each cause once, with its largest size."""
    greatest = {(one.signal, one.name): one for one in sorted(causes, key=lambda one: one.size)}
    return tuple(greatest[key] for key in sorted(greatest))[:MAX_CAUSES]


def drop_ended(causes: Iterable[Cause], found: Assessment) -> tuple[Cause, ...]:
    """Return the causes that are still in alarm or whose state is unknown."""
    unknown = {one.signal for one in found.findings if not (one.alarm or one.is_over)}
    lasting = {(cause.signal, cause.name) for cause in list_causes(found)}
    return tuple(c for c in causes if c.signal in unknown or (c.signal, c.name) in lasting)


def hide_known(found: Assessment, known: Iterable[Cause]) -> Assessment:
    """Suppress the alarms of known causes, unless their size has doubled."""
    limits = {(one.signal, one.name): _double(one.size) for one in known}

    def hide(alarm: Finding) -> Finding:
        sizes = _get_sizes(alarm)
        news = {n: size for n, size in sizes.items() if size > limits.get((alarm.signal, n), -1)}
        columns = [one for one in found.inputs if one.name in news]
        if alarm.signal is Signal.INPUT_DRIFT and columns and news != sizes:
            alarm = judge_drifted_inputs(columns)
        return replace(alarm, alarm=bool(news), causes=news)

    return replace(found, findings=tuple(hide(one) if one.alarm else one for one in found.findings))


def _double(size: float) -> float:
    """Double a size. A fraction above one third moves halfway to 1 instead."""
    return min(2 * size, (1 + size) / 2) if size < 1 else 2 * size


def _get_sizes(alarm: Finding) -> dict[str, float]:
    return {name: abs(size) for name, size in alarm.causes.items()} or {"": 1}
