"""SampleRatio: the share that the candidate should get, if it held during a whole window."""

from dataclasses import replace
from datetime import datetime, timedelta

from sluice_operator.api.v1alpha1 import Metric
from sluice_operator.rollout.status import ALL_TRAFFIC, GateState, Status
from sluice_operator.types import Observation, Window

SETTLING_TIME = timedelta(seconds=30)
"""From the router's first report of a weight until counts are of that weight alone: longer than
connections take to see new routes (seconds) and Prometheus between two samples (15 s)."""


def find_steady_since(status: Status, seen: Observation) -> datetime | None:
    """Since when the router reports the desired traffic; None while it does not."""
    if seen.serving.routes != status.routing.routes:
        return None
    return status.steady_since or seen.now


def find_expected_share(status: Status, state: GateState, seen: Observation) -> int | None:
    """Percent that the candidate was to answer during all of the window that ends now, if known."""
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
    """The window with what the candidate should have got in it; other metrics do not ask."""
    if state.test.metric != Metric.SAMPLE_RATIO:
        return window
    return replace(window, share=find_expected_share(status, state, seen))


def count_expected(window: Window) -> float:
    """Requests of the window that should have been the candidate's."""
    if window.share is None or window.stable is None or window.candidate is None:
        return 0.0
    return window.share / ALL_TRAFFIC * (window.stable.total + window.candidate.total)


def compute_shares(state: GateState) -> tuple[float, float] | None:
    """Share that the candidate got, and share that it should have got; None for other gates."""
    total = state.evidence.candidate.total + state.evidence.stable.total
    if state.test.metric != Metric.SAMPLE_RATIO or not total:
        return None
    return state.evidence.candidate.total / total, state.wanted / total
