"""Checks and records a fill that gives deployed models the values of another source."""

import json
from dataclasses import dataclass, replace

from sluice_components.materialize.relocation import relocate
from sluice_components.materialize.views import OnlineView
from sluice_core.governance.approvals import needs_approvals
from sluice_core.governance.settings import read_serving_spec
from sluice_features.errors import FeatureError
from sluice_features.online import OnlineStore, ViewStatus
from sluice_features.online.writer import check_source
from sluice_kube.resources import Object, name_of
from sluice_ledger.audit import AuditKind, derive_event_id

from sluice.services.audit_log.events import record_event
from sluice.services.features.inventory import Scope, list_served_views
from sluice.services.installation.target import Target


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceChange:
    """A fill that the audit log must show."""

    view: OnlineView
    before: ViewStatus
    is_same_place: bool
    """Whether the source is where it was, or has moved together with its project."""
    deployments: tuple[str, ...] = ()

    @property
    def sources(self) -> tuple[str, str]:
        """The old and the new source, each with its settings."""
        options = self.view.options if self.before.options is None else self.before.options
        return (
            f"{self.before.source} {options}".strip(),
            f"{self.view.address} {self.view.options}".strip(),
        )

    @property
    def is_replacement(self) -> bool:
        """Whether the source or its settings differ."""
        return len(set(self.sources)) > 1

    def record(self, target: Target) -> None:
        """Add an entry for each deployment that reads the view."""
        (old, new), spec = self.sources, self.view.spec
        data = {"view": spec.name, "definition": spec.digest, "previous": old, "source": new}
        data["check"] = "skipped" if self.view.allow_shrink else "passed"
        for name in self.deployments:
            event_id = derive_event_id(name, spec.digest, self.before.started_at, new)
            record_event(target, AuditKind.FEATURES, event_id, data=data, deployment=name)


def review_fill(
    scope: Scope, store: OnlineStore, view: OnlineView, *, replace_source: bool
) -> SourceChange | None:
    """Return what to record after the fill, or None for an ordinary one.

    Raises:
        FeatureError: The source has changed without confirmation, or without a required approval.
    """
    if (before := store.status(view.spec)) is None:
        return None
    moved = relocate(store, view, before)
    view = view.locate(moved.base)
    change = SourceChange(
        view=view, before=before, is_same_place=view.address in {before.source, moved.source}
    )
    if not (change.is_same_place or replace_source):
        check_source(moved, view.address)
    if not (change.is_replacement or view.allow_shrink):
        return None
    users = []
    for body, found in list_served_views(scope):
        own = [one for one in found.views if one.spec.digest == view.spec.digest]
        if own or any(gap.is_required for gap in found.gaps):
            _require_approval(body, change, own)
            users.append(name_of(body))
    return replace(change, deployments=tuple(users))


def _require_approval(body: Object, change: SourceChange, packaged: list[OnlineView]) -> None:
    governance, view = (body.get("status") or {}).get("governance") or {}, change.view
    names = (one["name"] for one in governance.get("requirements", ()))
    if not (
        change.is_replacement
        and governance
        and (needs_approvals(names) or not governance["riskClass"])
    ):
        return
    is_known_place = change.is_same_place or replace(view, base="/").address == view.address
    if is_known_place and any(one.source == view.source for one in packaged):
        return  # the approval of the model covers the source that it was trained with
    entries = [{"view": view.spec.name, "source": one} for one in change.sources]
    if entries[1] not in read_serving_spec(body).get("governance", {}).get("featureSources", ()):
        raise FeatureError(
            f"view {view.spec.name} was not filled, because {name_of(body)} is not approved for the"
            f" source {change.sources[1]}",
            hint="add the following to its spec.governance, obtain the approvals, and fill again."
            " The first entry lets you return to the current source:"
            f" featureSources: {json.dumps(entries, ensure_ascii=False)}",
            code="FeatureSourceUnapproved",
        )
