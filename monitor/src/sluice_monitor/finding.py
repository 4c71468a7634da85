"""What a check has found about one signal."""

from dataclasses import dataclass, field

from sluice_operator.api.modelmonitor import NOT_PROVEN, Signal


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """Becomes the condition of its signal."""

    signal: Signal
    alarm: bool | None
    """None where the data are missing that would tell."""
    reason: str
    """One word for machines."""
    message: str
    """What changed and by how much; or which data are missing, and how to hand them in."""
    causes: dict[str, float] = field(default_factory=dict)
    """Of an alarm: each column or figure that raises it, with the size of its change."""
    is_minor: bool = False
    """Whether the alarm hardly matters to what the model answers."""

    @property
    def is_suspected(self) -> bool:
        """Whether the data shows a large change that is not yet proven."""
        return self.reason == NOT_PROVEN
