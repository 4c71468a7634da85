"""Track the unaccepted new inputs of a candidate that may receive mirrored requests.

The status remembers them, so the candidate is also held while its interface cannot be read.
"""

from sluice_core.api.compatibility import Compatibility
from sluice_core.api.v1alpha1 import Spec, StrategyType
from sluice_core.types import ModelComparison

from sluice_operator.rollout.interface_changes import find_unaccepted
from sluice_operator.rollout.status import Status

INPUT_PREFIX = "input/"


def may_mirror(spec: Spec, status: Status, comparison: ModelComparison) -> bool:
    """Return whether the unaccepted differences allow the candidate to get mirrored requests."""
    is_shadow = spec.strategy.type is StrategyType.SHADOW and not status.weight
    names = (one.name for one in find_unaccepted(spec, comparison))
    return is_shadow and all(name.startswith(INPUT_PREFIX) for name in names)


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
