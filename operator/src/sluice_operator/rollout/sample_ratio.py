"""Whether the weight was constant throughout a window, and the share that SampleRatio expects."""

from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.api.v1alpha1 import Metric
from sluice_core.types import Observation, Window

from sluice_operator.rollout.status import ALL_TRAFFIC, GateState, Status

SETTLING_TIME = timedelta(seconds=30)
"""Time from the router's first report of a weight until counts reflect only that weight. It exceeds
route propagation (seconds). The age of a window's counts is added to it.
"""


def find_steady_since(status: Status, seen: Observation) -> datetime | None:
    """Return when the router began to report the desired traffic, or None if it does not."""
    if seen.serving.routes != status.routing.routes:
        return None
    return status.steady_since or seen.now


def find_expected_share(status: Status, state: GateState, seen: Observation) -> int | None:
    """Return the candidate's desired percentage throughout the current window, if known."""
    weight = status.routing.weight
    return weight if 0 < weight < ALL_TRAFFIC and _is_settled(status, state.seen_at, seen) else None


def _is_settled(status: Status, since: datetime | None, seen: Observation) -> bool:
    if status.steady_since is None or since is None:
        return False
    is_routed = seen.serving.routes == status.routing.routes
    return is_routed and status.steady_since + SETTLING_TIME <= since


def apply_weight(status: Status, state: GateState, window: Window, seen: Observation) -> Window:
    """Add the expected share for SampleRatio, or remove the doubt about a change of the weight."""
    if window.age and state.seen_at:
        state = replace(state, seen_at=min(state.seen_at, seen.now - timedelta(seconds=window.age)))
    if state.test.metric == Metric.SAMPLE_RATIO:
        return replace(window, share=find_expected_share(status, state, seen))
    if window.offset and _is_settled(status, state.seen_at, seen):
        return replace(window, offset=replace(window.offset, step_bad=()))
    return window


def count_expected(window: Window) -> float:
    """Return how many of the window's requests should have gone to the candidate."""
    if window.share is None or window.stable is None or window.candidate is None:
        return 0.0
    return window.share / ALL_TRAFFIC * (window.stable.total + window.candidate.total)


def compute_shares(state: GateState) -> tuple[float, float] | None:
    """Return the candidate's actual and expected share, or None for other gates."""
    total = state.evidence.candidate.total + state.evidence.stable.total
    if state.test.metric != Metric.SAMPLE_RATIO or not total:
        return None
    return state.evidence.candidate.total / total, state.wanted / total
