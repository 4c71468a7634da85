"""Verifies the audit log of an installation, or a downloaded copy of it."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from sluice_ledger.audit.checkpoint import Checkpoint, PublicKey
from sluice_ledger.audit.copies import read_checkpoints
from sluice_ledger.audit.log_file import Selection, export_pages, read_log, write_log
from sluice_ledger.audit.records import LogPage
from sluice_ledger.audit.verify import AuditProblem, ProblemKind, verify_log
from sluice_ledger.errors import LedgerError
from sluice_package.atomic_write import replace_atomically

from sluice.services.audit_log.access import open_audit_log
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.local.checkpoints import CHECKPOINT_FILE
from sluice.services.installation.target import Target


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditVerification:
    """The result of verifying an audit log.

    Attributes:
        entries: The number of entries.
        redacted: The number of entries whose redaction the log records.
        signed: The number of entries that a validly signed checkpoint covers.
        confirmed: The number of entries that a checkpoint from outside the database covers.
        kept_in: Where those checkpoints were read from.
        key: The log's current public key, or an empty string if it has none.
        problems: The first 20 problems in the order of the log. Each has a `kind`, the first
            affected `entry` and a `message`.
        warnings: What the verification cannot show, and any restores and lost keys.
    """

    entries: int
    redacted: int
    signed: int
    confirmed: int
    kept_in: tuple[str, ...]
    key: str
    problems: tuple[AuditProblem, ...]
    warnings: tuple[str, ...]

    @property
    def passed(self) -> bool:
        """Whether no problem was found. Only the `confirmed` entries are known to be complete."""
        return not self.problems

    @property
    def is_unread(self) -> bool:
        """Whether the only problem is that no entry could be read."""
        return not self.entries and {one.kind for one in self.problems} == {ProblemKind.UNREADABLE}

    def to_dict(self) -> dict[str, Any]:
        """Return the result with the keys of `sluice audit verify -o json`."""
        return {"passed": self.passed, **asdict(self)}


def verify_audit_log(
    target: Target,
    url: str | None,
    file: Path | None,
    checkpoints: Sequence[Path],
    keys: Sequence[str],
) -> AuditVerification:
    """Verify a downloaded log if there is a file, or else that of the ledger."""
    if file:
        return verify_file(file, checkpoints, keys)
    return verify_installation(target, url, checkpoints, keys)


def verify_installation(
    target: Target,
    url: str | None = None,
    checkpoints: Sequence[Path] = (),
    keys: Sequence[str] = (),
) -> AuditVerification:
    """Verify a ledger's log against the files `checkpoints`, or else the installation's copies.

    Raises:
        LedgerError: The log cannot be read, or a checkpoint file or key is invalid.
    """
    # The checkpoints are read first, so that none is newer than the log.
    kept = (
        _read_files(checkpoints)
        if checkpoints or url
        else choose_installation(target).load_checkpoints()
    )
    notes = []
    if list(kept) == [str(target.home / CHECKPOINT_FILE)]:
        notes.append(
            "The only kept checkpoints are in the state directory, so truncation cannot be detected"
            " if they were rolled back too. Keep a copy elsewhere with"
            " `sluice audit checkpoint --to FILE`."
        )
    with open_audit_log(target, url) as ledger:
        return _verify(export_pages(ledger), kept, keys, notes)


def verify_file(file: Path, checkpoints: Sequence[Path], keys: Sequence[str]) -> AuditVerification:
    """Verify a downloaded log, without an installation.

    Raises:
        LedgerError: The file is not a log, or a checkpoint file or key is invalid.
    """
    return _verify(read_log(file), _read_files(checkpoints), keys, ())


def download_log(
    target: Target, url: str | None, file: Path, select: Selection | None = None
) -> int:
    """Write the log to a new file, and return the number of entries. See `write_log`.

    Raises:
        LedgerError: The log cannot be read, or the file exists or cannot be written.
    """
    if file.exists():
        raise LedgerError(f"{file} already exists", hint="choose another name", code="FileExists")
    with open_audit_log(target, url) as ledger:
        try:
            # An interrupted download must not look like a truncated log.
            with replace_atomically(file) as fresh, fresh.open("wb") as stream:
                return write_log(export_pages(ledger), stream, select)
        except OSError as error:
            raise LedgerError(
                f"{file}: cannot write the audit log: {error.strerror}", code="InvalidAuditLogFile"
            ) from error


def _read_files(files: Iterable[Path]) -> dict[str, list[Checkpoint]]:
    return {str(one): read_checkpoints(one) for one in files}


def _verify(
    pages: Iterable[LogPage],
    kept: Mapping[str, Sequence[Checkpoint]],
    keys: Sequence[str],
    notes: Sequence[str],
) -> AuditVerification:
    trusted = [PublicKey.parse(one.strip()) for one in keys]
    verdict = verify_log(pages, [one for found in kept.values() for one in found], trusted)
    return AuditVerification(
        entries=verdict.entries,
        redacted=verdict.redacted,
        signed=verdict.signed,
        confirmed=verdict.confirmed,
        kept_in=tuple(kept),
        key=verdict.key,
        problems=verdict.problems,
        warnings=(*verdict.warnings, *(() if verdict.problems else notes)),
    )
