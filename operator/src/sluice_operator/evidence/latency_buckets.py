"""Which edges of buckets tell most of a revision's slow answers, when a gate names none. Pure."""

import math
from collections.abc import Iterable, Mapping
from datetime import timedelta

from sluice_kube.errors import ExternalError

from sluice_operator.errors import SpecError
from sluice_operator.types import GateQuery

SLOW_SHARE = 0.01
"""The main edge is the one that about so many of stable's answers exceed: its 99th percentile."""
MAX_EDGES = 5
_HALF = 0.5
"""An edge that no answer exceeds counts as exceeded by half an answer."""


def edges_near_p99(fast: Mapping[float, float]) -> tuple[float, ...]:
    """The edge nearest to the 99th percentile, then up to four neighbours, nearest first.

    Near is meant as a ratio of shares: an edge that 2 % exceed is as near as one that 0.5 % do.

    Args:
        fast: How many answers were not slower than each edge; that of infinity is all of them.

    Raises:
        ExternalError: There are no answers, or no edges.
    """
    total = fast.get(math.inf, 0.0)
    edges = sorted(edge for edge in fast if math.isfinite(edge))
    if total <= 0 or not edges:
        raise ExternalError(
            "cannot choose a latency threshold: the stable model has served no requests yet; wait,"
            " or set threshold on the gate",
            code="NoStableTraffic",
        )
    main = min(range(len(edges)), key=lambda place: (_distance(fast[edges[place]], total), place))
    order = sorted(range(len(edges)), key=lambda place: (abs(place - main), place))
    return tuple(edges[place] for place in order[:MAX_EDGES])


def parse_edge(text: str) -> float:
    """An edge as a label writes it.

    Raises:
        ExternalError: It is none.
    """
    try:
        return float(text)
    except ValueError:
        raise ExternalError(
            f"a bucket ends at {text!r}, which is not a number", code="InvalidBucketBound"
        ) from None


def threshold_seconds(question: GateQuery) -> float:
    """The threshold of a question about latency.

    Raises:
        SpecError: It has none.
    """
    if question.threshold is None:
        raise SpecError(
            f"gate {question.gate} has no threshold; give one, for example 250ms",
            code="MissingThreshold",
        )
    return question.threshold / timedelta(seconds=1)


def describe_missing_edge(metric: str, edge: float, edges: Iterable[float]) -> str:
    """That a threshold is no edge of a bucket, with those on either side."""
    known = sorted(set(edges))
    near = [*[e for e in known if e < edge][-1:], *[e for e in known if e > edge][:1]]
    nearest = " and ".join(f"{e:g} s" for e in near) or "none"
    return (
        f"threshold {edge:g} s is not a bucket boundary of {metric}; the nearest are {nearest}:"
        " set the gate's threshold to one of them"
    )


def edge_label_values(edge: float) -> tuple[str, ...]:
    """How the edge of a bucket may be written in the label."""
    return tuple(dict.fromkeys((f"{edge:.12g}", repr(edge))))


def _distance(fast: float, total: float) -> float:
    return abs(math.log(max(total - fast, _HALF) / total / SLOW_SHARE))
