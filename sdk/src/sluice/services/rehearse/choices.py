"""The traffic profiles, and the traffic and the candidates that are simulated by default."""

from sluice_operator.simulation.profile import Profile

__all__ = [
    "DEFAULT_CANDIDATES",
    "ERROR_RATE",
    "RATE",
    "REGRESSION_CANDIDATES",
    "SLOW_RATE",
    "Profile",
]

RATE, ERROR_RATE, SLOW_RATE = 20.0, 0.005, 0.01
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
REGRESSION_CANDIDATES = (
    *(name for name in DEFAULT_CANDIDATES if not name.startswith("accuracy")),
    "mean-error=1.05",
    "mean-error=1.1",
    "mean-error=1.25",
)
"""The defaults for a policy with a gate on the mean absolute error."""
