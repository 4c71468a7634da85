"""Names, lists, describes, opens, verifies and expires the backups in a repository.

The result of a backup's last verification is stored next to its manifest.
"""

import io
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from typing import IO, Any, Final, Literal

from pydantic import AwareDatetime, BaseModel, ConfigDict
from sluice_base.text import Text, format_size

from sluice.services.backup.errors import BackupError, DamagedError, MissingError, RefusedError
from sluice.services.backup.manifest import File, Manifest, NewerError, parse_manifest
from sluice.services.backup.repository import MANIFEST, Repository
from sluice.services.backup.streams import BLOCK_BYTES, Meter, MeteredReader, Report
from sluice.services.defaults import LATEST_BACKUP

LATEST: Final = LATEST_BACKUP
ABANDONED_AFTER: Final = timedelta(days=2)
"""An incomplete backup younger than this may still be in progress."""
_NAME: Final = re.compile(r"\d{8}-\d{6}-\d{3}")
_LONGEST_MANIFEST: Final = 16 << 20

RECORD: Final = "verification.json"
_LONGEST_RECORD: Final = 1 << 20

COLUMNS = ("NAME", "STATE", "VERSION", "SIZE", "PARTS", "VERIFIED")


class RestoredDump(BaseModel):
    """The contents of a database after a test restore."""

    model_config = ConfigDict(frozen=True)

    name: str
    tables: int
    rows: int
    rows_compared: bool
    """False for a backup from a release that did not record row counts."""


class Verification(BaseModel):
    """What was verified, and the result."""

    model_config = ConfigDict(frozen=True)

    method: Literal["restore", "checksum"]
    """`restore` only if the databases were restored, or if their restore failed."""
    passed: bool
    at: AwareDatetime
    problem: str = ""
    """The cause of the failure, or the reason why the databases were not restored."""
    databases: tuple[RestoredDump, ...] = ()


def read_verification(repository: Repository, backup: str) -> Verification | None:
    """Return a backup's last verification, or None if it has no readable record."""
    try:
        with repository.read(backup, RECORD) as source:
            return Verification.model_validate_json(source.read(_LONGEST_RECORD))
    except (MissingError, RefusedError, PermissionError, ValueError):
        return None


def write_verification(repository: Repository, backup: str, verification: Verification) -> None:
    """Record a verification. Matching checksums do not replace the result of a test restore."""
    if verification.passed and verification.method == "checksum":
        earlier = read_verification(repository, backup)
        if earlier and earlier.method == "restore":
            return
    with repository.write(backup, RECORD) as target:
        target.write(verification.model_dump_json(indent=2).encode())


class State(StrEnum):
    """The state of a backup, based on its manifest and file sizes."""

    COMPLETE = "complete"
    INCOMPLETE = "incomplete"
    DAMAGED = "damaged"
    NEWER = "newer"


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One backup in a listing."""

    name: str
    state: State
    manifest: Manifest | None = None
    problem: BackupError | None = None
    verification: Verification | None = None

    @property
    def has_failed(self) -> bool:
        """Whether its last verification failed."""
        return self.verification is not None and not self.verification.passed

    @property
    def is_usable(self) -> bool:
        """Whether it is complete and has not failed its verification."""
        return self.state is State.COMPLETE and not self.has_failed


@dataclass(frozen=True, slots=True, kw_only=True)
class Backup:
    """A complete backup, opened for reading."""

    repository: Repository
    manifest: Manifest
    report: Report

    @property
    def name(self) -> str:
        """The name of the backup's folder."""
        return self.manifest.name

    @contextmanager
    def read(self, file: File) -> Iterator[IO[bytes]]:
        """Open a file. Reading to its end raises `DamagedError` if it is corrupt."""
        meter = Meter(file.name, self.report)
        try:
            opened = self.repository.read(self.name, file.name)
        except MissingError as error:
            raise DamagedError(
                self.name, f"{file.name} is missing", code="BackupFileMissing"
            ) from error
        with opened as source:
            reader = MeteredReader(source, meter, lambda: self._compare(file, meter))
            yield io.BufferedReader(reader, BLOCK_BYTES)

    def verify(self, file: File) -> None:
        """Read a whole file to verify its size and checksum.

        Raises:
            DamagedError: The file does not match the manifest.
        """
        with self.read(file) as source:
            while source.read(BLOCK_BYTES):
                pass
        self.report(f"{file.name}: {format_size(file.size)}, checksum matches")

    def _compare(self, file: File, meter: Meter) -> None:
        if meter.size != file.size:
            raise DamagedError(
                self.name,
                f"{file.name} has {meter.size} bytes, not {file.size}",
                code="SizeMismatch",
            )
        if meter.sha256 != file.sha256:
            raise DamagedError(
                self.name, f"{file.name} does not match its checksum", code="ChecksumMismatch"
            )


