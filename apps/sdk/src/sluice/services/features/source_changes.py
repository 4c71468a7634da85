"""Checks and records a fill that gives deployed models the values of another source."""

import json
from dataclasses import dataclass

from sluice_components.materialize.relocation import relocate
from sluice_components.materialize.views import OnlineView
from sluice_core.governance.assessment import needs_approvals
from sluice_core.governance.settings import read_serving_spec
from sluice_features.errors import FeatureError
from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.writer import check_source
from sluice_kube.resources import Object, name_of
from sluice_ledger.audit import AuditKind, derive_event_id

from sluice.services.audit_log.events import record_event
from sluice.services.features.inventory import Scope, list_readers
from sluice.services.installation.target import Target


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceChange:
    """A fill that the audit log must show."""

    view: OnlineView
    before: ViewStatus
    deployments: tuple[str, ...]

    def record(self, target: Target) -> None:
        """Add an entry for each deployment that reads the view."""
        old, new, spec = self.before.source, self.view.address, self.view.spec
        data = {"view": spec.name, "definition": spec.digest, "previous": old, "source": new}
        data["check"] = "skipped" if self.view.allow_shrink else "passed"
        for name in self.deployments:
            event_id = derive_event_id(name, spec.digest, self.before.started_at, new)
            record_event(target, AuditKind.FEATURES, event_id, data=data, deployment=name)


def review_fill(
    scope: Scope, store: OnlineStore, view: OnlineView, *, replace_source: bool
) -> SourceChange | None:
    """Return what to record after the fill, or None for an ordinary one.

    A view's digest covers its source as the project states it, so only the location can differ.

    Raises:
        FeatureError: The source has changed without confirmation, or without a required approval.
    """
    if (before := store.status(view.spec)) is None:
        return None
    moved = relocate(store, view, before)
    view = view.locate(moved.base)
    is_replaced = view.address not in {before.source, moved.source}
    if is_replaced and not replace_source:
        check_source(moved, view.address)
    if view.address == before.source and not view.allow_shrink:
        return None
    users = list(list_readers(scope, view.spec.digest))
    for body in users if is_replaced else ():
        _require_approval(body, view, moved.source)
    return SourceChange(view=view, before=before, deployments=tuple(map(name_of, users)))


def _require_approval(body: Object, view: OnlineView, current: str) -> None:
    governance = (body.get("status") or {}).get("governance") or {}
    names = (one["name"] for one in governance.get("requirements", ()))
    if not needs_approvals(names):
        return
    entries = [{"view": view.spec.name, "source": one} for one in (current, view.address)]
    if entries[1] not in read_serving_spec(body).get("governance", {}).get("featureSources", ()):
        raise FeatureError(
            f"view {view.spec.name} was not filled, because {name_of(body)} is not approved for the"
            f" source {view.address}",
            hint="add the following to its spec.governance, obtain the approvals, and fill again."
            " The first entry lets you return to the current source:"
            f" featureSources: {json.dumps(entries, ensure_ascii=False)}",
            code="FeatureSourceUnapproved",
        )
