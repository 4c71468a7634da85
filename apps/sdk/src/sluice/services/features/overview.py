"""The feature views and streams of one namespace, without the values of any entity."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from threading import Lock
from typing import Any, Final

from sluice_components.materialize.views import OnlineView, drop_repeats
from sluice_components.predict.job import ModelChoice
from sluice_core.api.serving import TOPIC_FIELDS
from sluice_core.governance.settings import read_serving_spec
from sluice_features.online import ViewStatus
from sluice_features.online.writer import read_clock
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of

from sluice.services.features.catalog import describe_views
from sluice.services.features.expiry import warn_if_expired
from sluice.services.features.inventory import (
    Inventory,
    ModelReader,
    Scope,
    add_deployments,
    take_inventory,
)
from sluice.services.features.results import FeatureView
from sluice.services.features.store_access import open_target_store
from sluice.services.installation.access import Access
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import Listener, listen
from sluice.services.rollouts.status import take_snapshot

__all__ = [
    "Inventory",
    "find_used_views",
    "list_streams",
    "list_view_rows",
    "read_copies",
]

MAX_CACHED_MODELS: Final = 2000
_pinned_views: Final[dict[tuple[str, str, str], list[OnlineView]]] = {}
"""The views by namespace, URI and digest. Each namespace may have its own registry."""
_pinned_lock: Final = Lock()


@dataclass(frozen=True, slots=True, kw_only=True)
class Copies:
    """The status of the stored views by digest, and the time at which it was read."""

    stored: Mapping[str, ViewStatus]
    now: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ViewRow:
    """A feature view, and what is known to be wrong with its copy."""

    view: FeatureView
    warnings: list[str]
    users: list[tuple[str, str]]
    """Each user of the view, with the name of its deployment, or "" for the project file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamRow:
    """A deployment with `spec.stream`. The fields are those of `sluice rollout get -o json`."""

    name: str
    topics: Mapping[str, str]
    lagging: bool | None = None
    message: str = "The consumers have not reported yet"
    replicas: int = 0
    workers: tuple[Mapping[str, Any], ...] = ()


class _CachingReader(ModelReader):
    def read(self, choice: ModelChoice) -> list[OnlineView]:  # type: ignore[explicit-override]
        key = (self._scope.target.namespace, choice.uri, choice.digest)
        if (views := _pinned_views.get(key)) is not None:
            return views
        views = super().read(choice)
        if choice.digest:
            with _pinned_lock:
                if len(_pinned_views) >= MAX_CACHED_MODELS:
                    del _pinned_views[next(iter(_pinned_views))]
                _pinned_views[key] = views
        return views


def find_used_views(target: Target) -> Inventory:
    """Return the views of a namespace's deployments, and in local mode also of the project."""
    scope = Scope(target=target, workspace=choose_installation(target).find_workspace())
    is_shared = target.traits.is_shared
    with open_registry(target, scope.workspace, None if is_shared else "") as registry:
        reader = _CachingReader(scope, registry)
        if not is_shared:
            return take_inventory(scope, registry, reader=reader)
        # The operator may have refused the model in a spec.
        add_deployments(found := Inventory(), target, reader, only_accepted=True)
        return found


def read_copies(target: Target, used: Inventory) -> Copies:
    """Read the online store. A cluster's is shared, so only the views in `used` are returned."""
    is_shared = target.traits.is_shared
    if is_shared and not used.views:
        return Copies(stored={}, now=read_clock())
    with open_target_store(target) as store:
        stored = {
            status.spec.digest: status
            for status in store.list_views()
            if status.spec.digest in used.users or not is_shared
        }
        return Copies(stored=stored, now=read_clock())


def list_view_rows(used: Inventory, copies: Copies | None) -> list[ViewRow]:
    """Return the views, starting with those that are in use but not up to date."""
    stored, now = (copies.stored, copies.now) if copies else ({}, 0)
    needed = {view.spec.digest: view for view in drop_repeats(used.views)}
    rows = []
    for view in describe_views(used, needed, stored, now):
        warnings = list(view.warnings)
        if view.digest in stored and view.used_by:
            with listen(Listener(warn=warnings.append)):
                warn_if_expired(stored[view.digest], now)
        # The store has only the text `POSITION: REASON`, and the reason can quote the record.
        position = view.last_skipped and view.last_skipped.partition(": ")[0]
        users = [(one, used.deployments[one]) for one in view.used_by]
        shown = replace(view, last_skipped=position)
        rows.append(ViewRow(view=shown, warnings=warnings, users=users))
    return sorted(
        rows, key=lambda row: (not row.view.used_by, row.view.state == "ok" and not row.warnings)
    )


def list_streams(access: Access, namespace: str) -> list[StreamRow]:
    """Return the deployments that have `spec.stream`: lagging ones first, then unknown ones."""
    target = access.select(namespace)
    bodies = access.list_objects(MODEL_DEPLOYMENT, namespace)
    rows = (
        _describe_stream(target, body) for body in bodies if read_serving_spec(body).get("stream")
    )
    return sorted(rows, key=lambda row: ((True, None, False).index(row.lagging), row.name))


def _describe_stream(target: Target, body: Object) -> StreamRow:
    stream = read_serving_spec(body)["stream"]
    topics = {name: stream[name] for name in TOPIC_FIELDS if stream.get(name)}
    row = StreamRow(name=name_of(body), topics=topics)
    try:
        found = take_snapshot(target, body).stream
    except (*KNOWN_ERRORS, KeyError, TypeError) as error:
        return replace(row, message=f"The status cannot be read: {format_message(error)}")
    if not found:
        return row
    fields = {name: found[name] for name in ("lagging", "message", "replicas")}
    return replace(row, workers=tuple(found["workers"]), **fields)
