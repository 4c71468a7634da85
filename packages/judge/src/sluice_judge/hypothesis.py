"""The hypotheses and error rates of a gate: the fixed part of a sequential test."""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Annotated, ClassVar

from pydantic import Field
from sluice_core.api.metric import METRICS, PAIRED_ONLY, Comparison, Metric
from sluice_core.errors import SpecError
from sluice_core.fields import OmitEmpty

RELATIVE = "Relative"
ABSOLUTE = "Absolute"
PAIRED = "Paired"

LATENCY = "LatencyExceedance"
ACCURACY = "Accuracy"
ERROR = "MeanAbsoluteError"
PREDICTIONS = "PredictionShift"
FEATURES = "FeatureDrift"
SPLIT = "SampleRatio"
COVERAGE = "LabelCoverage"
KEY_FIGURE = "BusinessKPI"
REJECTIONS = "RejectionRate"
SKEW = "FeatureSkew"
DETECTION = "Detection"

COMPARISONS: dict[str, tuple[str, ...]] = {
    PREDICTIONS: (RELATIVE, PAIRED),
    FEATURES: (ABSOLUTE,),
    SPLIT: (ABSOLUTE,),
    COVERAGE: (RELATIVE,),
    KEY_FIGURE: (RELATIVE,),
    REJECTIONS: (RELATIVE,),
    SKEW: (ABSOLUTE,),
    **dict.fromkeys(PAIRED_ONLY, (PAIRED,)),
}
"""The comparisons supported by metrics with dedicated tests. Other metrics support all."""

_GROSS_MARGINS, _GROSS_SHARE = 7.0, 0.5

_Margin = tuple[Callable[[float], bool], str]
_RATIO: _Margin = (lambda margin: 0 < margin < inf, "a ratio above 0, for example 1.5")
_RATE: _Margin = (lambda margin: 0 < margin < 1, "a rate between 0 and 1, for example 0.01")
_LOSS: _Margin = (
    lambda margin: 0 <= margin < 1,
    "a loss of at least 0 and below 1, for example 0.02",
)
_BOTH_WAYS: _Margin = (lambda margin: 1 < margin < inf, "a ratio above 1, for example 1.25")
_ERROR: _Margin = (lambda margin: 0 < margin < inf, "a mean error above 0, for example 2.5")
_MORE_ERROR: _Margin = (
    lambda margin: 0 <= margin < inf,
    "an increase of at least 0, for example 0.05",
)
"""A predicate for a valid margin, and the remedy to show for an invalid one."""

