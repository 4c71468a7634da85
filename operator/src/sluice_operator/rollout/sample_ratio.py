"""The candidate's expected share for SampleRatio, if it was constant throughout a window."""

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
    if status.steady_since is None or state.seen_at is None:
        return None
    weight = status.routing.weight
    if seen.serving.routes != status.routing.routes or not 0 < weight < ALL_TRAFFIC:
        return None
    settled = status.steady_since + SETTLING_TIME
    return weight if settled <= state.seen_at else None


def add_expected_share(
    status: Status, state: GateState, window: Window, seen: Observation
) -> Window:
    """Add the candidate's expected share to a SampleRatio window. Others are unchanged."""
    if state.test.metric != Metric.SAMPLE_RATIO:
        return window
    if window.age and state.seen_at:
        state = replace(state, seen_at=min(state.seen_at, seen.now - timedelta(seconds=window.age)))
    return replace(window, share=find_expected_share(status, state, seen))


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
