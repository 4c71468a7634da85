"""Formats durations for people."""

from typing import Final

_UNITS: Final = ((86_400.0, "days"), (3_600.0, "h"), (60.0, "min"))
_MIN_UNITS: Final = 2.0
"""A unit is used only if the duration is at least this many times the unit."""


def format_seconds(seconds: float | None) -> str:
    """Format a duration in a readable unit, to two significant digits."""
    if seconds is None:
        return "-"
    for size, unit in _UNITS:
        if seconds >= _MIN_UNITS * size:
            return f"{float(f'{seconds / size:.2g}'):g} {unit}"
    return f"{seconds:.0f} s"
