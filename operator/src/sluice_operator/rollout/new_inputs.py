"""Track the unaccepted new inputs of a candidate that may receive mirrored requests.

The status remembers them, so the candidate is also held while its interface cannot be read.
"""

from sluice_core.api.compatibility import UNCHECKED, Compatibility
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.phase import Phase
from sluice_core.rules_version import PROOF_RULES
from sluice_core.types import ModelComparison, Observation

from sluice_operator.rollout.model_interface import find_unaccepted
from sluice_operator.rollout.status import Status

INPUT_PREFIX = "input/"


def may_mirror(spec: Spec, status: Status, comparison: ModelComparison) -> bool:
    """Return whether the unaccepted differences allow the candidate to get mirrored requests."""
    is_shadow = spec.strategy.type is StrategyType.SHADOW and not status.weight
    names = (one.name for one in find_unaccepted(spec, comparison))
    return is_shadow and all(name.startswith(INPUT_PREFIX) for name in names)


def is_unchecked(spec: Spec, status: Status, seen: Observation) -> bool:
    """Return whether a candidate must not start, because the interfaces cannot be compared.

    An unavailable stable has no clients to break, and the candidate may be its replacement.
    """
    comparison, given = seen.comparison, spec.compatibility or Compatibility()
    if seen.rules < PROOF_RULES or status.phase is not Phase.PREPARING or comparison is None:
        return False
    is_moot = comparison.lacks_baseline or status.stable_away or given.accepts(UNCHECKED)
    return bool(comparison.unknown) and not is_moot


def find_new_inputs(
    spec: Spec, status: Status, comparison: ModelComparison | None
) -> tuple[str, ...]:
    """Return the next value of `Status.new_inputs`."""
    if not status.on_trial or status.going_back or status.weight:
        return ()
    if comparison is None or comparison.unknown:
        given = spec.compatibility or Compatibility()
        return tuple(name for name in status.new_inputs if not given.accepts(name))
    if not (status.new_inputs or may_mirror(spec, status, comparison)):
        return ()
    names = (one.name for one in find_unaccepted(spec, comparison))
    return tuple(name for name in names if name.startswith(INPUT_PREFIX))
