"""Compares an attempt's journal with the hashes that the operator has written to the audit log."""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from sluice_core.text import format_count
from sluice_kube.errors import SluiceError
from sluice_ledger.audit import AuditEntry, AuditKind, AuditQuery, list_entries
from sluice_ledger.errors import LedgerError

from sluice.services.audit_log.access import open_audit_log
from sluice.services.history.source import ReplayedAttempt, load_attempt
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target


def verify_attempt(source: Target | Path, name: str, attempt: int) -> ReplayedAttempt:
    """Load an attempt, with what the audit log confirms or contradicts if it can be read.

    Raises:
        SpecError: The record does not exist or is incomplete.
        JournalError: The record is corrupt.
    """
    if isinstance(source, Path) or not name:
        return load_attempt(source, name, attempt)
    entries = _read_links(source, name)  # before the record, which can then only be newer
    record = load_attempt(source, name, attempt)
    return _compare(record, [one for one in entries if one.data.get("attempt") == record.attempt])


def _read_links(target: Target, name: str) -> list[AuditEntry]:
    try:
        namespace = choose_installation(target).open_rollouts().namespace
        query = AuditQuery(namespace=namespace, deployment=name, kinds=(AuditKind.RECORD,))
        with open_audit_log(target) as ledger:
            return list(list_entries(ledger, query))
    except (LedgerError, SluiceError, OSError):  # `describe_proof` then claims no confirmation
        return []


def _compare(record: ReplayedAttempt, entries: Sequence[AuditEntry]) -> ReplayedAttempt:
    numbers = {one.link: number for number, one in enumerate(record.replay, start=1)}
    moments = [one.seen.now for one in record.replay]
    confirmed, mismatches = 0, {}
    for entry in entries:
        place = bisect_right(moments, entry.time)
        if number := numbers.get(entry.data.get("link", "")):
            confirmed = max(confirmed, number)
        # An earlier entry is about an expired page, or about a deleted deployment of the same name.
        elif entry.time > moments[0] and not _has_expired(record, place):
            mismatches[place] = (
                f"audit log entry {entry.sequence} has the hash of another journal up to"
                f" {entry.time:%Y-%m-%d %H:%M:%S}, so this one was rewritten, truncated, or"
                " restored from an older backup"
            )
    return replace(record, confirmed=confirmed, mismatches={**mismatches, **record.mismatches})


def _has_expired(record: ReplayedAttempt, number: int) -> bool:
    """Return whether a gap follows a decision after the attempt's end, where pages expire too."""
    if number == len(record.replay) or not record.replay[number].resumed:
        return False
    history = record.replay[number - 1].decision.status.history
    return any(one.number == record.attempt for one in history)


def describe_proof(record: ReplayedAttempt) -> str:
    """Return what the audit log adds to the verification of a record that matches, or ""."""
    total = len(record.replay)
    if record.confirmed:
        return f"the audit log confirms the first {record.confirmed:,} of {total:,} decisions"
    if unproven := sum(one.recorded is not None for one in record.replay):
        return (
            "no audit log confirms this record, so a rewrite of its hashes together with"
            f" {format_count(unproven, 'decision')} would not be detected"
        )
    return ""
