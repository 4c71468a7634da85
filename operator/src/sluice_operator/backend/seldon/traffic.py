"""Computes the traffic that is safe to request, given which revisions are ready. No I/O.

A revision must be ready to gain traffic, but not to lose it. Seldon would send all of a
deployment's traffic to its default if one listed candidate could not serve.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from sluice_core.errors import UnsupportedRoutingError
from sluice_core.types import DesiredTraffic, Routes

from sluice_operator.backend.observed import ObservedObjects
from sluice_operator.gateway.traffic import require_percent, require_valid_names

WHOLE = 100


def require_supported(deployment: str, routing: DesiredTraffic) -> None:
    """Check that both Seldon Core 1 and 2 support a routing.

    Raises:
        UnsupportedRoutingError: The routing is unsupported. The message explains why.
    """
    require_valid_names(deployment, routing)
    if any(revision.name == deployment for revision in routing.revisions):
        raise UnsupportedRoutingError(
            f"{deployment}: a revision cannot have the same name as its deployment",
            code="RevisionNameConflict",
        )
    for field, percent in (("weight", routing.weight), ("mirror", routing.mirror)):
        require_percent(field, percent)
        if percent and (routing.candidate is None or routing.stable is None):
            raise UnsupportedRoutingError(
                f"{field}: {percent}% requires both a stable revision and a candidate",
                code="MissingRevision",
            )
    if routing.weight and routing.mirror:
        raise UnsupportedRoutingError(
            f"Seldon cannot apply weight {routing.weight} and mirror {routing.mirror} at the same"
            " time; add a step `mirror: {percent: 0}` before setWeight",
            code="WeightWithMirror",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Fallback:
    """The model that receives all traffic while stable cannot."""

    name: str
    can_serve: bool = False
    """Whether it serves stable's model, and so may take traffic from other revisions."""


def safe_routes(routing: DesiredTraffic, seen: ObservedObjects, fallback: Fallback) -> Routes:
    """Return the traffic to request now.

    A candidate that is not ready keeps at most its current share. A stable revision that already
    has traffic gets more even if it is not ready, because waiting would keep a harmful candidate.
    """
    listed = seen.requested_routes or Routes()
    if routing.stable is None:
        return listed if seen.requested_routes else _all_to(fallback)
    stable = routing.stable.name
    if routing.candidate is None and routing.routes.mirror:
        routing = replace(routing, candidate=routing.standby, mirror=routing.standby_mirror)
    weight, mirror = routing.weight, routing.mirror
    candidate = routing.candidate.name if routing.candidate else ""
    if _increases_traffic(routing, listed) and candidate not in seen.ready:
        weight = min(weight, listed.weights.get(candidate, 0))
        mirror = min(mirror, listed.mirror.get(candidate, 0))
    if weight < WHOLE and not (stable in seen.ready or listed.weights.get(stable)):
        return _without_stable(listed, fallback)
    shares = {stable: WHOLE - weight, candidate: weight}
    return Routes(
        weights={name: share for name, share in shares.items() if share},
        mirror={candidate: mirror} if mirror else {},
    )


def _increases_traffic(routing: DesiredTraffic, listed: Routes) -> bool:
    if routing.candidate is None:
        return False
    name = routing.candidate.name
    return routing.weight > listed.weights.get(name, 0) or routing.mirror > listed.mirror.get(
        name, 0
    )


def _without_stable(listed: Routes, fallback: Fallback) -> Routes:
    """Keep the current traffic while stable cannot take any, unless the fallback can serve."""
    others = {name: share for name, share in listed.weights.items() if name != fallback.name}
    if fallback.can_serve or not any(others.values()):
        return _all_to(fallback)
    if sum(others.values()) != WHOLE:  # edited externally, so use the largest share
        return Routes(weights={max(others, key=lambda name: others[name]): WHOLE})
    return Routes(weights=others, mirror=listed.mirror)


def _all_to(fallback: Fallback) -> Routes:
    return Routes(weights={fallback.name: WHOLE})


def to_percents(weights: Mapping[str, int]) -> dict[str, int]:
    """Return the weights as percentages of their sum.

    Raises:
        ValueError: The percentages are not whole numbers. Rounding could hide a route mismatch.
    """
    total = sum(weights.values())
    if weights and not total:
        raise ValueError(f"all weights are 0: {', '.join(weights)}")
    if any(weight * WHOLE % total for weight in weights.values()):
        shown = ", ".join(f"{name} {weight}" for name, weight in weights.items())
        raise ValueError(f"the weights {shown} are not whole percentages of their sum, {total}")
    return {name: weight * WHOLE // total for name, weight in weights.items()}
