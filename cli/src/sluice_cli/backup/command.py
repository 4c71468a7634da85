"""The `sluice backup` subcommands, which open the stores and print the results."""

import signal
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from rich.markup import escape
from rich.table import Table
from sluice.services.backup.buckets import BucketStore
from sluice.services.backup.catalog import (
    LATEST,
    Backup,
    Entry,
    build_name,
    list_backups,
    open_backup,
)
from sluice.services.backup.cluster import ClusterStore
from sluice.services.backup.database import DatabaseStore
from sluice.services.backup.errors import BackupError
from sluice.services.backup.manifest import File, Manifest
from sluice.services.backup.part import Part
from sluice.services.backup.procedure import Pruned, create_backup, expire_backups, restore_backup
from sluice.services.backup.repository import BucketRepository, Repository, open_repository
from sluice.services.backup.saved_objects import ROLE
from sluice.services.backup.store import Store
from sluice.services.backup.streams import format_size
from sluice.services.backup.verification import verify_backup
from sluice.services.backup.verification_record import Verification, read_verification
from sluice.services.backup.verify_method import Method
from sluice_kube.client import ClientOptions, KubernetesClient
from sluice_kube.login import login

from sluice_cli.commands.options import Output
from sluice_cli.output import console, err_console, print_json, print_line, print_warning

CREATED = "Backup {name} is complete"
RESTORED = "Backup {name} is restored"


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """The location of each part of an installation, as given on the command line."""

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
            return ClusterStore(cluster, self.namespaces, print_warning)
        if part is Part.BUCKETS:
            if not bucket:
                raise BackupError(
                    "Specify the buckets with --bucket, or pass --skip buckets",
                    code="MissingOption",
                )
            return BucketStore(bucket)
        if not self.databases[part]:
            raise BackupError(
                f"Specify the database with --{part} URL, or pass --skip {part}",
                code="MissingOption",
            )
        named = [url for one, url in self.databases.items() if one not in self.skipped]
        if named.count(self.databases[part]) > 1:
            raise BackupError(
                "--ledger and --mlflow point to the same database, but each service has its own;"
                " check both URLs",
                code="SharedDatabase",
            )
        return DatabaseStore(part, self.databases[part])


def create(
    location: str,
    installation: Installation,
    keep: int | None,
    method: Method | None,
    output: Output,
) -> None:
    """Create a backup, verify it if there is a method, then delete all but the newest `keep`."""
    repository = open_repository(location)
    buckets = tuple(dict.fromkeys(installation.buckets)) or ("",)
    stores = [
        installation.open_store(part, bucket)
        for part in Part
        if part not in installation.skipped
        for bucket in (buckets if part is Part.BUCKETS else ("",))
    ]
    _check_stores(repository, stores)
    with _exit_on_sigterm():
        manifest = create_backup(repository, stores, _now, _report)
    backup = Backup(repository=repository, manifest=manifest, report=_report)
    if output is not Output.JSON:
        seconds = (manifest.finished_at - manifest.started_at).total_seconds()
        size = format_size(manifest.size)
        print_line(f"{CREATED.format(name=manifest.name)}: {size}, {seconds:.0f} s")
    verification = _verify(backup, method) if method else None
    is_verified = verification is not None
    pruned = expire_backups(backup, keep, _now(), is_verified=is_verified) if keep else Pruned()
    _warn_about_pruning(pruned)
    if output is Output.JSON:
        verified = {"verification": _describe_verification(verification)}
        print_json(_describe(manifest) | verified | asdict(pruned))
        return
    if verification:
        _print_verification(backup.name, verification)
    for name in pruned.deleted:
        print_line(f"Deleted backup {name}")


def show(location: str, max_age_hours: float | None, output: Output) -> None:
    """List the backups.

    Raises:
        BackupError: No complete backup is recent enough.
    """
    entries = list_backups(open_repository(location))
    if output is Output.JSON:
        print_json([_describe_entry(entry) for entry in entries])
    elif entries:
        console.print(_build_table(entries))
    else:
        print_line(escape(f"There are no backups at {location}"))
    if max_age_hours is not None:
        limit = _now() - timedelta(hours=max_age_hours)
        whole = (one.manifest for one in entries if one.is_usable)
        if not any(one and one.started_at >= limit for one in whole):
            raise BackupError(
                f"No complete backup was created in the last {max_age_hours:g}"
                f" hour{'' if max_age_hours == 1 else 's'}{_describe_failures(entries, limit)}",
                code="NoRecentBackup",
            )


