"""Describes backups as text and as JSON-compatible values."""

from typing import Any

from sluice_base.text import format_size

from sluice.services.backup.catalog import (
    Entry,
)
from sluice.services.backup.manifest import Manifest
from sluice.services.backup.verification_record import Verification

COLUMNS = ("NAME", "STATE", "VERSION", "SIZE", "PARTS", "VERIFIED")


def describe(manifest: Manifest, verification: Verification | None) -> dict[str, Any]:
    """Return a backup and its verification as JSON-compatible values."""
    return _describe_manifest(manifest) | _describe_verification(verification)


def describe_entry(entry: Entry) -> dict[str, Any]:
    """Return an entry of the list as JSON-compatible values."""
    details = _describe_manifest(entry.manifest) if entry.manifest else {}
    details |= {"problem": str(entry.problem)} if entry.problem else {}
    details |= _describe_verification(entry.verification)
    return {"name": entry.name, "state": entry.state.value} | details


def format_row(entry: Entry) -> tuple[str, ...]:
    """Return the cells under `COLUMNS`. An entry without a manifest has only the first two."""
    details: tuple[str, ...] = ()
    if manifest := entry.manifest:
        parts = ", ".join(dict.fromkeys(file.part for file in manifest.files))
        method = entry.verification.method if entry.verification else "no"
        verified = "failed" if entry.has_failed else method
        details = manifest.version, format_size(manifest.size), parts, verified
    return entry.name, entry.state.value, *details


def format_effort(manifest: Manifest) -> str:
    """Return the size of a backup, and how long its creation took."""
    seconds = (manifest.finished_at - manifest.started_at).total_seconds()
    return f"{format_size(manifest.size)}, {seconds:.0f} s"


def format_verification(name: str, verification: Verification) -> str:
    """Return which kind of verification a backup passed."""
    if verification.method == "checksum":
        return f"Backup {name} is intact: its checksums match, but no database was restored"
    if all(database.rows_compared for database in verification.databases):
        return f"Backup {name} is intact: its databases were restored, and row counts match"
    return f"Backup {name} is intact: its databases were restored, without comparing rows"


def _describe_manifest(manifest: Manifest) -> dict[str, Any]:
    return manifest.model_dump(mode="json") | {"size": manifest.size}


def _describe_verification(verification: Verification | None) -> dict[str, Any]:
    return {"verification": verification.model_dump(mode="json") if verification else None}
