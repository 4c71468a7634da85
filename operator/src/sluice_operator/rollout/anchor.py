"""Keeps the best proven model as a second baseline, so that small losses cannot add up."""

from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Outcome
from sluice_core.types import Revision

from sluice_operator.rollout.status import Status


def choose_anchor(spec: Spec, status: Status, outcome: Outcome) -> Revision | None:
    """Return the anchor after an attempt, or None if it is the stable model.

    A promoted model becomes the anchor only if it is proven better, or a user accepted its loss.
    """
    if outcome is not Outcome.PROMOTED:
        return status.anchor
    if status.going_back:
        earlier = (one for one in status.history if one.revision == status.candidate)
        return next((one.anchor for one in earlier), None)
    if spec.strategy.backtest is None or status.accepted or status.candidate == status.anchor:
        return None
    return status.anchor or status.stable
