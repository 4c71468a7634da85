"""The steps of `sluice backup`: open the stores, then create, verify, prune or restore a backup."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import IO, cast

from sluice_base.text import Option, Text, format_size, join_texts
from sluice_base.version import VERSION
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.login import login

from sluice.services.backup.buckets import BucketStore
from sluice.services.backup.catalog import (
    LATEST,
    Backup,
    Entry,
    Verification,
    build_name,
    list_backups,
    list_expired,
    open_backup,
    read_verification,
)
from sluice.services.backup.choices import Method, Part
from sluice.services.backup.cluster import ROLE, ClusterStore
from sluice.services.backup.database import DatabaseStore
from sluice.services.backup.erasure_copy import FOLDER, ListCopy
from sluice.services.backup.erasures import ErasingStore, LedgerStore
from sluice.services.backup.errors import BackupError, RefusedError
from sluice.services.backup.manifest import File, Manifest, dump_manifest
from sluice.services.backup.repository import (
    MANIFEST,
    BucketRepository,
    Repository,
    open_repository,
)
from sluice.services.backup.store import Restored, Store
from sluice.services.backup.streams import Meter, MeteredWriter, Report
from sluice.services.backup.verification import verify_backup
from sluice.services.messages.notices import inform, warn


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


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """The location of each part of an installation."""

    databases: Mapping[Part, str]
    skipped: Sequence[Part]
    kubeconfig: Path | None
    context: str
    buckets: Sequence[str] = ()
    namespaces: Sequence[str] = ()

    def open_store(self, part: Part, bucket: str = "") -> Store:
        """Open a part's store. `--skip` is required to omit one, to avoid unnoticed gaps."""
        if part is Part.KUBERNETES:
            options = ClientOptions(field_manager="sluice-restore", read_seconds=60, role=ROLE)
            cluster = KubernetesClient(login(self.kubeconfig, self.context), options)
            return ClusterStore(cluster, self.namespaces, warn)
        if part is Part.BUCKETS:
            if not bucket:
                raise BackupError(
                    Text("Specify the buckets with {--bucket}, or pass {--skip buckets}"),
                    code="MissingOption",
                )
            return BucketStore(bucket)
        if not self.databases[part]:
            raise BackupError(
                Text(
                    "Specify the database with {}, or pass {}",
                    Option(f"--{part}", "URL"),
                    Option("--skip", str(part)),
                ),
                code="MissingOption",
            )
        named = [url for one, url in self.databases.items() if one not in self.skipped]
        if named.count(self.databases[part]) > 1:
            raise BackupError(
                Text(
                    "{--ledger} and {--mlflow} point to the same database, but each service has"
                    " its own"
                ),
                hint="check both URLs",
                code="SharedDatabase",
            )
        return (LedgerStore if part is Part.LEDGER else DatabaseStore)(part, self.databases[part])


def create(location: str, installation: Installation) -> Backup:
    """Back up all parts that are not skipped."""
    repository = open_repository(location)
    buckets = tuple(dict.fromkeys(installation.buckets)) or ("",)
    stores = [
        installation.open_store(part, bucket)
        for part in Part
        if part not in installation.skipped
        for bucket in (buckets if part is Part.BUCKETS else ("",))
    ]
    _check_stores(repository, stores)
    stores = [_add_erasures(one, repository, location) for one in stores]
    manifest = create_backup(repository, stores, _now, inform)
    return Backup(repository=repository, manifest=manifest, report=inform)


def copy_erasures(location: str, ledger: str) -> int:
    """Add the ledger's erasure list to its copy, and return the number of new subjects."""
    copy = ListCopy(open_repository(location), f"{location.rstrip('/')}/{FOLDER}")
    return ErasingStore(LedgerStore(Part.LEDGER, ledger), copy).copy_list()


def find(location: str, name: str) -> Backup:
    """Open a backup by its name, or the latest one."""
    return open_backup(open_repository(location), name, inform)


def list_entries(location: str) -> Sequence[Entry]:
    """List the backups, including incomplete ones."""
    return list_backups(open_repository(location))


