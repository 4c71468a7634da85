"""The revision to which Undo returns. It changes only when another model becomes stable."""

from dataclasses import replace

from sluice_core.phase import IDLE_PHASES, Phase
from sluice_core.rules_version import CURRENT_RULES
from sluice_core.types import Revision

from sluice_operator.rollout.servers import is_same_server
from sluice_operator.rollout.status import Status


def find_previous_stable(status: Status) -> Revision | None:
    """Return the undo target. Earlier releases left it only in the history."""
    return status.undo_target or _search_history(status, status.stable)


def _search_history(status: Status, *later: Revision | None) -> Revision | None:
    return next((one for one in reversed(status.promoted) if one not in later), None)


def set_undo_target(before: Status, after: Status, rules: int = CURRENT_RULES) -> Status:
    """Return the decided status with its undo target."""
    if after.is_external or {before.phase, after.phase} <= IDLE_PHASES:
        return after
    target, earlier = find_previous_stable(before), before.earlier_undo_target
    if before.previous and not before.undo_target:  # an earlier release began the bake
        target, earlier = before.previous, _search_history(before, before.stable, before.previous)
    if after.stable != before.stable and before.phase is Phase.BAKING:
        target = earlier
    elif after.stable != before.stable:
        is_corrected = is_same_server(before.stable, after.stable, rules) and not before.going_back
        is_kept = is_corrected and target not in {None, after.stable}
        target, earlier = target if is_kept else before.stable, target
    earlier = earlier if after.phase is Phase.BAKING else None
    if (target, earlier) == (after.undo_target, after.earlier_undo_target):
        return after
    return replace(after, undo_target=target, earlier_undo_target=earlier)
