"""Masks subjects in the reasons of the audit log."""

from collections.abc import Iterator, Sequence

from sluice_kube.errors import SluiceError
from sluice_ledger.audit import AuditEntry, AuditQuery, list_entries
from sluice_ledger.audit.masking import build_masked_copy
from sluice_ledger.audit.records import PERMANENT_KINDS
from sluice_ledger.audit.sql import MAX_REDACTED
from sluice_ledger.errors import LedgerError
from sluice_ledger.sqlite.store import SqliteLedger

from sluice.services.audit_log.access import open_audit_log
from sluice.services.audit_log.events import find_actor
from sluice.services.erasure.free_text.search import TextSearch
from sluice.services.erasure.ledger import open_erasure_ledger
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.installation.choice import choose_installation

_REFUSALS = ("Forbidden", "MissingScope", "LedgerTokenNotFound")


def erase_audit_log(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Replace entries with masked copies, and name those that may still have a subject."""
    if not choose_installation(erasure.target).has_ledger():
        return None
    try:
        entries = list(_find_entries(search))
    except (LedgerError, SluiceError) as error:
        if not error.code.endswith(_REFUSALS):
            raise
        what = "the reasons without an audit-token for all namespaces"
        return search.report({}, [search.describe_failure(what, error)])
    copies = [(one, build_masked_copy(one, search.distinctive)) for one in entries]
    masked = [one.sequence for one, copy in copies if copy]
    if masked and not erasure.dry_run:
        _mask(erasure, masked, sorted(search.found))
    kept = (one for one, copy in copies if not copy or search.test([copy.actor, copy.data]))
    return search.report({"masked_entries": len(masked)}, map(_describe, kept))


def _find_entries(search: TextSearch) -> Iterator[AuditEntry]:
    with open_audit_log(search.erasure.target) as ledger:
        for entry in list_entries(ledger.in_namespace(""), AuditQuery()):
            if entry.deployment:
                search.namespaces.add(entry.namespace)
            if search.test([entry.actor, entry.data]):
                yield entry


def _mask(erasure: Erasure, entries: Sequence[int], subjects: Sequence[str]) -> None:
    actor = find_actor(erasure.target)
    with open_erasure_ledger(erasure) as ledger:
        assert ledger is not None, "only a dry run has none"
        for start in range(0, len(entries), MAX_REDACTED):
            part, everywhere = entries[start : start + MAX_REDACTED], ledger.in_namespace("")
            everywhere.redact_audit(part, actor=actor, reason="Erasure", subjects=subjects)
        if isinstance(ledger, SqliteLedger):
            ledger.purge()


def _describe(entry: AuditEntry) -> str:
    remedy = f"check it with `sluice audit log`, then run `sluice audit redact {entry.sequence}`"
    if entry.kind in PERMANENT_KINDS:
        remedy = "verification needs this entry, so restrict who can read the log"
    where = f" in {entry.namespace}" if entry.namespace else ""
    return f"entry {entry.sequence} ({entry.kind}{where}) may name a subject; {remedy}"
