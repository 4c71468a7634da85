"""The backup manifest: the Sluice version, and the size and checksum of each file."""

import hashlib
import json
from typing import Any, Final

from packaging.version import Version
from pydantic import AwareDatetime, BaseModel, ConfigDict, Field
from sluice_base.version import VERSION

from sluice.services.backup.choices import Part
from sluice.services.backup.errors import BackupError, DamagedError
from sluice.services.backup.repository import MANIFEST

FORMAT: Final = 1
"""The format version. Increment it when an older release would misread a backup."""
_VITAL: Final = ("ModelDeployment", "objects")
"""Counts that drop to zero when an installation is lost or a name is mistyped."""


class NewerError(BackupError):
    """The backup was written by a newer version of Sluice."""


class Contents(BaseModel):
    """A summary of the contents of a backup file."""

    model_config = ConfigDict(frozen=True)

    counts: dict[str, int] = {}
    """The number of objects by kind, or the number of tables."""
    bucket: str = ""
    postgresql: int = 0
    """Major version of the server that was dumped."""
    schema_version: str = ""
    """The schema version of the ledger or MLflow database."""
    relations: int = 0
    """The number of tables and indexes in a database, including partitions."""
    database_bytes: int = 0
    """The size of the database on disk, or 0 if it is unknown."""
    rows: dict[str, int] | None = None
    """The number of rows of each table in the dump's snapshot. Older backups do not have it."""
    excluded: tuple[str, ...] = ()
    """The tables of other roles that are not in the dump, because they could not be read."""


class File(Contents):
    """One file of a backup."""

    name: str = Field(pattern=r"^\w[\w.-]*$")
    part: Part
    size: int
    sha256: str


class Manifest(BaseModel):
    """The description of a complete backup."""

    model_config = ConfigDict(frozen=True)

    format: int = FORMAT
    version: str
    """The version of Sluice that wrote the backup."""
    name: str
    started_at: AwareDatetime
    finished_at: AwareDatetime
    files: tuple[File, ...]

    @property
    def size(self) -> int:
        """The total size of all files, in bytes."""
        return sum(file.size for file in self.files)

    def list_lacks(self, older: "Manifest") -> list[str]:
        """List the files, deployments and objects that `older` has and this backup wholly lacks."""
        counts = {file.name: file.counts for file in self.files}
        lacks = [file.name for file in older.files if file.name not in counts]
        return lacks + [
            f"{what} in {file.name}"
            for file in older.files
            for what in _VITAL
            if file.name in counts and file.counts.get(what) and not counts[file.name].get(what)
        ]


def dump_manifest(manifest: Manifest) -> bytes:
    """Serialize a manifest as JSON that includes its own checksum."""
    fields = manifest.model_dump(mode="json")
    return json.dumps(fields | {"sha256": _hash(fields)}, indent=2).encode()


def parse_manifest(name: str, text: bytes) -> Manifest:
    """Parse a manifest. The version is checked first, as a newer format may have other fields.

    Raises:
        NewerError: A newer version of Sluice wrote it.
        DamagedError: It is corrupt.
    """
    try:
        fields = json.loads(text)
        if fields["format"] > FORMAT or Version(fields["version"]) > Version(VERSION):
            raise NewerError(
                f"Backup {name} is from a newer version: Sluice {fields['version']} wrote it in"
                f" format {fields['format']}, and this is {VERSION} with format {FORMAT}."
                f" Use Sluice {fields['version']} or later",
                code="BackupTooNew",
            )
        if fields.pop("sha256") != _hash(fields):
            raise DamagedError(
                name, f"{MANIFEST} does not match its checksum", code="ChecksumMismatch"
            )
        return Manifest.model_validate(fields | {"name": name})
    except (ValueError, KeyError, TypeError) as error:
        raise DamagedError(name, f"{MANIFEST} cannot be read", code="InvalidManifest") from error


def _hash(fields: dict[str, Any]) -> str:
    return hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).hexdigest()
