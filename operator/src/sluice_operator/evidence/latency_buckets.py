"""Pure functions that choose latency bucket edges for a gate without a threshold."""

import math
from collections.abc import Iterable, Mapping
from datetime import timedelta

from sluice_core.errors import SpecError
from sluice_core.types import GateQuery
from sluice_kube.errors import ExternalError

SLOW_SHARE = 0.01
"""The share of stable's responses that should exceed the main edge: its 99th percentile."""
MAX_EDGES = 5
NO_STABLE_TRAFFIC = (
    "cannot choose a latency threshold: the stable model has served no requests yet; wait, or set"
    " threshold on the gate"
)
_HALF = 0.5
"""An edge that no response exceeds is treated as exceeded by half a response."""


def edges_near_p99(fast: Mapping[float, float]) -> tuple[float, ...]:
    """Return the edge nearest the 99th percentile, then up to four neighbours, nearest first.

    Distance is a ratio of shares: an edge that 2% exceed is as near as one that 0.5% exceed.

    Args:
        fast: The cumulative response count at each edge. The count at infinity is the total.

    Raises:
        ExternalError: There are no responses or no edges.
    """
    total = fast.get(math.inf, 0.0)
    edges = sorted(edge for edge in fast if math.isfinite(edge))
    if total <= 0 or not edges:
        raise ExternalError(NO_STABLE_TRAFFIC, code="NoStableTraffic")
    main = min(range(len(edges)), key=lambda place: (_distance(fast[edges[place]], total), place))
    order = sorted(range(len(edges)), key=lambda place: (abs(place - main), place))
    return tuple(edges[place] for place in order[:MAX_EDGES])


def parse_edge(text: str) -> float:
    """Parse a bucket edge from a label value.

    Raises:
        ExternalError: The value is not a number.
    """
    try:
        return float(text)
    except ValueError:
        raise ExternalError(
            f"the histogram bucket boundary {text!r} is not a number", code="InvalidBucketBound"
        ) from None


def threshold_seconds(question: GateQuery) -> float:
    """Return the threshold of a latency query in seconds.

    Raises:
        SpecError: The query has no threshold.
    """
    if question.threshold is None:
        raise SpecError(
            f"gate {question.gate} has no threshold; set one, for example 250ms",
            code="MissingThreshold",
        )
    return question.threshold / timedelta(seconds=1)


def describe_missing_edge(metric: str, edge: float, edges: Iterable[float]) -> str:
    """Return the message for a threshold that is not a bucket edge, with the nearest edges."""
    known = sorted(set(edges))
    near = [*[e for e in known if e < edge][-1:], *[e for e in known if e > edge][:1]]
    nearest = " and ".join(f"{e:g} s" for e in near) or "none"
    return (
        f"threshold {edge:g} s is not a bucket boundary of {metric}; set the gate's threshold to"
        f" one, such as the nearest: {nearest}"
    )


def edge_label_values(edge: float) -> tuple[str, ...]:
    """Return the possible spellings of a bucket edge in a label."""
    return tuple(dict.fromkeys((f"{edge:.12g}", repr(edge))))


def _distance(fast: float, total: float) -> float:
    return abs(math.log(max(total - fast, _HALF) / total / SLOW_SHARE))