def build_name(now: datetime) -> str:
    """Return a backup name from the UTC date, time and milliseconds, so that names sort by age."""
    return f"{now.astimezone(UTC):%Y%m%d-%H%M%S-%f}"[:-3]


def list_backups(repository: Repository) -> list[Entry]:
    """List the backups, oldest first. Folders that are not named like a backup are ignored."""
    names = sorted(filter(_NAME.fullmatch, repository.list_folders()))
    return [_read_entry(repository, name) for name in names]


def open_backup(repository: Repository, name: str, report: Report) -> Backup:
    """Open a backup by name. `latest` skips incomplete backups, but not damaged or newer ones.

    Raises:
        BackupError: The backup does not exist, or its manifest is missing or unusable.
    """
    entries = list_backups(repository)
    finished = [one for one in entries if one.state is not State.INCOMPLETE]
    found = finished[-1:] if name == LATEST else [one for one in entries if one.name == name]
    if not found:
        wanted = "complete backup" if name == LATEST else f"backup {name}"
        known = f"the newest is {finished[-1].name}" if finished else "check the location"
        raise BackupError(f"There is no {wanted}; {known}", code="BackupNotFound")
    if found[0].manifest is None:
        assert found[0].problem is not None, "only a backup with a problem has no manifest"
        raise found[0].problem
    for later in entries[entries.index(found[0]) + 1 :] if name == LATEST else ():
        report(f"Using backup {found[0].name}, because the newer {later.name} is incomplete")
    if (last := found[0].verification) and not last.passed:
        report(f"The verification on {last.at:%Y-%m-%d} failed: {last.problem}")
    return Backup(repository=repository, manifest=found[0].manifest, report=report)


def list_expired(entries: list[Entry], keep: int, now: datetime) -> list[str]:
    """Return abandoned backups and complete ones beyond `keep`, but never unreadable ones.

    A backup that failed its verification does not count towards `keep`.
    """
    kept = [one.name for one in entries if one.is_usable][-keep:]
    oldest = kept[0] if len(kept) == keep else ""
    replaced = [one.name for one in entries if one.state is State.COMPLETE and one.name < oldest]
    limit = build_name(now - ABANDONED_AFTER)
    abandoned = [one.name for one in entries if one.state is State.INCOMPLETE and one.name < limit]
    return sorted((*replaced, *abandoned))


def _read_entry(repository: Repository, name: str) -> Entry:
    try:
        with repository.read(name, MANIFEST) as source:
            manifest = parse_manifest(name, source.read(_LONGEST_MANIFEST))
    except MissingError:
        problem = BackupError(
            Text(
                "Backup {} is incomplete: it has no {}, so it was interrupted or is still being"
                " written. Choose another one from {sluice backup list}",
                name,
                MANIFEST,
            ),
            code="BackupIncomplete",
        )
        return Entry(name=name, state=State.INCOMPLETE, problem=problem)
    except NewerError as error:
        return Entry(name=name, state=State.NEWER, problem=error)
    except DamagedError as error:
        return Entry(name=name, state=State.DAMAGED, problem=error)
    sizes = repository.list_sizes(name)
    for file in manifest.files:
        if (size := sizes.get(file.name)) != file.size:
            if size is None:
                problem = DamagedError(name, f"{file.name} is missing", code="BackupFileMissing")
            else:
                cause = f"{file.name} has {size} bytes, not {file.size}"
                problem = DamagedError(name, cause, code="SizeMismatch")
            # Keep the manifest, because the other parts can still be restored.
            return Entry(name=name, state=State.DAMAGED, manifest=manifest, problem=problem)
    verification = read_verification(repository, name) if RECORD in sizes else None
    return Entry(name=name, state=State.COMPLETE, manifest=manifest, verification=verification)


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