def verify(location: str, name: str, method: Method, output: Output) -> None:
    """Verify a backup, and print which kind of verification was done."""
    backup = open_backup(open_repository(location), name, _report)
    verification = _verify(backup, method)
    if output is Output.JSON:
        verified = {"verification": _describe_verification(verification)}
        print_json(_describe(backup.manifest) | verified)
    else:
        _print_verification(backup.name, verification)


def restore(location: str, name: str, installation: Installation, output: Output) -> None:
    """Restore all parts that are not skipped."""
    backup = open_backup(open_repository(location), name, _report)
    last = read_verification(backup.repository, backup.name)
    if name == LATEST and last and not last.passed:
        raise BackupError(
            f"The latest backup, {backup.name}, failed its verification; choose another one from"
            " `sluice backup list`, or name this one to restore it anyway",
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
            f"Backup {backup.name} does not include {', '.join(absent)}; choose another backup, or"
            f" pass {' '.join(f'--skip {part}' for part in absent)}",
            code="PartNotInBackup",
        )
    with _exit_on_sigterm():
        results = restore_backup(backup, plan)
    if output is Output.JSON:
        files = [{"name": file, **asdict(result)} for file, result in results.items()]
        print_json({"name": backup.name, "files": files})
        return
    for file_name, result in results.items():
        print_line(f"{file_name}: {result.summary}")
        for note in result.notes:
            print_warning(note)
    print_line(RESTORED.format(name=backup.name))


def _check_stores(repository: Repository, stores: Sequence[Store]) -> None:
    if not stores:
        raise BackupError(
            "All parts are skipped; there is nothing to back up", code="AllPartsSkipped"
        )
    copied = {store.bucket.address for store in stores if isinstance(store, BucketStore)}
    if isinstance(repository, BucketRepository) and repository.bucket.address in copied:
        raise BackupError(
            f"Cannot keep backups in the bucket {repository.bucket.name}, which is itself backed"
            " up; use another bucket, preferably in another object store",
            code="InvalidBackupLocation",
        )


@contextmanager
def _exit_on_sigterm() -> Iterator[None]:
    """Exit on SIGTERM, which PID 1 in a container would ignore until killed without cleanup."""
    before = signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


def _now() -> datetime:
    return datetime.now(UTC)


def _report(line: str) -> None:
    err_console.print(line, markup=False, soft_wrap=True)


def _describe(manifest: Manifest) -> dict[str, Any]:
    return manifest.model_dump(mode="json") | {"size": manifest.size}


def _describe_entry(entry: Entry) -> dict[str, Any]:
    details = _describe(entry.manifest) if entry.manifest else {}
    details |= {"problem": str(entry.problem)} if entry.problem else {}
    details |= {"verification": _describe_verification(entry.verification)}
    return {"name": entry.name, "state": entry.state.value} | details


def _describe_verification(verification: Verification | None) -> dict[str, Any] | None:
    return verification.model_dump(mode="json") if verification else None


def _describe_failures(entries: Sequence[Entry], limit: datetime) -> str:
    failed = [e.name for e in entries if e.has_failed and e.name >= build_name(limit)]
    return f", except for {failed[-1]}, which failed its verification" if failed else ""


def _print_verification(name: str, verification: Verification) -> None:
    if verification.method == "checksum":
        print_line(f"Backup {name} is intact: its checksums match, but no database was restored")
    elif all(database.rows_compared for database in verification.databases):
        print_line(f"Backup {name} is intact: its databases were restored, and row counts match")
    else:
        print_line(f"Backup {name} is intact: its databases were restored, without comparing rows")


def _verify(backup: Backup, method: Method) -> Verification:
    with _exit_on_sigterm():
        verification = verify_backup(backup, method, _now)
    if verification.problem:
        print_warning(f"Only the checksums were verified. {verification.problem}")
    return verification


def _warn_about_pruning(pruned: Pruned) -> None:
    for name, reason in pruned.refused.items():
        print_warning(
            f"Backup {name} was not deleted, and the next backup will try again. This is expected"
            f" while a retention policy protects it. {reason}"
        )
    if pruned.versions_remain:
        print_warning(
            "The bucket is versioned, so deleted backups use storage until a lifecycle rule"
            " expires their noncurrent versions"
        )


def _build_table(entries: Sequence[Entry]) -> Table:
    columns = ("NAME", "STATE", "VERSION", "SIZE", "PARTS", "VERIFIED")
    table = Table(*columns, box=None, pad_edge=False)
    for entry in entries:
        details: tuple[str, ...] = ()
        if manifest := entry.manifest:
            parts = ", ".join(dict.fromkeys(file.part for file in manifest.files))
            method = entry.verification.method if entry.verification else "no"
            verified = "failed" if entry.has_failed else method
            details = manifest.version, format_size(manifest.size), parts, verified
        table.add_row(entry.name, entry.state.value, *details)
    return table