_MARGINS: dict[str, _Margin] = {RELATIVE: _RATIO, ABSOLUTE: _RATE, PAIRED: _LOSS}
_MARGINS_OF: dict[tuple[str, str], _Margin] = {
    (ERROR, ABSOLUTE): _ERROR,
    (ERROR, PAIRED): _MORE_ERROR,
    (PREDICTIONS, RELATIVE): _BOTH_WAYS,
    (PREDICTIONS, PAIRED): _RATE,
    (FEATURES, ABSOLUTE): _BOTH_WAYS,
    (SPLIT, ABSOLUTE): _BOTH_WAYS,
    (COVERAGE, RELATIVE): _BOTH_WAYS,
    (REJECTIONS, RELATIVE): _RATE,
}
"""Margin rules that depend on the metric as well as on the comparison."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GateHypotheses:
    """Two one-sided hypotheses about the candidate, each with its own error rate.

    Changing any stored field defines a different test, for which the old evidence is invalid.

    Raises:
        SpecError: A field is out of range. The message names it.
    """

    __test__: ClassVar[bool] = False  # keeps pytest from collecting the class

    metric: str = "ErrorRate"
    """The metric, optionally followed by a space and details that identify the test, such as
    `LatencyExceedance over 250ms`.
    """
    comparison: str = RELATIVE
    """`Relative`: against stable over the same period. `Absolute`: against a constant. `Paired`:
    against stable on the same requests. Together with the metric, it selects the test.
    """
    margin: float
    """The limit against which safety is proven. Relative: a ratio of bad rates. Absolute: a rate of
    bad requests, also used for harm. Paired: a mean loss, where 0 requires proof of a gain.
    Dedicated tests document their own meaning.
    """
    tolerance: OmitEmpty[float] = 0.0
    """Harm is proven against this, in the unit of the margin; 0 makes any difference harm."""
    max_burst: OmitEmpty[int] = 0
    """The most failures with one cause that the test allows for; 0 does not measure bursts."""
    detects_late_harm: OmitEmpty[bool] = False
    """Whether the test of harm is a mixture over start times."""
    alpha_harm: float = 0.01
    """Probability, over all checks, of a Harm verdict for a harmless candidate."""
    alpha_safe: float = 0.05
    """Probability, over all checks, of a Safe verdict for a candidate at the margin."""
    min_samples: int = 100
    """Minimum candidate requests or labelled pairs for Safe. Harm has no minimum."""
    min_days: Annotated[int | None, Field(exclude_if=lambda one: one is None)] = None
    """See `Gate.min_days`."""
    min_coverage: float = 0.0
    """Minimum labelled share of each revision's mature predictions. Below it, there is no data."""
    lowest: float | None = None
    highest: float | None = None
    """Bounds of one prediction's value (BusinessKPI) or error (MeanAbsoluteError). Unless both are
    set, the test is asymptotic.
    """
    per_user: OmitEmpty[str] = field(default="", repr=False)
    """See `Gate.per_user`."""
    in_target_unit: OmitEmpty[bool] = False
    """Paired MeanAbsoluteError: whether the margin is in the target's unit instead of a share."""
    maturity: OmitEmpty[float] = 0.0
    """Paired: the age in seconds at which the labels of a prediction are final."""
    assumes_random_labels: OmitEmpty[bool] = False
    source: str = ""
    """Counter selectors or label settings, which identify the test but are not shown."""
    baseline: Annotated[str, Field(exclude=True)] = field(default="stable", repr=False)
    """The name in messages of the model that a Paired test compares with. It is not stored."""

    def __post_init__(self) -> None:
        """Reject values from which no test can be built."""
        self._refuse_comparison()
        possible, remedy = _MARGINS_OF.get((self.kind, self.comparison), _MARGINS[self.comparison])
        if not possible(self.margin):
            raise SpecError(
                f"margin: {self.margin:g} is invalid for comparison {self.comparison}; use"
                f" {remedy}",
                code="InvalidMargin",
            )
        for name in ("alpha_harm", "alpha_safe"):
            if not 0 < getattr(self, name) < 1:
                raise SpecError(
                    f"{name}: {getattr(self, name):g} is out of range; use a probability between 0"
                    " and 1",
                    code="InvalidAlpha",
                )
        if self.min_samples < 0:
            raise SpecError(
                f"min_samples: {self.min_samples} is negative; use 0 or more",
                code="InvalidMinSamples",
            )
        self._refuse_limits()

    @property
    def kind(self) -> str:
        """The name of the metric, without details."""
        return self.metric.partition(" ")[0]

    @property
    def detail(self) -> str:
        """The details that follow the metric's name."""
        return self.metric.partition(" ")[2]

    @property
    def counts_errors(self) -> bool:
        """Whether each label is either predicted or missed, so that limits are in points."""
        return self.kind in {ACCURACY, DETECTION, Metric.TOP_PRECISION}

    @property
    def is_bounded(self) -> bool:
        """Whether a prediction's value has both a lower and an upper bound."""
        return self.lowest is not None and self.highest is not None

    @property
    def harm_ratio(self) -> float:
        """The largest ratio to stable that is not harm."""
        return self.tolerance or 1.0

    @property
    def gross_loss(self) -> float:
        """Paired: a loss that is too large for an unusual day or group to explain."""
        if self.in_target_unit:
            return _GROSS_MARGINS * self.margin
        usual = METRICS[Metric(self.kind)].margins[Comparison.PAIRED]
        return max(min(_GROSS_MARGINS * (self.margin or usual), _GROSS_SHARE), self.margin)

    def _refuse_comparison(self) -> None:
        if self.comparison not in _MARGINS:
            raise SpecError(
                f"comparison: {self.comparison!r} is unknown; use one of {', '.join(_MARGINS)}",
                code="UnknownComparison",
            )
        allowed = COMPARISONS.get(self.kind, tuple(_MARGINS))
        if self.comparison not in allowed:
            remedy = " or ".join(allowed)
            raise SpecError(
                f"comparison: {self.kind} does not support {self.comparison}; use {remedy}",
                code="UnsupportedComparison",
            )

    def _refuse_limits(self) -> None:
        if not 0 <= self.min_coverage <= 1:
            raise SpecError(
                f"min_coverage: {self.min_coverage:g} is out of range; use a share between 0 and 1",
                code="InvalidMinCoverage",
            )
        low, high = self.lowest, self.highest
        if low is not None and high is not None and not max(low, 0.0) < high < inf:
            raise SpecError(
                f"highest: {high:g} is out of range; use a finite value above lowest ({low:g}) and"
                " above 0",
                code="InvalidBounds",
            )
