"""Uploads a project's local sources to a folder that is named after their content.

A run therefore reads exactly the files that were on this machine. It cannot see files of an earlier
upload that have since been deleted, or those of another user with the same project name.
"""

import hashlib
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from sluice_components.errors import ProjectError, SourceError
from sluice_components.ingest.source_file import find_files, join_address, upload_file
from sluice_components.ingest.source_kind import find_kind
from sluice_components.project.config import Project
from sluice_components.project.source import Source
from sluice_components.table.file import TableFile

_BLOCK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalSources:
    """The files of a project that exist only on this machine."""

    name: str
    """The name of the project."""
    files: Mapping[str, TableFile]
    """The files by their path, which is absolute or relative to the project."""

    def locate(self, root: str) -> str:
        """Return the project's folder below `root`, deep enough for any `..` to stay inside."""
        digest = hashlib.sha256()
        for path, file in sorted(self.files.items()):
            digest.update(f"{path}\0{file.size}\0".encode())
            with file.open() as content:
                while block := content.read(_BLOCK_BYTES):
                    digest.update(block)
        depth = max((path.split("/").count("..") for path in self.files), default=0)
        return f"{root.rstrip('/')}/{self.name}/{digest.hexdigest()[:16]}" + "/_" * depth

    def find_missing(self, base: str) -> Iterator[tuple[TableFile, str]]:
        """Yield each file that is not in the upload folder yet, with its URI."""
        for path, file in self.files.items():
            uri = join_address(base, path)
            if not _exists(uri, file.size):
                yield file, uri


def find_local_sources(project: Project, folder: Path) -> LocalSources:
    """List the local files of a project.

    Raises:
        SourceError: A source does not exist.
        ProjectError: A source is a SQLite database or has versions, so Pods cannot read a copy.
    """
    reject_local_tables(project, folder)
    return LocalSources(name=project.name, files=list_local_files(project, folder))


def find_named_files(paths: Sequence[Path]) -> LocalSources:
    """List files without a project. They keep their places relative to each other.

    Raises:
        SourceError: A file does not exist.
    """
    absolute = [Path(os.path.abspath(one)) for one in paths]  # noqa: PTH100 - a link keeps its name
    folder = Path(os.path.commonpath([one.parent for one in absolute]))
    files: dict[str, TableFile] = {}
    for path in absolute:
        files |= _list_files(folder, str(path.relative_to(folder)))
    return LocalSources(name="files", files=files)


def list_local_files(project: Project, folder: Path) -> dict[str, TableFile]:
    """Return the files of the local sources that have no versions, by their path.

    Raises:
        SourceError: A source does not exist.
        ProjectError: A source is a SQLite database.
    """
    files, tables = dict[str, TableFile](), list_local_tables(project, folder)
    for source in project.sources:
        _reject_local_database(source)
        if source.is_local and source not in tables:
            files |= _list_files(folder, source.path)
    return files


def list_local_tables(project: Project, folder: Path) -> list[Source]:
    """Return the local Delta, Iceberg and DVC sources, whose history a copy would not include."""
    return [one for one in project.sources if one.is_local and find_kind(folder, one).has_versions]


def reject_local_tables(project: Project, folder: Path) -> None:
    """Check that no source has versions that exist only on this machine.

    Raises:
        ProjectError: There is such a source.
    """
    if tables := list_local_tables(project, folder):
        raise ProjectError(
            f"{tables[0].title}: Pods cannot read the versions of a local table",
            hint="copy the table's folder to an object store and use its URL or, for DVC, set"
            " `repo`",
            code="LocalPathInCluster",
        )


def upload_unchanged(file: TableFile, uri: str) -> None:
    """Upload a file, which must not change between its listing and the end of the upload.

    Raises:
        SourceError: The file has changed, or cannot be uploaded.
    """
    _require_unchanged(file)
    upload_file(file, uri)
    _require_unchanged(file)


def _require_unchanged(file: TableFile) -> None:
    now = Path(file.name).stat()
    if (now.st_size, now.st_mtime_ns) != (file.size, file.modified):
        raise SourceError(
            f"{file.name}: the file is being changed",
            hint="wait until it is written, and try again",
            code="IncompleteFile",
        )


def _list_files(folder: Path, path: str) -> dict[str, TableFile]:
    files = {Path(file.name): file for file in find_files(join_address(folder, path))}
    if Path(path).is_absolute():
        return {str(name): file for name, file in files.items()}
    return {str(name.relative_to(folder)): file for name, file in files.items()}


def _exists(uri: str, size: int) -> bool:
    try:
        return any(file.name == uri and file.size == size for file in find_files(uri))
    except SourceError as error:
        if error.code != "FileNotFound":
            raise
        return False


def _reject_local_database(source: Source) -> None:
    if source.path.startswith(("sqlite://", "sqlite+")):
        raise ProjectError(
            f"{source.title}: Pods cannot read a local database",
            hint="export the table to a file",
            code="LocalPathInCluster",
        )
