"""The steps of creating, expiring and restoring backups."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import IO, cast

from sluice_base.text import format_size
from sluice_base.version import VERSION

from sluice.services.backup.catalog import Backup, build_name, list_backups, list_expired
from sluice.services.backup.errors import BackupError, RefusedError
from sluice.services.backup.manifest import File, Manifest, dump_manifest
from sluice.services.backup.part import Part
from sluice.services.backup.repository import MANIFEST, Repository
from sluice.services.backup.store import Restored, Store
from sluice.services.backup.streams import Meter, MeteredWriter, Report


@dataclass(frozen=True, slots=True, kw_only=True)
class Pruned:
    """The result of deleting old backups."""

    deleted: list[str] = field(default_factory=list)
    refused: dict[str, str] = field(default_factory=dict)
    """The store's reason for each backup that it did not delete, such as a retention policy."""
    versions_remain: bool = False
    """Whether the bucket still holds the deleted backups as noncurrent versions."""


def create_backup(
    repository: Repository, stores: Iterable[Store], clock: Callable[[], datetime], report: Report
) -> Manifest:
    """Back up each store, then write the manifest. On failure, delete the partial backup."""
    started_at = clock()
    name = build_name(started_at)
    ordered = sorted(stores, key=lambda store: list(Part).index(store.part))
    try:
        files = tuple(_copy(repository, name, store, report) for store in ordered)
        manifest = Manifest(
            version=VERSION,
            name=name,
            started_at=started_at,
            finished_at=clock(),
            files=files,
        )
        with repository.write(name, MANIFEST) as target:
            target.write(dump_manifest(manifest))
    except BaseException:
        with suppress(BackupError, OSError):
            repository.delete(name)
        raise
    return manifest


def expire_backups(backup: Backup, keep: int, now: datetime, *, is_verified: bool) -> Pruned:
    """Delete the backups that a new one replaces, after verifying its checksums if necessary."""
    entries, expired = list_backups(backup.repository), []
    due = set(list_expired(entries, keep, now)) - {backup.name}  # even if the clock was set back
    for entry in (one for one in entries if one.name in due):
        if lacks := entry.manifest and backup.manifest.list_lacks(entry.manifest):
            backup.report(
                f"Backup {entry.name} was not deleted, because the new backup has no"
                f" {', '.join(lacks)}; if that is intended, delete the old backup manually"
            )
        else:
            expired.append(entry.name)
    for file in backup.manifest.files if expired and not is_verified else ():
        backup.verify(file)
    return _delete(backup.repository, expired)


def restore_backup(backup: Backup, plan: Sequence[tuple[File, Store]]) -> dict[str, Restored]:
    """Restore a backup. All checksums and stores are checked before anything is changed."""
    for file, _ in plan:
        backup.verify(file)
    for file, store in plan:
        store.check(backup, file)
    results = {}
    for file, store in reversed(plan):
        backup.report(f"{file.name}: restoring")
        results[file.name] = store.restore(backup, file)
    for _, store in plan:
        store.finish()
    return results


def _delete(repository: Repository, names: Sequence[str]) -> Pruned:
    deleted, refused, versions_remain = [], {}, False
    for name in names:
        try:
            versions_remain |= repository.delete(name)
        except RefusedError as error:
            refused[name] = str(error)
        else:
            deleted.append(name)
    return Pruned(deleted=deleted, refused=refused, versions_remain=versions_remain)


def _copy(repository: Repository, name: str, store: Store, report: Report) -> File:
    meter = Meter(store.file_name, report)
    with repository.write(name, store.file_name) as target:
        contents = store.dump(cast("IO[bytes]", MeteredWriter(target, meter)))
    counts = "".join(f", {count} {what}" for what, count in contents.counts.items())
    report(f"{store.file_name}: {format_size(meter.size)}{counts}")
    if contents.excluded:
        names = ", ".join(contents.excluded)
        report(f"{store.file_name}: excluded the unreadable tables of other roles: {names}")
    return File(
        name=store.file_name,
        part=store.part,
        size=meter.size,
        sha256=meter.sha256,
        **contents.model_dump(),
    )
