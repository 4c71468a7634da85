"""The simulated candidates of a rehearsal, each as good as stable or worse in one way."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import isfinite
from typing import Any

from sluice_core.errors import SpecError
from sluice_operator.simulation.behaviour import Behaviour

_FORMATS = "equal, errors=TIMES, slow=TIMES, accuracy=POINTS, mean-error=TIMES"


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
        match kind:
            case "errors":
                return f"{size}x errors"
            case "slow":
                return f"{size}x slow responses"
            case "mean-error":
                return f"{size}x mean error"
            case "accuracy":
                return f"{size} point{'' if size == '1' else 's'} less accurate"
            case _:
                return "as good as stable"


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
        raise SpecError(f"--candidate {name}: expected one of {_FORMATS}", code="InvalidCandidate")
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
            return {}
