"""The result of a check for one signal."""

from dataclasses import dataclass, field
from typing import Final

from sluice_core.api.modelmonitor import NOT_PROVEN, Signal

NO_SAMPLE: Final = (
    "Inputs are not checked without model.sample; draft the next version with --sample"
)
NO_PREDICTIONS: Final = "Only traffic and monitor.kpis are checked, because the goal is feedback"


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The result for one signal, which is reported as a status condition."""

    signal: Signal
    alarm: bool | None
    """Whether the signal is in alarm, or None if there is not enough data."""
    reason: str
    """A machine-readable reason in one word."""
    message: str
    """What changed and by how much, or which data is missing and how to submit it."""
    causes: dict[str, float] = field(default_factory=dict)
    """Each column or metric that causes the alarm, with the size of its change."""
    is_minor: bool = False
    """Whether the alarm has little effect on the model's predictions."""
    is_overruled: bool = False
    """Whether any earlier alarm is over, although the signal is still unknown."""

    @property
    def is_over(self) -> bool:
        """Whether the data shows that any earlier alarm has ended."""
        return self.alarm is False or self.is_overruled

    @property
    def is_suspected(self) -> bool:
        """Whether the data shows a large change that is not yet proven."""
        return self.reason == NOT_PROVEN
