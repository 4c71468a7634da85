"""Adds days and weeks to the durations in CEL rules. CEL's own largest unit is the hour."""

import re
from typing import Final

_IS_POSITIVE: Final = re.compile(r"\bduration\(([\w.]+)\) > duration\('0s'\)")
_CALL: Final = re.compile(r"\bduration\(([\w.']+)\)")


def expand_durations(rule: str) -> str:
    """Replace each `duration(...)` in a rule with an expression for its nanoseconds."""
    return _CALL.sub(_expand_call, _IS_POSITIVE.sub(r"\1.matches('[1-9]')", rule))


def _expand_call(call: re.Match[str]) -> str:
    """Read the weeks and the days as hours, and scale them. Each occurs at most once."""
    field = call[1]
    if field.startswith("'"):
        return f"int({call[0]})"
    large = (
        f"{hours}*int(duration('0s'+{field}.find('[0-9.]+{unit}').replace('{unit}','h')))"
        for unit, hours in (("w", 168), ("d", 24))
    )
    return f"({' + '.join(large)} + int(duration('0s'+{field}.find('[^wd]*$'))))"
