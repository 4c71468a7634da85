"""The simulated candidates of a rehearsal, each as good as stable or worse in one way."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import isfinite
from typing import Any

from sluice_base.text import Text
from sluice_core.errors import SpecError
from sluice_operator.simulation.behaviour import Behaviour

_FORMATS = (
    "equal, errors=TIMES, slow=TIMES, accuracy=POINTS, mean-error=TIMES, recall=TIMES, auc=POINTS"
)
_TITLES = {
    "errors": "{size}x errors",
    "slow": "{size}x slow responses",
    "mean-error": "{size}x mean error",
    "recall": "{size}x recall",
    "accuracy": "{points} less accurate",
    "auc": "{points} less ROC AUC",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class SimulatedCandidate:
    """A candidate as good as stable, or worse in one way."""

    name: str
    behaviour: Behaviour
    is_worse: bool

    @property
    def title(self) -> str:
        """The display name."""
        kind, _, size = self.name.partition("=")
        points = f"{size} point{'' if size == '1' else 's'}"
        return _TITLES.get(kind, "as good as stable").format(size=size, points=points)


def parse_candidates(names: Sequence[str], stable: Behaviour) -> tuple[SimulatedCandidate, ...]:
    """Parse candidate names such as `errors=2`.

    Raises:
        SpecError: A name is invalid.
    """
    return tuple(_parse_candidate(name, stable) for name in names)


def _parse_candidate(name: str, stable: Behaviour) -> SimulatedCandidate:
    kind, _, text = name.partition("=")
    if name == "equal":
        return SimulatedCandidate(name=name, behaviour=stable, is_worse=False)
    try:
        changes = _changes(kind, float(text), stable)
    except ValueError:
        changes = {}
    if not changes:
        raise SpecError(
            Text("{--candidate} {}: expected one of {}", name, _FORMATS), code="InvalidCandidate"
        )
    return SimulatedCandidate(name=name, behaviour=replace(stable, **changes), is_worse=True)


def _changes(kind: str, size: float, stable: Behaviour) -> dict[str, Any]:
    if not isfinite(size):
        return {}
    match kind:
        case "errors" if size >= 0:
            return {"error_rate": min(size * stable.error_rate, 1.0)}
        case "slow" if size >= 0:
            return {"slow": min(size * stable.slow, 1.0)}
        case "mean-error" if size > 0:
            return {"mean_error": size * stable.mean_error}
        case "accuracy":
            loss = size / 100
            # Turn the candidate's wins into losses first, then add more disagreements if needed.
            better = max(stable.better - loss / 2, 0.0)
            return {
                "worse": better + loss,
                "better": better,
                "wrong": min(stable.wrong + loss, 1.0),
            }
        case _:
            return _change_detection(kind, size, stable)


def _change_detection(kind: str, size: float, stable: Behaviour) -> dict[str, Any]:
    if kind == "recall" and 0 <= size <= 1:
        # It flags as many rows, so each missed positive is also a false alarm.
        mistakes = 2 * stable.prevalence * stable.recall * (1 - size)
        return {"recall": size * stable.recall, "wrong": min(stable.wrong + mistakes, 1.0)}
    return {"auc": stable.auc - size / 100} if kind == "auc" and size >= 0 else {}
