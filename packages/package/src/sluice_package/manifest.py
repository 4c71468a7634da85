"""The manifest with the SHA-256 of every file in a package, and its verification.

Verification only hashes files, and never unpickles them.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Self

from pydantic import BaseModel, ConfigDict, Field, ValidationError, model_validator

from sluice_package.digest import MANIFEST, content_paths, digest_of_files, sha256_of_file
from sluice_package.errors import DamagedManifestError, NotAPackageError, UnsupportedFormatError
from sluice_package.layout import VIEWS

FORMAT_VERSION = 1
"""The format of a package without feature views."""
VIEWS_FORMAT_VERSION = 2
"""The format of a package with views. Older servers refuse it, as they cannot look up features."""

SHA256 = re.compile(r"[0-9a-f]{64}")


class Manifest(BaseModel):
    """The content of `manifest.json`, validated so that its paths are safe to open."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True)

    format: int
    digest: str
    files: dict[str, str] = Field(min_length=1)

    @model_validator(mode="after")
    def _holds_together(self) -> Self:
        for path, sha256 in self.files.items():
            _check_path(path)
            if not SHA256.fullmatch(sha256):
                raise ValueError(f"files[{path!r}] is not a hexadecimal sha256: {sha256!r}")
        if digest_of_files(self.files) != self.digest:
            raise ValueError(f"digest {self.digest!r} does not match the listed files")
        return self


def manifest_of(files: dict[str, str]) -> Manifest:
    """Build the manifest from the hexadecimal SHA-256 of each file."""
    version = VIEWS_FORMAT_VERSION if VIEWS in files else FORMAT_VERSION
    return Manifest(format=version, digest=digest_of_files(files), files=files)


def read_manifest(folder: Path) -> Manifest:
    """Return the manifest of the package in the folder.

    Raises:
        NotAPackageError: The folder has no manifest.
        UnsupportedFormatError: Another version of Sluice wrote it.
        DamagedManifestError: It is not JSON, is incomplete, lists a path outside the package,
            or has a digest that does not match its files.
    """
    path = folder / MANIFEST
    document = _load_json_object(path)
    _check_format(path, document)
    try:
        return Manifest.model_validate(document)
    except ValidationError as error:
        first = error.errors()[0]
        where = ".".join(str(part) for part in first["loc"])
        raise _damaged_error(path, f"{where}: {first['msg']}".removeprefix(": ")) from error


def _load_json_object(path: Path) -> dict[str, object]:
    try:
        document = json.loads(path.read_bytes())
    except (FileNotFoundError, NotADirectoryError) as error:
        raise NotAPackageError(
            f"{path.parent}: not a model package, because {MANIFEST} is missing",
            hint="specify the directory of a package",
        ) from error
    except (OSError, ValueError, RecursionError) as error:
        raise _damaged_error(path, str(error)) from error
    if not isinstance(document, dict):
        raise _damaged_error(path, "not a JSON object")
    return document


def _check_format(path: Path, document: dict[str, object]) -> None:
    found = document.get("format")
    if isinstance(found, int) and found not in {FORMAT_VERSION, VIEWS_FORMAT_VERSION}:
        raise UnsupportedFormatError(
            f"{path}: the package has format {found}, but this version of Sluice reads"
            f" {FORMAT_VERSION} and {VIEWS_FORMAT_VERSION}",
            hint="package the model again with this version, or use the version that wrote it",
        )


def _check_path(path: str) -> None:
    pure = PurePosixPath(path)
    plain = pure.as_posix() == path and not pure.is_absolute() and ".." not in pure.parts
    if not plain or "\0" in path or "\\" in path or path in {MANIFEST, "."}:
        raise ValueError(
            f"files lists {path!r}, which is not a plain relative path inside the package"
        )


def _damaged_error(path: Path, problem: str) -> DamagedManifestError:
    return DamagedManifestError(
        f"{path}: the manifest is corrupt ({problem})", hint="download or build the package again"
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """The result of comparing a package with its manifest."""

    digest: str
    """The digest stated in the manifest."""
    difference: str | None
    """The first difference in path order, prefixed with the path. None if the package is intact."""


def verify(folder: Path | str) -> Verification:
    """Compare every file with the manifest, up to the first difference.

    Raises:
        NotAPackageError: The folder has no manifest.
        UnsupportedFormatError: The package has an unsupported format.
        DamagedManifestError: The manifest itself cannot be trusted.
    """
    manifest = read_manifest(Path(folder))
    return Verification(
        digest=manifest.digest, difference=find_first_difference(Path(folder), manifest.files)
    )


def find_first_difference(root: Path, files: Mapping[str, str]) -> str | None:
    """Describe the first difference, in path order, from the expected files and their hashes."""
    paths = sorted({*files, *content_paths(root)})
    problems = (_check_file(root, path, files.get(path)) for path in paths)
    return next((problem for problem in problems if problem is not None), None)


def _check_file(root: Path, path: str, expected: str | None) -> str | None:
    file = root / path
    if expected is None:
        return f"{path}: not in the manifest"
    if _has_link(root, path):
        return f"{path}: a symbolic link instead of a regular file"
    if not file.is_file():
        return f"{path}: missing"
    return _check_content(file, path, expected)


def _has_link(root: Path, path: str) -> bool:
    file = root / path
    inside = (file, *(parent for parent in file.parents if root in parent.parents))
    return any(place.is_symlink() for place in inside)


def _check_content(file: Path, path: str, expected: str) -> str | None:
    try:
        found = sha256_of_file(file)
    except OSError as error:
        return f"{path}: cannot be read ({error.strerror})"
    if found == expected:
        return None
    return f"{path}: content differs from the manifest (sha256 {found[:12]}…, not {expected[:12]}…)"
