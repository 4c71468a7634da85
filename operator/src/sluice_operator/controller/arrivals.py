"""Measures how fast the samples of a gate arrive, from one status write to the next."""

from datetime import datetime, timedelta
from math import exp
from typing import Final

from sluice_core.api.status import GateArrivals

MIN_SILENCE: Final = timedelta(seconds=90)
_USUAL_GAPS: Final = 3
"""Data has stopped after this many times the longest recent gap."""
_MAX_FIRST_GAP_SECONDS: Final = 86_400
"""The wait for the first sample includes the delay of labels, which later ones do not repeat."""
_GAP_DECAY: Final = 0.1
"""By how much the longest gap shrinks per second of data. A weekend is remembered for a week."""
_MIN_HORIZON_SECONDS: Final = 30.0
_RECENT_PART: Final = 0.25
"""The rate mostly reflects this part of the time since the samples began."""


def add_arrivals(
    before: GateArrivals | None, samples: int, share: int, now: datetime
) -> GateArrivals:
    """Return the measurement after a period in which the candidate had `share` percent."""
    if before is None or before.last_at is None or not share or now < before.last_at:
        kept = before or GateArrivals()
        return kept.model_copy(update={"samples": samples, "last_at": now})
    if samples <= before.samples or now == before.last_at:  # corrections can remove samples
        return before.model_copy(update={"samples": min(samples, before.samples)})
    gap = (now - before.last_at).total_seconds()
    if before.first_at is None:
        first_gap = round(min(gap, _MAX_FIRST_GAP_SECONDS))
        return GateArrivals(samples=samples, first_at=now, last_at=now, longest_gap=first_gap)
    horizon = max(_MIN_HORIZON_SECONDS, _RECENT_PART * (now - before.first_at).total_seconds())
    earlier = before.window * exp(-gap / horizon)
    count = before.rate * earlier + (samples - before.samples) * 100 / share
    return GateArrivals(
        samples=samples,
        first_at=before.first_at,
        last_at=now,
        rate=float(f"{count / (earlier + gap):.4g}"),
        window=round(earlier + gap, 3),
        longest_gap=round(max(gap, before.longest_gap - _GAP_DECAY * gap), 3),
    )


def find_rate(arrivals: GateArrivals, now: datetime) -> float:
    """Return the samples per second under all traffic. An unusual silence lowers the rate."""
    if not (arrivals.last_at and arrivals.window):
        return 0.0
    silence = (now - arrivals.last_at).total_seconds()
    overdue = max(silence - min(arrivals.longest_gap, arrivals.window), 0)
    return arrivals.rate * arrivals.window / (arrivals.window + overdue)


def has_stopped(arrivals: GateArrivals, silence: timedelta, least_gap: float = 0) -> bool:
    """Return whether a silence is much longer than the usual time between samples."""
    usual = timedelta(seconds=max(arrivals.longest_gap, least_gap))
    return silence > max(MIN_SILENCE, _USUAL_GAPS * usual)
