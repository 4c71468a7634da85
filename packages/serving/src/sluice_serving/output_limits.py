"""Pure functions that derive prediction limits from `spec.outputs` and the package."""

import math
from dataclasses import dataclass, replace
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel
from sluice_package.bins import format_category
from sluice_package.buckets import bucket_middle
from sluice_package.contract import Contract
from sluice_package.predictor import Predictions
from sluice_package.profile import Profile
from sluice_package.sketch import CategorySketch, NumberSketch

from sluice_serving.errors import OutputSpecError

MIN_REFUSED_SHARE = 0.01
HOLDOUT_FACTOR = 2
"""By default, the allowed share of refused rows is this multiple of the hold-out's share."""
_MAX_NAMED_CLASSES = 5
_TRUTHS = {"true": True, "1": True, "false": False, "0": False}


class OutputSpec(BaseModel):
    """`spec.outputs` as the gateway sends it. The operator's API type documents the fields."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", alias_generator=to_camel, allow_inf_nan=False
    )

    minimum: float | None = None
    maximum: float | None = None
    classes: tuple[str, ...] = ()
    min_confidence: float | None = None
    max_refused_share: float | None = None
    action: Literal["Flag", "Replace"] = "Flag"
    replacement: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NumberLimits:
    """The allowed range of a regression model's predictions."""

    minimum: float
    maximum: float
    replacement: float | None
    """If None, predictions are clipped to the range."""

    def flag(self, answer: Predictions) -> list[bool]:
        """Return whether each prediction is outside the range."""
        return [not self.minimum <= value <= self.maximum for value in answer.predictions]

    def replace_rows(self, answer: Predictions, flags: list[bool]) -> Predictions:
        """Replace the flagged predictions, leaving prediction intervals unchanged."""
        if self.replacement is not None:
            return replace(answer, predictions=_fill(answer.predictions, flags, self.replacement))
        clipped = [min(max(value, self.minimum), self.maximum) for value in answer.predictions]
        return replace(answer, predictions=clipped)

    def estimate_share(self, profile: Profile) -> float:
        """Estimate the share of the hold-out that would have been refused."""
        sketch = profile.answers.prediction if profile.answers else None
        return _estimate_share_outside(sketch, self.minimum, self.maximum)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassLimits:
    """The allowed classes of a classifier, in the model's own representation."""

    classes: frozenset[Any]
    min_confidence: float
    replacement: Any

    def flag(self, answer: Predictions) -> list[bool]:
        """Return whether each prediction has a disallowed class or too low a confidence."""
        if answer.confidences is None:
            return [value not in self.classes for value in answer.predictions]
        rows = zip(answer.predictions, answer.confidences, strict=True)
        return [not (value in self.classes and sure >= self.min_confidence) for value, sure in rows]

    def replace_rows(self, answer: Predictions, flags: list[bool]) -> Predictions:
        """Replace the flagged predictions, and set their confidence to 0."""
        return replace(
            answer,
            predictions=_fill(answer.predictions, flags, self.replacement),
            confidences=answer.confidences and _fill(answer.confidences, flags, 0.0),
        )

    def estimate_share(self, profile: Profile) -> float:
        """Estimate an upper bound on the share of the hold-out that would be refused."""
        answers = profile.answers
        if answers is None or not answers.rows:
            return 0.0
        counts = _read_counts(answers.prediction)
        allowed = sum(counts.get(format_category(value), 0) for value in self.classes)
        unsure = _estimate_share_outside(answers.confidence, self.min_confidence, math.inf)
        return 1 - allowed / answers.rows + unsure


def build_number_limits(spec: OutputSpec, contract: Contract, profile: Profile) -> NumberLimits:
    """Build the allowed range. An omitted bound defaults to that of the training targets.

    Raises:
        OutputSpecError: The spec does not fit this model.
    """
    if spec.classes or spec.min_confidence is not None:
        raise OutputSpecError(
            "the model predicts numbers; remove classes and minConfidence",
            code="ClassLimitsOnRegression",
        )
    lowest, highest = _read_range(profile.columns.get(contract.target))
    minimum = lowest if spec.minimum is None else spec.minimum
    maximum = highest if spec.maximum is None else spec.maximum
    if minimum > maximum:
        raise OutputSpecError(
            "the range excludes every target value in the training data; set both minimum and"
            " maximum",
            code="InvalidRange",
        )
    replacement = None if spec.replacement is None else _parse_value(spec.replacement, "FP64")
    return NumberLimits(minimum=minimum, maximum=maximum, replacement=replacement)


def build_class_limits(
    spec: OutputSpec, contract: Contract, profile: Profile, datatype: str
) -> ClassLimits:
    """Build the class limits. The spec may list classes that only another revision has.

    Raises:
        OutputSpecError: The spec does not fit this model.
    """
    if spec.minimum is not None or spec.maximum is not None:
        raise OutputSpecError(
            "the model predicts classes; remove minimum and maximum", code="RangeOnClassification"
        )
    named = {_parse_value(text, datatype) for text in spec.classes or contract.classes}
    allowed = [text for text in contract.classes if _parse_value(text, datatype) in named]
    if not allowed:
        known = ", ".join(map(repr, contract.classes[:_MAX_NAMED_CLASSES]))
        raise OutputSpecError(
            f"classes must list at least one of the model's classes, such as {known}",
            code="UnknownClass",
        )
    counts = _read_counts(profile.columns.get(contract.target))
    commonest = max(allowed, key=lambda text: counts.get(text, 0))
    replacement = commonest if spec.replacement is None else spec.replacement
    return ClassLimits(
        classes=frozenset(named),
        min_confidence=spec.min_confidence or 0.0,
        replacement=_parse_value(replacement, datatype),
    )


def choose_max_share(spec: OutputSpec, holdout_share: float) -> float:
    """Return the maximum share of rows that may be refused."""
    if spec.max_refused_share is not None:
        return spec.max_refused_share
    return min(max(HOLDOUT_FACTOR * holdout_share, MIN_REFUSED_SHARE), 1.0)


def _parse_value(text: str, datatype: str) -> Any:
    if datatype == "BYTES":
        return text
    try:
        if datatype == "BOOL":
            return _TRUTHS[text.lower()]
        if datatype == "INT64" and abs(int(text)) < 2**63:
            return int(text)
        if datatype == "FP64" and math.isfinite(float(text)):
            return float(text)
    except (KeyError, ValueError):
        pass
    raise OutputSpecError(
        f"the model predicts {datatype} values, but {text!r} is not one; use a value of that type",
        code="TypeMismatch",
    )


def _fill(values: list[Any], flags: list[bool], filler: Any) -> list[Any]:
    return [filler if flag else value for value, flag in zip(values, flags, strict=True)]


def _read_counts(sketch: object) -> dict[str, int]:
    return sketch.categories if isinstance(sketch, CategorySketch) else {}


def _read_range(sketch: object) -> tuple[float, float]:
    if not isinstance(sketch, NumberSketch) or sketch.minimum is None or sketch.maximum is None:
        return -math.inf, math.inf
    return sketch.minimum, sketch.maximum


def _estimate_share_outside(sketch: object, minimum: float, maximum: float) -> float:
    if not isinstance(sketch, NumberSketch) or not sketch.count:
        return 0.0
    lowest, highest = _read_range(sketch)
    outside = (
        count
        for key, count in sketch.buckets.items()
        if not minimum <= min(max(bucket_middle(key, sketch.precision), lowest), highest) <= maximum
    )
    return sum(outside) / sketch.count
