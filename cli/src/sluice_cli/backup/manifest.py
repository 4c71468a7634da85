"""What a backup says of itself: who wrote it, and size and checksum of each file."""

import hashlib
import json
from typing import Any, Final

from packaging.version import Version
from pydantic import AwareDatetime, BaseModel, ConfigDict, Field

from sluice_cli.backup.errors import BackupError, DamagedError
from sluice_cli.backup.part import Part
from sluice_cli.backup.repository import MANIFEST
from sluice_cli.version import read_version

FORMAT: Final = 1
"""Grows when an earlier program would misread a backup."""
_VITAL: Final = ("ModelDeployment", "objects")
"""Counts that fall to none where an installation was lost, or a name is mistyped."""


class NewerError(BackupError):
    """A later Sluice wrote the backup."""


class Contents(BaseModel):
    """What a file holds."""

    model_config = ConfigDict(frozen=True)

    counts: dict[str, int] = {}
    """Objects by kind, or tables."""
    bucket: str = ""
    postgresql: int = 0
    """Major version of the server that was dumped."""
    schema_version: str = ""
    """Of the tables of the ledger or of MLflow."""
    relations: int = 0
    """Tables and indexes of a database, partitions included."""


class File(Contents):
    """One file of a backup."""

    name: str = Field(pattern=r"^\w[\w.-]*$")
    part: Part
    size: int
    sha256: str


class Manifest(BaseModel):
    """One complete backup."""

    model_config = ConfigDict(frozen=True)

    format: int = FORMAT
    version: str
    """Of Sluice."""
    name: str
    started_at: AwareDatetime
    finished_at: AwareDatetime
    files: tuple[File, ...]

    @property
    def size(self) -> int:
        """Bytes of all files."""
        return sum(file.size for file in self.files)

    def list_lacks(self, older: "Manifest") -> list[str]:
        """Files, deployments and objects of which the older backup has some, and this one none."""
        counts = {file.name: file.counts for file in self.files}
        lacks = [file.name for file in older.files if file.name not in counts]
        return lacks + [
            f"{what} in {file.name}"
            for file in older.files
            for what in _VITAL
            if file.name in counts and file.counts.get(what) and not counts[file.name].get(what)
        ]


def dump_manifest(manifest: Manifest) -> bytes:
    """JSON, with a checksum of its own."""
    fields = manifest.model_dump(mode="json")
    return json.dumps(fields | {"sha256": _hash(fields)}, indent=2).encode()


def parse_manifest(name: str, text: bytes) -> Manifest:
    """The version is read first: a later format need not have our fields.

    Raises:
        NewerError: A later Sluice wrote it.
        DamagedError: It is not as it was written.
    """
    try:
        fields = json.loads(text)
        if fields["format"] > FORMAT or Version(fields["version"]) > Version(read_version()):
            raise NewerError(
                f"Backup {name} is from a newer version: Sluice {fields['version']} wrote it in"
                f" format {fields['format']}, and this is {read_version()} with format {FORMAT}."
                f" Use Sluice {fields['version']} or later",
                code="BackupTooNew",
            )
        if fields.pop("sha256") != _hash(fields):
            raise DamagedError(
                name, f"{MANIFEST} does not match its checksum", code="ChecksumMismatch"
            )
        return Manifest.model_validate(fields | {"name": name})
    except (ValueError, KeyError, TypeError) as unreadable:
        raise DamagedError(
            name, f"{MANIFEST} cannot be read", code="InvalidManifest"
        ) from unreadable


def _hash(fields: dict[str, Any]) -> str:
    return hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).hexdigest()
