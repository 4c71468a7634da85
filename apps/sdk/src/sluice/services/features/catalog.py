"""Lists the views with their freshness and users, and deletes the unused ones."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta

from sluice_components.materialize.views import OnlineView, drop_repeats, list_project_views
from sluice_components.registry_address import sqlite_file
from sluice_features.errors import FeatureError
from sluice_features.online import ViewStatus
from sluice_features.online.writer import drop_abandoned_fills, read_clock

from sluice.services.features.arguments import parse_length
from sluice.services.features.expiry import warn_if_expired
from sluice.services.features.inventory import (
    Inventory,
    Scope,
    open_scope_registry,
    take_inventory,
)
from sluice.services.features.results import FeatureView, describe_view
from sluice.services.features.store_access import open_target_store
from sluice.services.impact.models import read_registry
from sluice.services.messages.notices import warn


def list_features(scope: Scope) -> list[FeatureView]:
    """Return the views of the project, of the deployed and registered models, and of the store."""
    with open_target_store(scope.target, scope.store) as store:
        stored = {status.spec.digest: status for status in store.list_views()}
        now = read_clock()  # before the inventory, whose duration is not part of a copy's age
    with open_scope_registry(scope) as registry:
        found = take_inventory(scope, registry)
        needed = {view.spec.digest: view for view in drop_repeats(found.views)}
        with found.record_gap("models"):
            _add_registered(found, registry.uri)
    for gap in found.gaps:
        warn(gap.message)
    for status in (stored[digest] for digest in needed if digest in stored):
        warn_if_expired(status, now)
    return describe_views(found, needed, stored, now)


def describe_views(
    found: Inventory, needed: Mapping[str, OnlineView], stored: Mapping[str, ViewStatus], now: int
) -> list[FeatureView]:
    """Describe the views that are in use or stored. Both mappings are by digest."""
    views = {digest: describe_view(one.spec, one, now) for digest, one in stored.items()}
    for view in drop_repeats(found.views):
        digest = view.spec.digest
        lag = needed[digest].max_lag if digest in needed else None
        described = describe_view(view.spec, stored.get(digest), now, owner=view.owner, max_lag=lag)
        views[digest] = replace(described, used_by=tuple(found.users[digest]))
    return sorted(views.values(), key=lambda view: (view.name, view.digest not in needed))


def prune_features(
    scope: Scope, unused_for: timedelta | str, *, dry_run: bool = False
) -> list[FeatureView]:
    """Delete and return the copies that neither the project nor a deployment needs.

    A copy that was filled within `unused_for` stays, because another project may share the store.

    Raises:
        FeatureError: The views of the project or of a deployed model are unknown.
    """
    now, grace = read_clock(), parse_length(unused_for)
    with open_scope_registry(scope) as registry:
        found = take_inventory(scope, registry)
    for gap in found.gaps:
        if gap.is_required or gap.code != "ModelVersionNotFound":
            raise FeatureError(
                "nothing was deleted, because the views in use are not all known: " + gap.message,
                code="ViewUsersUnknown",
            )
    with open_target_store(scope.target, scope.store) as store:
        unused = [
            status
            for status in store.list_views()
            if status.spec.digest not in found.users and status.written_at <= now - grace
        ]
        if not dry_run:
            drop_abandoned_fills(store.backend, now)
            for status in unused:
                store.drop(status.spec.digest)
    return [describe_view(status.spec, status, now) for status in unused]


def _add_registered(found: Inventory, uri: str) -> None:
    if (file := sqlite_file(uri)) and not file.exists():  # connecting would create it
        return
    for model in read_registry(uri):
        if model.project:
            views = list_project_views(model.project, "")
            used = [view for view in views if not model.dropped.issuperset(view.spec.features)]
            found.add(model.uri, used)
