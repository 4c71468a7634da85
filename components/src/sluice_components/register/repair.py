"""Restores a damaged package from other copies of its files.

Invariant: a file is used only if it has the SHA-256 that the registered digest covers, so a repair
never changes what a version predicts. Each file that it replaces or removes is kept in a folder
next to the package.
"""

import filecmp
import shlex
import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

from sluice_base.masking import hide_passwords
from sluice_base.text import Phrase, Text
from sluice_package.digest import MANIFEST, content_paths, sha256_of_file
from sluice_package.errors import (
    DamagedManifestError,
    DifferentContentError,
    NotAPackageError,
    PackageError,
)
from sluice_package.layout import SERVER_SETTINGS
from sluice_package.manifest import Manifest, read_manifest
from sluice_package.package import ModelPackage
from sluice_package.seal import finish_package

from sluice_components.credentials import strip_login
from sluice_components.errors import RegistrationError
from sluice_components.model_source import open_store
from sluice_components.registry import RegisteredVersion, connect, versions_with_digest
from sluice_components.registry_address import find_local_path, is_catalog, sqlite_file


class NoIntactCopyError(RegistrationError):
    """A file of a damaged package exists nowhere else."""


class UnreadableStoreError(RegistrationError):
    """A package cannot be downloaded, so its state is unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Repair:
    """The result of a repair."""

    digest: str
    was_damaged: bool = False
    kept: str = ""
    """The directory or URI with the files that were replaced or removed, if there were any."""


@contextmanager
def advise_repair(version: RegisteredVersion, registry: str) -> Iterator[None]:
    """Add the command that repairs a version to an error about its damaged package."""
    try:
        yield
    except (DamagedManifestError, DifferentContentError, NotAPackageError) as error:
        # Without a registered digest, only an intact manifest identifies the files.
        if is_catalog(registry) or not (version.digest or error.code == "ContentMismatch"):
            raise
        raise error.with_hint(format_repair_advice(version, registry)) from error


def format_repair_advice(version: RegisteredVersion, registry: str) -> str:
    """Return the advice to repair a version, with the complete command."""
    words = ["sluice", "package", "repair", f"models:/{version.name}/{version.version}"]
    store, note = sqlite_file(registry), ""
    if store is not None and store.name == "mlflow.db":
        words += ["--workspace", str(store.parent)]
    elif registry:
        words += ["--registry", strip_login(registry)]
        note = (
            ""
            if store
            else Text(
                " (for a cluster's registry, replace {--registry} {})",
                Phrase(cli="with -n NAMESPACE", python="with `Client(namespace=...)`"),
            )
        )
    return Text("to restore the registered package, run `{}`{}", shlex.join(words), note)


def repair_version(version: RegisteredVersion, registry: str, copies: Sequence[Path]) -> Repair:
    """Restore a version's package if it is damaged or missing.

    Args:
        version: The registered version.
        registry: The URI of its registry.
        copies: Package directories that may have intact copies of its files.

    Raises:
        NoIntactCopyError: A file is damaged in the package and in all copies. Nothing was changed.
        UnreadableStoreError: The package cannot be downloaded. Nothing was changed.
        RegistrationError: The location holds another package, or cannot be written.
    """
    place = find_local_path(version.source)
    if place is None:
        return _repair_in_store(version, registry, copies)
    if digest := _find_intact_digest(place, version.digest):
        return Repair(digest=digest)
    place, kept = place.resolve(), ""
    _require_own_location(version, registry, place)
    manifest, files = _collect_files(version, [place, *copies])
    with _explain_write_failure(version, OSError):
        place.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(prefix=".storing-", dir=place.parent) as scratch:
            made = _assemble(manifest, files, Path(scratch) / place.name)
            if place.exists():
                kept = mkdtemp(prefix=f"{place.name}.damaged-", dir=place.parent)
                place.rename(kept)
            made.rename(place)
    return Repair(digest=manifest.digest, was_damaged=True, kept=kept)


def _repair_in_store(version: RegisteredVersion, registry: str, copies: Sequence[Path]) -> Repair:
    """Replace single objects, because a store cannot swap folders. Intact ones are not written."""
    with TemporaryDirectory(prefix="sluice-repair-") as name:
        scratch = Path(name)
        stored = _download(version, registry, scratch)
        if digest := _find_intact_digest(stored, version.digest):
            return Repair(digest=digest)
        _require_own_location(version, registry, stored)
        manifest, files = _collect_files(version, [stored, *copies])
        made = _assemble(manifest, files, scratch / "restored")
        extra = sorted({*content_paths(stored)} - {*files})
        lost = {path: stored / path for path in (*extra, *_list_outdated(stored, made))}
        lost = {path: file for path, file in lost.items() if file.is_file()}
        kept = f"{version.source.rstrip('/')}.damaged-{uuid4().hex[:8]}" if lost else ""
        with _explain_write_failure(version, Exception):
            if lost:
                open_store(kept, registry).log_artifacts(str(_copy_files(lost, scratch / "kept")))
            store = open_store(version.source, registry)
            for path in extra:
                store.delete_artifacts(path)
        if extra:  # MLflow deletes by prefix or by URL, which can match other files too
            stored = _download(version, registry, scratch)
        with _explain_write_failure(version, Exception):
            _upload(store, made, _list_outdated(stored, made))
        # MLflow does not report the objects that S3 refuses to delete.
        stored = _download(version, registry, scratch)
        with _explain_write_failure(version, PackageError):
            ModelPackage.open(stored, manifest.digest)
    return Repair(digest=manifest.digest, was_damaged=True, kept=kept)


def _download(version: RegisteredVersion, registry: str, scratch: Path) -> Path:
    """Download a package into a new folder, which stays empty if the package is missing."""
    try:
        store = open_store(version.source, registry)
        return Path(store.download_artifacts("", mkdtemp(dir=scratch)))
    except Exception as error:  # each store's client has its own exception types
        raise UnreadableStoreError(
            hide_passwords(f"{version.source}: cannot download the package to check it: {error}")
            + "; check the credentials of the store, and try again",
            code="DownloadFailed",
        ) from error


def _list_outdated(stored: Path, made: Path) -> list[str]:
    """Return the paths to upload, with the manifest last. Existing server settings are kept."""
    settings = [] if (stored / SERVER_SETTINGS).is_file() else [SERVER_SETTINGS]
    return [
        path
        for path in (*sorted(content_paths(made)), *settings, MANIFEST)
        if not (
            (stored / path).is_file() and filecmp.cmp(stored / path, made / path, shallow=False)
        )
    ]


def _upload(store: Any, folder: Path, paths: Sequence[str]) -> None:
    for path in paths:
        store.log_artifact(str(folder / path), path.rpartition("/")[0] or None)


def _require_own_location(version: RegisteredVersion, registry: str, folder: Path) -> None:
    """Reject a location whose content other versions may be serving."""
    is_remote = find_local_path(version.source) is None
    nested = (file.parent for file in folder.rglob(MANIFEST) if file.parent != folder)
    if is_remote and not urlsplit(version.source).path.strip("/"):
        content = "is a whole bucket"
    elif any(_find_intact_digest(one, "") for one in nested):
        content = "has other packages in its subfolders"
    elif owner := _find_owner(version, registry, folder):
        content = f"holds the intact package of models:/{owner.name}/{owner.version}"
    else:
        return
    raise RegistrationError(
        f"models:/{version.name}/{version.version}: cannot repair the package, because"
        f" {hide_passwords(version.source)} {content}",
        hint="delete this version, and train or import the model again",
        code="SharedLocation",
    )


def _find_owner(
    version: RegisteredVersion, registry: str, folder: Path
) -> RegisteredVersion | None:
    digest = _find_intact_digest(folder, "")
    others = versions_with_digest(connect(registry), digest) if digest else ()
    return next((one for one in others if one.source == version.source), None)


def _find_intact_digest(folder: Path, expected: str) -> str:
    try:
        return ModelPackage.open(folder, expected or None).digest
    except (DamagedManifestError, DifferentContentError, NotAPackageError):
        return ""


def _collect_files(
    version: RegisteredVersion, folders: Sequence[Path]
) -> tuple[Manifest, dict[str, Path]]:
    """Return the version's manifest and an intact copy of each file. Its own folder is first."""
    own, manifests = folders[0], {}
    for folder in folders:
        with suppress(PackageError):
            manifests[folder] = read_manifest(folder)
    digest = version.digest or (manifests[own].digest if own in manifests else "")
    manifest = next((one for one in manifests.values() if one.digest == digest), None)
    if manifest is None:
        raise _build_no_copy_error(version, "its manifest")
    files = {}
    for path, sha256 in manifest.files.items():
        others = (folder for folder, one in manifests.items() if one.files.get(path) == sha256)
        found = (folder / path for folder in (own, *others) if _has_content(folder / path, sha256))
        if (file := next(found, None)) is None:
            raise _build_no_copy_error(version, path)
        files[path] = file
    return manifest, files


def _has_content(file: Path, sha256: str) -> bool:
    try:
        return file.is_file() and sha256_of_file(file) == sha256
    except OSError:
        return False


def _assemble(manifest: Manifest, files: Mapping[str, Path], to: Path) -> Path:
    finish_package(_copy_files(files, to))
    return ModelPackage.open(to, manifest.digest).folder


def _copy_files(files: Mapping[str, Path], to: Path) -> Path:
    for path, file in files.items():
        (to / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, to / path)
    return to


def _build_no_copy_error(version: RegisteredVersion, what: str) -> NoIntactCopyError:
    return NoIntactCopyError(
        f"models:/{version.name}/{version.version}: cannot repair the package, because no intact"
        f" copy of {what} was found",
        hint=Text(
            "pass a backup of the package with {--from} FOLDER, or train or import the model"
            " again, which restores this version if the inputs are unchanged"
        ),
    )


@contextmanager
def _explain_write_failure(version: RegisteredVersion, kind: type[Exception]) -> Iterator[None]:
    try:
        yield
    except kind as error:
        raise RegistrationError(
            hide_passwords(f"{version.source}: cannot write the restored package: {error}")
            + "; check that you have write access to this location",
            code="WriteFailed",
        ) from error