def require_recent(entries: Sequence[Entry], hours: float) -> None:
    """Check that a usable backup is at most this old.

    Raises:
        BackupError: No complete backup is recent enough.
    """
    limit = _now() - timedelta(hours=hours)
    whole = (one.manifest for one in entries if one.is_usable)
    if not any(one and one.started_at >= limit for one in whole):
        raise BackupError(
            f"No complete backup was created in the last {hours:g}"
            f" hour{'' if hours == 1 else 's'}{_describe_failures(entries, limit)}",
            code="NoRecentBackup",
        )


def verify(backup: Backup, method: Method) -> Verification:
    """Verify a backup, and warn if its databases could not be restored."""
    verification = verify_backup(backup, method, _now)
    if verification.problem:
        warn(f"Only the checksums were verified. {verification.problem}")
    return verification


def verify_and_prune(
    backup: Backup, method: Method | None, keep: int | None
) -> tuple[Verification | None, Pruned]:
    """Verify a new backup if there is a method, then delete all but the newest `keep`, if set."""
    verification = verify(backup, method) if method else None
    pruned = expire_backups(backup, keep, _now(), is_verified=bool(method)) if keep else Pruned()
    _warn_about_pruning(pruned)
    return verification, pruned


def restore(
    location: str, name: str, installation: Installation
) -> tuple[str, Mapping[str, Restored]]:
    """Restore all parts that are not skipped. Return the backup's name and each file's result."""
    backup = find(location, name)
    last = read_verification(backup.repository, backup.name)
    if name == LATEST and last and not last.passed:
        raise BackupError(
            f"The latest backup, {backup.name}, failed its verification",
            hint=Text(
                "choose another one from {sluice backup list}, or name this one to restore it"
                " anyway"
            ),
            code="BackupFailedVerification",
        )
    plan: list[tuple[File, Store]] = [
        (file, installation.open_store(file.part, file.bucket))
        for file in backup.manifest.files
        if file.part not in installation.skipped
    ]
    if not plan:
        raise BackupError(
            f"All parts of backup {backup.name} are skipped; there is nothing to restore",
            code="AllPartsSkipped",
        )
    present = {file.part for file in backup.manifest.files}
    if absent := [part for part in Part if part not in {*present, *installation.skipped}]:
        raise BackupError(
            f"Backup {backup.name} does not include {', '.join(absent)}",
            hint="choose another backup, or pass "
            + join_texts(" ", (Option("--skip", str(part)) for part in absent)),
            code="PartNotInBackup",
        )
    plan = [(file, _add_erasures(one, backup.repository, location)) for file, one in plan]
    return backup.name, restore_backup(backup, plan)


def _add_erasures(store: Store, repository: Repository, location: str) -> Store:
    if isinstance(store, DatabaseStore) and store.part is Part.LEDGER:
        return ErasingStore(store, ListCopy(repository, f"{location.rstrip('/')}/{FOLDER}"))
    return store


def _check_stores(repository: Repository, stores: Sequence[Store]) -> None:
    if not stores:
        raise BackupError(
            "All parts are skipped; there is nothing to back up", code="AllPartsSkipped"
        )
    copied = {store.bucket.address for store in stores if isinstance(store, BucketStore)}
    if isinstance(repository, BucketRepository) and repository.bucket.address in copied:
        raise BackupError(
            f"Cannot keep backups in the bucket {repository.bucket.name}, which is itself backed"
            " up",
            hint="use another bucket, preferably in another object store",
            code="InvalidBackupLocation",
        )


def _now() -> datetime:
    return datetime.now(UTC)


def _describe_failures(entries: Sequence[Entry], limit: datetime) -> str:
    failed = [e.name for e in entries if e.has_failed and e.name >= build_name(limit)]
    return f", except for {failed[-1]}, which failed its verification" if failed else ""


def _warn_about_pruning(pruned: Pruned) -> None:
    for name, reason in pruned.refused.items():
        warn(
            f"Backup {name} was not deleted, and the next backup will try again. This is expected"
            f" while a retention policy protects it. {reason}"
        )
    if pruned.versions_remain:
        warn(
            "The bucket is versioned, so deleted backups use storage until a lifecycle rule"
            " expires their noncurrent versions"
        )
