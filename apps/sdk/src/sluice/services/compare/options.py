"""The options of a comparison."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from math import isfinite
from numbers import Real
from typing import Any, Final

from sluice_base.text import Option, Text
from sluice_core.api.gate import MAX_SEGMENT_COLUMNS
from sluice_judge.policy import AMOUNT, CLASSIFY, DETECT, SCORE

from sluice.errors import InvalidInputError

REQUIRED: Final = ("label", "stable", "candidate")
NUMERIC: Final = (*REQUIRED, "stable_proba", "candidate_proba")
ROLES: Final = (*NUMERIC, "time", "group", "weight")
"""The options that are one column each: its name, or its values."""
_CHOICES: Final = {"objective": (CLASSIFY, DETECT, SCORE, AMOUNT), "loss": ("squared", "absolute")}


@dataclass(frozen=True, slots=True, kw_only=True)
class CompareOptions:
    """See `sluice.compare`."""

    label: Any
    stable: Any
    candidate: Any
    stable_proba: Any = None
    candidate_proba: Any = None
    time: Any = None
    group: Any = None
    weight: Any = None
    segments: Mapping[str, Any] = field(default_factory=dict)
    objective: str | None = None
    loss: str | None = None
    quantile: float | None = None
    capacity: float | None = None
    positive: object = None
    threshold: float | None = None
    margin: float | None = None
    source: Mapping[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        for name in REQUIRED:
            _require(getattr(self, name) is not None, name, "is required")
        for name, choices in _CHOICES.items():
            _require(
                getattr(self, name) in (None, *choices),
                name,
                f"must be one of {', '.join(choices)}",
            )
        for name in ("threshold", "margin", "quantile", "capacity"):
            value = getattr(self, name)
            _require(
                value is None or (isinstance(value, Real) and isfinite(value)),
                name,
                "must be a finite number",
            )
        _require(
            self.margin is None or 0 < self.margin < 1,
            "margin",
            "must be between 0 and 1, such as 0.02 for 2 points of accuracy or 2% of an error",
        )
        _require(
            (self.stable_proba is None) == (self.candidate_proba is None),
            "stable_proba",
            Text("and {--candidate-proba} must be used together"),
        )
        _require(
            len(self.segments) <= MAX_SEGMENT_COLUMNS,
            "segment",
            f"accepts at most {MAX_SEGMENT_COLUMNS} columns",
        )
        self._check_goal()
        names = [one for one in (self.label, self.stable, self.candidate) if isinstance(one, str)]
        _require(
            len(set(names)) == len(names),
            "label",
            Text("and both models must be three different columns"),
        )

    def _check_goal(self) -> None:
        for name, example in (("quantile", "0.9"), ("capacity", "0.01 for the top 1%")):
            value = getattr(self, name)
            _require(
                value is None or 0 < value < 1, name, f"must be between 0 and 1, such as {example}"
            )
        if self.quantile:
            self.reject("loss", reason="a quantile is judged by pinball loss")
        if self.objective == CLASSIFY:
            self.reject("capacity", reason="it needs the objective detect or score")

    def reject(self, *names: str, reason: str) -> None:
        """Fail if one of these options is set, because it would have no effect."""
        for name in names:
            _require(getattr(self, name) is None, name, Text("does not apply, because {}", reason))


def _require(holds: bool, name: str, problem: str) -> None:
    if not holds:
        flag = Option(f"--{name.replace('_', '-')}")
        raise InvalidInputError(Text("{} {}", flag, problem), code="InvalidOptions")
