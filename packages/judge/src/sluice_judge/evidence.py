"""The evidence of one gate: all state needed to continue unchanged after a restart."""

from dataclasses import dataclass
from math import inf
from typing import Any, ClassVar, Self

from pydantic import ConfigDict, TypeAdapter, ValidationError
from sluice_core.fields import OmitEmpty
from sluice_core.tally import Unpaired
from sluice_core.types import Arm, CategoryCounts, KpiSums, Pairs, Verdict
from sluice_kube.errors import SluiceError

from sluice_judge.bursts import NO_BURST_SUMS
from sluice_judge.e_values import POINTS
from sluice_judge.pair_evidence import PairEvidence, ReviewEvidence
from sluice_judge.segment_evidence import ColumnEvidence

_NOTHING = (0.0,) * POINTS
_STRICT = ConfigDict(extra="forbid", allow_inf_nan=False)


class EvidenceFormatError(SluiceError):
    """Stored evidence cannot be read. The message names the field."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Effect:
    """The estimated effect: a ratio, rate or mean, depending on the comparison."""

    est: float | None = None
    """Point estimate, or None if undefined, such as a ratio while stable has no bad request."""
    lo: float | None = None
    """Anytime-valid lower bound, or None if there is none yet. Its error probability is the harm
    alpha for a ratio or rate, and the safety alpha for a mean.
    """
    hi: float | None = None
    """Anytime-valid upper bound, which uses the alpha that `lo` does not."""

    def contains(self, value: float) -> bool:
        """Return whether the value lies within the bounds."""
        low = -inf if self.lo is None else self.lo
        high = inf if self.hi is None else self.hi
        return low <= value <= high


_NO_REQUESTS = Arm(total=0, bad=0)
_NO_REVIEW = ReviewEvidence()
_NO_PAIRS = Pairs(worse=0, same=0, better=0)
Spread = tuple[float, float, float, float]
_NO_SPREAD: Spread = (0.0, 0.0, 0.0, 0.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceEvidence:
    """The test of harm on one kind of traffic. The fields are those of `Evidence`."""

    __pydantic_config__: ClassVar[ConfigDict] = _STRICT

    e_harm: float
    windows: int
    stable: Arm
    candidate: Arm
    wealth: tuple[float, ...]
    """`bets` if the test has them, or else `harm`."""
    starts: int
    bursts: tuple[float, ...]
    layers: tuple[tuple[float, ...], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SplitDays:
    """The labels of split traffic by the time at which they were counted; see `split_days`."""

    __pydantic_config__: ClassVar[ConfigDict] = _STRICT

    since: int
    """The time of the first label, in seconds since 1970. Other times count from here."""
    length: int
    newest: int = 0
    periods: tuple[tuple[float, ...], ...] = ()
    """Each has its start, and the labels, errors and squared errors of stable and the candidate."""
    has_loss: bool = False
    """Whether the rows have shown harm, and still point to it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """The state of one gate's test. `Evidence()` is the initial state."""

    __pydantic_config__: ClassVar[ConfigDict] = _STRICT

    verdict: Verdict = Verdict.INCONCLUSIVE
    """Latched: once decided, later windows can only change it to Harm, except with `paired`."""
    e_harm: float = 1.0
    """Current e-value of the harm mixture."""
    e_safe: float = 1.0
    """Current e-value of the safety mixture."""
    e_harm_max: float = 1.0
    e_safe_max: float = 1.0
    """Largest e-value of safety since safety was last reset."""
    windows: int = 0
    """Number of counted windows. Windows with missing data are not counted."""
    samples: int = 0
    """Requests of the candidate, or labelled pairs, in the whole attempt."""
    safe_samples: int = 0
    """Samples since safety was last reset."""
    stable: Arm = _NO_REQUESTS
    candidate: Arm = _NO_REQUESTS
    pairs: Pairs = _NO_PAIRS
    """Sums over all windows in the attempt. `unlabelled` is from the latest window."""
    harm: tuple[float, ...] = _NOTHING
    """Log wealth of each alternative of the harm mixture."""
    safe: tuple[float, ...] = _NOTHING
    """Log wealth of each alternative of the safety mixture, since safety was last reset."""
    below: tuple[float, ...] = _NOTHING
    """Relative only: log likelihood of the ratios below 1 that mirror the harm mixture."""
    bets: OmitEmpty[tuple[float, ...]] = ()
    """Log wealth that decides harm if the test allows for bursts or late harm; `harm` then only
    serves the interval."""
    starts: OmitEmpty[int] = 0
    """How many parts of the reserve have entered `bets`; see `judge.late_harm`."""
    bursts: OmitEmpty[tuple[float, ...]] = ()
    """Sums that measure the burst size; see `judge.bursts`."""
    strata: tuple[float, float] = (0.0, 0.0)
    """Relative only: the Mantel-Haenszel sums, whose quotient estimates the ratio."""
    table: CategoryCounts | None = None
    """Sums over all windows in the attempt, per layer (class, bin or boundary)."""
    table_then: tuple[int, ...] = ()
    """The candidate's counts in `table` when safety was last reset."""
    layers: tuple[tuple[float, ...], ...] = ()
    """Log wealth of the harm mixture of each layer, on a coarse grid."""
    safe_layers: tuple[tuple[float, ...], ...] = ()
    """Log wealth of the safety mixture of each layer. Empty from a reset until the next window."""
    labels: tuple[int, int] = (0, 0)
    """Relative and Paired Accuracy: labels since safety was last reset, and those that a revision
    predicted correctly. See `judge.label`. Version 1 digests omit it.
    """
    segments: OmitEmpty[tuple[ColumnEvidence, ...]] = ()
    """The columns by which the gate is judged; see `judge.segments`."""
    overall_safe: OmitEmpty[bool] = False
    """Whether the overall test has proven safety while a segment column withheld the verdict."""
    sources: OmitEmpty[tuple[SourceEvidence, ...]] = ()
    """With a stream: the HTTP requests, then the records; see `judge.sources`."""
    worth: tuple[KpiSums, KpiSums] | None = None
    """BusinessKPI values or MeanAbsoluteError errors, summed over the attempt: stable first, then
    the candidate.
    """
    unclipped: OmitEmpty[tuple[KpiSums, KpiSums] | None] = None
    """The sum of the windows' field of this name."""
    products: OmitEmpty[float] = 0.0
    """Paired MeanAbsoluteError: sum of the products of both errors."""
    paired: OmitEmpty[PairEvidence | None] = None
    """Present if the gate is judged on a tally; see `judge.pairs`. It then uses no log wealth."""
    days: OmitEmpty[SplitDays | None] = None
    unpaired: OmitEmpty[Unpaired | None] = None
    """From the latest window, while no pair has a label. It affects only messages."""
    repeats: OmitEmpty[int] = 0
    undecided: OmitEmpty[int] = 0
    """FeatureSkew: the sums of the windows' fields of these names."""
    feedback: OmitEmpty[Arm | None] = None
    """The sum of the windows' field of this name."""
    spread: Spread = _NO_SPREAD
    safe_spread: Spread = _NO_SPREAD
    """Sums of the unbounded tests (`judge.unbounded_mean`, `judge.unbounded_error`). `spread`
    covers the attempt, and `safe_spread` the time since safety was last reset.
    """

    def __post_init__(self) -> None:
        """Reject vectors whose length does not match this version's grid."""
        for name, size in (("bets", POINTS), ("bursts", len(NO_BURST_SUMS))):
            if (length := len(getattr(self, name))) not in {0, size}:
                raise ValueError(
                    f"{name}: expected {size} numbers in this version, but got {length}"
                )
        if len(self.harm) == len(self.safe) == len(self.below) == POINTS:
            return
        for name in ("harm", "safe", "below"):
            if (length := len(getattr(self, name))) != POINTS:
                raise ValueError(
                    f"{name}: expected {POINTS} numbers in this version, but got {length}"
                )

    @property
    def design_effect(self) -> float:
        """How many labelled rows are worth one independent row."""
        return self.paired.design_effect if self.paired else 1.0

    @property
    def has_period_loss(self) -> bool:
        """Whether the rows of split traffic show harm, but the gate has no such verdict."""
        return self.days is not None and self.days.has_loss and self.verdict is not Verdict.HARM

    @property
    def looks_once(self) -> bool:
        """Whether a table was judged. `e_harm` and `e_safe` are then inverse p-values."""
        return self.paired is not None and self.paired.tally.extent is not None

    @property
    def review(self) -> ReviewEvidence:
        """What reviewed rows have shown, which is nothing for a gate that cannot use them."""
        return (self.paired and self.paired.review) or _NO_REVIEW

    def to_json(self) -> dict[str, Any]:
        """Return JSON values that preserve floats exactly."""
        plain: dict[str, Any] = _ADAPTER.dump_python(self, mode="json")
        return plain

    @classmethod
    def from_json(cls, plain: object) -> Self:
        """Restore evidence from the output of `to_json`.

        Raises:
            EvidenceFormatError: A field is unknown, has the wrong type, or is for another grid.
        """
        try:
            evidence: Self = _ADAPTER.validate_python(plain)
        except ValidationError as error:
            first = error.errors()[0]
            where = ".".join(map(str, first["loc"])) or "evidence"
            raise EvidenceFormatError(
                f"evidence: {where}: {first['msg']}; remove this gate's saved evidence to collect"
                " it again"
            ) from error
        return evidence


_ADAPTER: TypeAdapter[Any] = TypeAdapter(Evidence)
