"""The options of a comparison."""

from collections.abc import Callable, Mapping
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
_OBJECTIVES, _ERRORS = (CLASSIFY, DETECT, SCORE, AMOUNT), ("squared", "absolute")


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
    loss: str | Callable[[Any, Any], Any] | None = None
    metric: Callable[[Any, Any], Any] | None = None
    quantile: float | None = None
    capacity: float | None = None
    positive: object = None
    threshold: float | None = None
    margin: float | None = None
    source: Mapping[str, Any] = field(default_factory=dict)
    explain: bool = False

    def __post_init__(self) -> None:
        for name in REQUIRED:
            _require(getattr(self, name) is not None, name, "is required")
        choices = ", ".join(_OBJECTIVES)
        _require(self.objective in {None, *_OBJECTIVES}, "objective", f"must be one of {choices}")
        _require(
            self.loss is None or callable(self.loss) or isinstance(self.loss, str),
            "loss",
            "must be squared, absolute, an expression or a function",
        )
        _require(self.metric is None or callable(self.metric), "metric", "must be a function")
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

    @property
    def error(self) -> str | None:
        """The built-in error of an amount, if `loss` names one."""
        return self.loss if isinstance(self.loss, str) and self.loss in _ERRORS else None

    def _check_goal(self) -> None:
        for name, example in (("quantile", "0.9"), ("capacity", "0.01 for the top 1%")):
            value = getattr(self, name)
            _require(
                value is None or 0 < value < 1, name, f"must be between 0 and 1, such as {example}"
            )
        if self.quantile:
            self.reject("loss", reason="a quantile is judged by pinball loss")
        if self.loss is not None and not self.error:
            self.reject("capacity", reason="the loss is the main metric")
        if self.metric:
            self.reject("weight", reason="a metric function receives no weights")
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
