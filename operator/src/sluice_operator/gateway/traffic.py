"""Decides which routes are safe to give to a gateway that splits traffic itself. No I/O."""

import re
from collections.abc import Collection

from sluice_core.errors import UnsupportedRoutingError
from sluice_core.types import DesiredTraffic, Routes

NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
WHOLE_PERCENT = 100


def require_supported(name: str, routing: DesiredTraffic) -> None:
    """Verify that this engine supports a routing.

    Raises:
        UnsupportedRoutingError: The routing is not supported. The message names the field.
    """
    require_valid_names(name, routing)
    require_percent("weight", routing.weight)
    require_percent("mirror", routing.mirror)


def require_valid_names(name: str, routing: DesiredTraffic) -> None:
    """Raise `UnsupportedRoutingError` unless the deployment and revision names are DNS labels."""
    for what in (name, *(revision.name for revision in routing.revisions)):
        if not NAME.fullmatch(what):
            raise UnsupportedRoutingError(
                f"name {what!r}: not a DNS label; use lower-case letters, digits and hyphens",
                code="InvalidName",
            )


def require_percent(field: str, percent: int) -> None:
    """Raise `UnsupportedRoutingError` unless a field is between 0 and 100."""
    if not 0 <= percent <= WHOLE_PERCENT:
        raise UnsupportedRoutingError(
            f"{field}: {percent} is not between 0 and 100", code="PercentOutOfRange"
        )


def revisions_gaining_traffic(wanted: Routes, present: Routes) -> frozenset[str]:
    """Return the revisions that will get traffic and currently have none."""
    return _routed_revisions(wanted) - _routed_revisions(present)


def revisions_not_ready(
    routing: DesiredTraffic, present: Routes, able: Collection[str]
) -> tuple[str, ...]:
    """Return the revisions that would gain traffic but are not ready.

    A stable revision that regains its own traffic is never included. See
    `DesiredTraffic.restores_stable`.
    """
    wanted = routing.routes
    gaining = {r for r, share in wanted.weights.items() if share > present.weights.get(r, 0)}
    gaining |= {r for r, share in wanted.mirror.items() if share > present.mirror.get(r, 0)}
    if routing.stable is not None and routing.restores_stable(present):
        gaining.discard(routing.stable.name)
    return tuple(sorted(gaining - set(able)))


def interim_routes(routing: DesiredTraffic, present: Routes, able: Collection[str]) -> Routes:
    """Return the routes to use while the desired ones are blocked: current, or stable only.

    If no revision has traffic, as after a restart, users must not wait for the candidate.
    """
    if present.weights or routing.stable is None or routing.stable.name not in able:
        return present
    return Routes(weights={routing.stable.name: WHOLE_PERCENT})


def is_routed(revision: str, tables: Collection[Routes]) -> bool:
    """Return whether any table routes to a revision, including by mirror or sticky rule."""
    return any(revision in _routed_revisions(routes) for routes in tables)


def _routed_revisions(routes: Routes) -> frozenset[str]:
    return frozenset(routes.weights) | frozenset(routes.mirror)
