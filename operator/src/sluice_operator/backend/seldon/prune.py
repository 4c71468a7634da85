"""Decides which objects to delete, and when. No I/O.

A Model is deleted once neither the requested nor the reported routes name it.
"""

from collections.abc import Collection
from datetime import datetime

from sluice_kube.resources import (
    AUTOSCALER,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    Kind,
    Object,
    name_of,
    status_of,
)

from sluice_operator.backend.objects import Removal, is_terminating, plan_removal
from sluice_operator.backend.observed import Objects, ObservedObjects

SERVER_FINALIZER = "seldon.server.finalizer"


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
        _delete_now(kind, body) if is_terminating(body) else plan_removal(kind, body, now)
        for kind, body in unused
        if _can_delete(kind, body, objects)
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
    return tuple(_delete_now(kind, body) for kind, body in going)


def _delete_now(kind: Kind, body: Object) -> Removal:
    return Removal(kind=kind, body=body, marked=True, finalizer=SERVER_FINALIZER)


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
    return has_finalizer and bool(status_of(server).get("loadedModels"))


def _routed(seen: ObservedObjects) -> set[str]:
    tables = [routes for routes in (seen.requested_routes, seen.routes) if routes is not None]
    return {name for routes in tables for name in (*routes.weights, *routes.mirror)}
