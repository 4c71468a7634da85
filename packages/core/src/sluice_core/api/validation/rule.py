"""The type of an admission rule, and the days and weeks in its durations."""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar

from sluice_core.api.v1alpha1 import Gate, Spec

WITH_GATES = ("ModelDeployment", "GateTemplate", "ClusterGateTemplate")
"""Kinds that have `spec.gates`."""
Check = Callable[[Spec], Iterator[str]]
"""Yields a message with the field path and a remedy for each violation."""
Section = TypeVar("Section")

_IS_POSITIVE: Final = re.compile(r"\bduration\(([\w.]+)\) > duration\('0s'\)")
_CALL: Final = re.compile(r"\bduration\(([\w.']+)\)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """One condition, checked in CEL by the API server and in Python in local mode."""

    name: str
    """Hyphenated identifier, used in tests and documentation."""
    at: str
    """Path of CEL's `self`, such as `spec.gates[]` for each gate. Empty for the whole object."""
    cel: str
    """The expression that the API server evaluates. True means valid.

    `duration(...)` also reads days and weeks, and returns nanoseconds. See `expand_durations`.

    Source: https://kubernetes.io/docs/reference/using-api/cel/
    """
    message: str
    """The problem and its remedy in one line. The API server adds the field path."""
    offender: str = ""
    """CEL for the name of the offending item, which the API server appends to the message."""
    check: Check | None = None
    """The Python check. None if the field's type enforces the rule, and for transition rules,
    because local mode has only the latest version of an object.
    """
    check_gate: Callable[[Gate], str] | None = None
    """The Python check of one gate. Returns the text that follows the field path, or ""."""
    holds: Callable[[Any], bool] | None = None
    """The Python check of the value at `at`, for kinds other than deployments and templates."""
    allows_existing: bool = False
    """Whether the expression also runs on creation, with an optional `oldSelf`. This lets it exempt
    objects that were admitted before the rule existed.
    """
    kinds: tuple[str, ...] = ("ModelDeployment",)
    """The kinds that the rule applies to."""


@dataclass(frozen=True)
class SectionRules(Generic[Section]):
    """Builds the rules of an optional section of the spec. They hold if it is absent."""

    select: Callable[[Spec], Section | None]

    def build(
        self, *, name: str, at: str, cel: str, message: str, holds: Callable[[Section, Spec], bool]
    ) -> Rule:
        """Return a rule whose Python check is `holds`."""

        def check(spec: Spec) -> Iterator[str]:
            if (section := self.select(spec)) is not None and not holds(section, spec):
                yield f"{at}: {message}"

        return Rule(name=name, at=at, cel=cel, message=message, check=check)


def expand_durations(rule: str) -> str:
    """Replace each `duration(...)` in a rule with an expression for its nanoseconds.

    This adds days and weeks, because CEL's own largest unit is the hour.
    """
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
