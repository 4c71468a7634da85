"""The traffic profiles, and the candidates that are simulated by default."""

from sluice_operator.simulation.profile import Profile

__all__ = [
    "DEFAULT_CANDIDATES",
    "DETECTION_CANDIDATES",
    "REGRESSION_CANDIDATES",
    "SCORE_CANDIDATES",
    "Profile",
]

DEFAULT_CANDIDATES = (
    "equal",
    "errors=1.5",
    "errors=2",
    "errors=10",
    "slow=2",
    "slow=5",
    "accuracy=1",
    "accuracy=2",
    "accuracy=3",
)
_COMMON = tuple(name for name in DEFAULT_CANDIDATES if not name.startswith("accuracy"))
REGRESSION_CANDIDATES = (*_COMMON, "mean-error=1.05", "mean-error=1.1", "mean-error=1.25")
"""The defaults for a policy with a gate on the mean absolute or squared error."""
DETECTION_CANDIDATES = (*_COMMON, "recall=0.9", "recall=0.75", "recall=0.5")
SCORE_CANDIDATES = (*_COMMON, "auc=2", "auc=5", "auc=10")
