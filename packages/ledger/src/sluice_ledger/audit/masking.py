"""Masked copies, which keep who decided what when a subject is erased from a reason.

The original is redacted, because its hash covers the reason. Only the ledger makes the copy, so a
token that may erase cannot change anything else.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from sluice_ledger.audit.entries import AuditEntry, AuditEvent, AuditKind
from sluice_ledger.mentions import Mentions

LEDGER_WRITER: Final = "ledger"
_KINDS: Final = frozenset(
    {
        AuditKind.APPROVAL,
        AuditKind.OVERRIDE,
        AuditKind.ACTION,
        AuditKind.VERDICT,
        AuditKind.CLEARANCE,
    }
)


def name_masked_copy(sequence: int) -> str:
    """Return the ID of the copy of an entry."""
    return f"masked-{sequence}"


def build_masked_copy(entry: AuditEntry, mentions: Mentions) -> AuditEvent | None:
    """Return the copy, if it differs. An edited entry gets none, which would conceal the edit."""
    if entry.kind not in _KINDS or entry.is_changed:
        return None
    if (data := mentions.mask_fields(entry.data)) == entry.data:
        return None
    return replace(entry.to_event(), id=name_masked_copy(entry.sequence), data=data)


def merge_masked_copies(entries: Iterable[AuditEntry]) -> list[AuditEntry]:
    """Put each copy in the place of its original. The entries must be in the order of the log."""
    merged: list[AuditEntry] = []
    places: dict[str, int] = {}
    for entry in entries:
        place = places.get(entry.id) if entry.writer == LEDGER_WRITER else None
        if place is None:
            place = len(merged)
            merged.append(entry)
        else:
            merged[place] = replace(
                merged[place], actor=entry.actor, data=entry.data, is_redacted=entry.is_redacted
            )
        if entry.is_redacted:
            places[name_masked_copy(entry.sequence)] = place
    return merged
