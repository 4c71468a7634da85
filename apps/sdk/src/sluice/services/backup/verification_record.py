"""The result of a backup's last verification, which is stored next to its manifest."""

from typing import Final, Literal

from pydantic import AwareDatetime, BaseModel, ConfigDict

from sluice.services.backup.errors import MissingError, RefusedError
from sluice.services.backup.repository import Repository

RECORD: Final = "verification.json"
_LONGEST_RECORD: Final = 1 << 20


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
