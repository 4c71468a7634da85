"""Decides which objects to delete, and when. No I/O.

A Model is deleted once neither the requested nor the reported routes name it. It is marked first
and deleted shortly afterwards. This lets in-flight requests finish, and an operator that lost the
lease in between finds that the object has changed.
"""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime, timedelta

from sluice_base.times import parse_timestamp
from sluice_kube.resources import (
    AUTOSCALER,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    Kind,
    Object,
    name_of,
)

from sluice_operator.seldon.objects import UNUSED_ANNOTATION, annotation, is_terminating
from sluice_operator.seldon.observed import Objects, ObservedObjects

DRAIN_TIME = timedelta(seconds=5)
"""The delay between the removal of a Model's last route and its deletion."""
SERVER_FINALIZER = "seldon.server.finalizer"


@dataclass(frozen=True, slots=True, kw_only=True)
class Removal:
    """An unused object: deleted now if `marked` is set, and marked otherwise."""

    kind: Kind
    body: Object
    marked: bool


def unused_objects(
    wanted: Collection[str], objects: Objects, seen: ObservedObjects, now: datetime
) -> tuple[Removal, ...]:
    """Return the objects to mark or delete. `wanted` names the entry Model and all revisions."""
    if seen.routes is None:
        return ()
    kept = _routed(seen) | set(wanted)
    unused = (
        (kind, body)
        for kind in (SELDON_MODEL, SELDON_SERVER)
        for body in objects.get(kind, ())
        if name_of(body) not in kept
    )
    steps = (
        _next_step(kind, body, now) for kind, body in unused if _can_delete(kind, body, objects)
    )
    return tuple(step for step in steps if step is not None)


def unused_autoscalers(scaled: Collection[str], objects: Objects) -> tuple[Removal, ...]:
    """Return the autoscalers not in `scaled`. They serve no requests, so they need no drain."""
    return tuple(
        Removal(kind=AUTOSCALER, body=body, marked=True)
        for body in objects.get(AUTOSCALER, ())
        if name_of(body) not in scaled and not is_terminating(body)
    )


def removals_on_delete(entry: str, objects: Objects, seen: ObservedObjects) -> tuple[Removal, ...]:
    """Return what to delete now for a deleted deployment: traffic first, then its models."""
    going = [
        (kind, body)
        for kind in objects
        for body in objects[kind]
        if _can_delete(kind, body, objects) and _has_no_route(kind, body, entry, objects, seen)
    ]
    return tuple(Removal(kind=kind, body=body, marked=True) for kind, body in going)


def _has_no_route(
    kind: Kind, body: Object, entry: str, objects: Objects, seen: ObservedObjects
) -> bool:
    """Return whether no remaining route leads to the object. Only Models have routes."""
    if kind != SELDON_MODEL:
        return True
    if objects.get(SELDON_EXPERIMENT) or seen.routes is None:
        return False
    routed = _routed(seen)
    return routed <= {entry} if name_of(body) == entry else name_of(body) not in routed


def _can_delete(kind: Kind, body: Object, objects: Objects) -> bool:
    """Return False for a Server whose Model still exists, or if the deletion is in progress."""
    if kind != SELDON_SERVER:
        return not is_terminating(body)
    has_model = any(name_of(model) == name_of(body) for model in objects.get(SELDON_MODEL, ()))
    return not has_model and (not is_terminating(body) or _is_held(body))


def _is_held(server: Object) -> bool:
    """Return whether Seldon keeps its finalizer because the Server's status counts a model.

    Seldon 2.6.0 updates that count only after an event of a Model, so it can stay wrong forever.
    """
    has_finalizer = SERVER_FINALIZER in (server["metadata"].get("finalizers") or ())
    return has_finalizer and bool((server.get("status") or {}).get("loadedModels"))


def _next_step(kind: Kind, body: Object, now: datetime) -> Removal | None:
    if is_terminating(body):
        return Removal(kind=kind, body=body, marked=True)
    since = parse_timestamp(annotation(body, UNUSED_ANNOTATION))
    if since is None or since > now:  # or the clock was set back
        return Removal(kind=kind, body=body, marked=False)
    return Removal(kind=kind, body=body, marked=True) if now - since >= DRAIN_TIME else None


def _routed(seen: ObservedObjects) -> set[str]:
    tables = [routes for routes in (seen.requested_routes, seen.routes) if routes is not None]
    return {name for routes in tables for name in (*routes.weights, *routes.mirror)}
