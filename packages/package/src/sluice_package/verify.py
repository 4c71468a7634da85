"""Verifies a package against its manifest. Files are only hashed, never unpickled."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from sluice_package.digest import content_paths, sha256_of_file
from sluice_package.manifest import read_manifest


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
