"""Removes an unused object in two steps. No I/O.

It is marked first and deleted shortly afterwards. This lets in-flight requests finish, and an
operator that lost the lease in between finds that the object has changed.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

from sluice_base.times import parse_timestamp
from sluice_kube.resources import Kind, Object

from sluice_operator.backend.objects import UNUSED_ANNOTATION, annotation

DRAIN_TIME = timedelta(seconds=5)
"""The delay between the removal of a revision's last route and its deletion."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Removal:
    """An unused object: deleted now if `marked` is set, and marked otherwise."""

    kind: Kind
    body: Object
    marked: bool
    finalizer: str = ""
    """The finalizer to remove if the object is already being deleted."""


def plan_removal(kind: Kind, body: Object, now: datetime) -> Removal | None:
    """Return the next step for an unused object, or None while it drains."""
    since = parse_timestamp(annotation(body, UNUSED_ANNOTATION))
    if since is None or since > now:  # or the clock was set back
        return Removal(kind=kind, body=body, marked=False)
    return Removal(kind=kind, body=body, marked=True) if now - since >= DRAIN_TIME else None
