"""Which traffic may be asked for now, given who can answer. Pure.

Who gains traffic must be able to answer; who loses it is not asked. Seldon would send the whole
traffic of a deployment to its default if one candidate in the list could not answer.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from sluice_operator.errors import UnsupportedRoutingError
from sluice_operator.seldon.observed import ObservedObjects
from sluice_operator.types import DesiredTraffic, Routes

WHOLE = 100
NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


def require_supported(deployment: str, routing: DesiredTraffic) -> None:
    """Make sure that Seldon, of either generation, can carry a routing.

    Raises:
        UnsupportedRoutingError: It cannot; the message says why.
    """
    for name in (deployment, *(revision.name for revision in routing.revisions)):
        if not NAME.fullmatch(name):
            raise UnsupportedRoutingError(
                f"name {name!r}: not a DNS label; use lower-case letters, digits and hyphens",
                code="InvalidName",
            )
    if any(revision.name == deployment for revision in routing.revisions):
        raise UnsupportedRoutingError(
            f"{deployment}: a revision bears the deployment's own name, which users call",
            code="RevisionNameConflict",
        )
    for field, percent in (("weight", routing.weight), ("mirror", routing.mirror)):
        if not 0 <= percent <= WHOLE:
            raise UnsupportedRoutingError(
                f"{field}: {percent} is not between 0 and 100", code="PercentOutOfRange"
            )
        if percent and (routing.candidate is None or routing.stable is None):
            raise UnsupportedRoutingError(
                f"{field}: {percent} percent of nothing; it takes a stable revision and a"
                " candidate",
                code="MissingRevision",
            )
    if routing.weight and routing.mirror:
        raise UnsupportedRoutingError(
            f"weight {routing.weight} and mirror {routing.mirror} at once: Seldon names a revision"
            " either as candidate or as mirror; put a step `mirror: {percent: 0}` before setWeight",
            code="WeightWithMirror",
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Fallback:
    """Who takes everything while stable cannot."""

    name: str
    can_serve: bool = False
    """Whether it answers with stable's model, so that it may take traffic away from others."""


def safe_routes(routing: DesiredTraffic, seen: ObservedObjects, fallback: Fallback) -> Routes:
    """The traffic to ask for now.

    A candidate that cannot answer keeps at most what it has. A stable that has traffic already
    takes back more of it whether it answers or not: waiting would leave a harmful candidate.
    """
    listed = seen.requested_routes or Routes()
    if routing.stable is None:
        return listed if seen.requested_routes else _all_to(fallback)
    stable, weight, mirror = routing.stable.name, routing.weight, routing.mirror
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
    """Stable has no traffic and cannot take any: who has it keeps it, unless one can step in."""
    others = {name: share for name, share in listed.weights.items() if name != fallback.name}
    if fallback.can_serve or not any(others.values()):
        return _all_to(fallback)
    if sum(others.values()) != WHOLE:  # somebody wrote into the list: the largest share it is
        return Routes(weights={max(others, key=lambda name: others[name]): WHOLE})
    return Routes(weights=others, mirror=listed.mirror)


def _all_to(fallback: Fallback) -> Routes:
    return Routes(weights={fallback.name: WHOLE})


def to_percents(weights: Mapping[str, int]) -> dict[str, int]:
    """The weights in percent of their sum.

    Raises:
        ValueError: They are no whole percents; rounding could make drift look like the wanted
            traffic.
    """
    total = sum(weights.values())
    if weights and not total:
        raise ValueError(f"no revision has any weight: {', '.join(weights)}")
    if any(weight * WHOLE % total for weight in weights.values()):
        shown = ", ".join(f"{name} {weight}" for name, weight in weights.items())
        raise ValueError(f"weights {shown} are no whole percents of {total}")
    return {name: weight * WHOLE // total for name, weight in weights.items()}
