"""Access to one namespace's part of the audit log, for users who have no token of the ledger."""

import io
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from zipfile import ZIP_DEFLATED, ZipFile

from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.audit import AuditEntry, AuditKind

from sluice.services.audit_trail.dossier import DossierOptions, export_dossier
from sluice.services.audit_trail.history import name_digests
from sluice.services.audit_trail.questions import EntryFilter, build_query, select_entries
from sluice.services.audit_trail.results import AuditGap
from sluice.services.audit_trail.trail import AuditSource, open_trail
from sluice.services.installation.access import Right
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target

READ_AUDIT_LOG: Final = Right(
    verb="get", kind=MODEL_DEPLOYMENT, subresource="audit", role="sluice-auditor"
)
KINDS: Final = tuple(map(str, AuditKind))


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryPage:
    """Entries, newest first, and the gaps in the period that was requested."""

    entries: Sequence[AuditEntry]
    older: int | None
    """The cursor of the next page, if there is one."""
    gaps: Sequence[AuditGap]
    models: Mapping[str, str]
    """The name of each digest's model."""


def confine(target: Target) -> AuditSource:
    """Return a source that has only the entries of the target's namespace."""
    return AuditSource(
        target=target,
        workspace=choose_installation(target).find_workspace(),
        namespace=target.namespace,
    )


def can_read_whole_log(target: Target) -> bool:
    """Return whether the log can be verified. The console's Pod reads one namespace at a time."""
    return target.backends is None


def read_entry_page(source: AuditSource, wanted: EntryFilter, cursor: int = 0) -> EntryPage:
    """Return up to `wanted.limit` entries, starting at the cursor of an earlier page."""
    with open_trail(source) as trail:
        entries: Sequence[AuditEntry]
        if wanted.model or trail.ledger is None:
            found = select_entries(trail, replace(wanted, limit=0), cursor)
            entries = found[: wanted.limit or None]
            older = next((one.sequence for one in found[len(entries) :]), None)
        else:
            page = trail.ledger.read_audit(build_query(wanted), cursor)
            entries, older = page.entries, page.cursor if page.more and page.cursor else None
        gaps = trail.list_gaps(wanted.since, wanted.until)
        models = name_digests(one for each in trail.histories.values() for one in each.entries)
    return EntryPage(
        entries=entries,
        older=older,
        models=models,
        gaps=[one for one in gaps if not wanted.name or one.deployment in {"", wanted.name}],
    )


def archive_dossier(source: AuditSource, name: str) -> bytes:
    """Return a dossier as a ZIP file. A confined source may not read the whole log to copy it."""
    with TemporaryDirectory(prefix="sluice-") as scratch:
        folder = Path(scratch, "dossier")
        options = DossierOptions(name=name, folder=folder, zone=UTC, with_log=not source.namespace)
        dossier = export_dossier(source, options)
        with ZipFile(content := io.BytesIO(), "w", ZIP_DEFLATED) as archive:
            for file in dossier.files:
                archive.write(folder / file, f"{name}-dossier/{file}")
    return content.getvalue()
