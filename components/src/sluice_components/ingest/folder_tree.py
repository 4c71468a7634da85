"""Select the files of a folder or a glob pattern, on a local disk or in an object store."""

import os
import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from pyarrow.fs import FileInfo, FileSelector, FileSystem, FileType, LocalFileSystem

from sluice_components.errors import SourceError

_WILDCARD: Final = re.compile(r"[*?\[]")
_ANY_FOLDERS: Final = "**"
_NO_DATA: Final = re.compile(
    r"^[._]|^~\$|~$|_\$folder\$$|^(?:thumbs\.db|desktop\.ini)$", re.IGNORECASE
)
"""Hidden files, and the markers, locks and backups that Hadoop, Excel and editors leave."""
_PACKED: Final = re.compile(r"\.(gz|bz2|xz|zst|zip)$", re.IGNORECASE)
_PARTITION: Final = re.compile(r"_[^=]*=")
"""A partition folder, which is not hidden even if its column starts with an underscore."""


class FolderTree:
    """A view of a file system that lists each folder at most once."""

    def __init__(self, system: FileSystem) -> None:
        self.system = system
        self.is_local = isinstance(system, LocalFileSystem)
        self._listings = dict[str, dict[str, FileInfo]]()
        self._real_paths = dict[str, str]()

    def split_pattern(self, path: str) -> tuple[str, list[str]]:
        """Split a path into a folder and the pattern below it. Existing names are no patterns."""
        parts = path.rstrip("/").split("/")
        for place, part in enumerate(parts):
            if _WILDCARD.search(part) and not self.is_folder("/".join(parts[: place + 1])):
                root = "/".join(parts[:place]) or ("/" if place else ".")
                return root, [name for name in parts[place:] if name]
        return path.rstrip("/") or "/", []

    def select(self, root: str, pattern: Sequence[str]) -> dict[str, FileInfo]:
        """Return the matching files, and all files in matching folders, by path below `root`.

        Raises:
            SourceError: A link is broken, a name is not UTF-8, or a file would be read twice.
        """
        if not self.is_local and len(pattern) > 1:
            self._list_recursively(root)
        start = len(posixpath.join(root, ""))
        found = dict(self._match(root, pattern))
        if self.is_local:
            _require_distinct_files(found)
        _require_no_unpacked_copies(found)
        return {path[start:]: info for path, info in found.items()}

    def list_folder(self, folder: str) -> Mapping[str, FileInfo]:
        """Return a folder's entries by name, or nothing if it does not exist."""
        if folder not in self._listings:
            found = self.system.get_file_info(FileSelector(folder, allow_not_found=True))
            self._listings[folder] = dict(_iter_named(found))
        return self._listings[folder]

    def is_folder(self, path: str) -> bool:
        """Return whether a folder exists, without listing its parent."""
        parent, name = posixpath.split(path)
        listing = self._listings.get(parent)
        info = self.system.get_file_info(path) if listing is None else listing.get(name)
        return info is not None and info.type is FileType.Directory

    def _match(self, folder: str, pattern: Sequence[str]) -> Iterator[tuple[str, FileInfo]]:
        if not pattern and not self.is_local and folder not in self._listings:
            self._list_recursively(folder)
        self._require_first_visit(folder)
        first, *rest = pattern or ["*"]
        if first == _ANY_FOLDERS:
            yield from self._match(folder, rest)
            first, rest = "*", list(pattern)
        self._require_listed(folder, first, is_folder=bool(rest))
        for name, info in self.list_folder(folder).items():
            is_folder = info.type is FileType.Directory
            if not _matches(name, first, is_folder=is_folder):
                continue
            if is_folder:
                yield from self._match(posixpath.join(folder, name), rest)
            elif not rest and info.type is FileType.File:
                yield posixpath.join(folder, name), info

    def _list_recursively(self, root: str) -> None:
        """List all subfolders at once, because each listing in a store is a request."""
        self._listings.setdefault(root, {})
        selector = FileSelector(root, allow_not_found=True, recursive=True)
        for info in self.system.get_file_info(selector):
            folder, name = posixpath.split(info.path.rstrip("/"))
            self._listings.setdefault(folder, {})[name] = info
            while len(folder) > len(root):  # Google's listing omits folders without a marker
                path, (folder, name) = folder, posixpath.split(folder)
                self._listings.setdefault(folder, {})[name] = FileInfo(path, FileType.Directory)

    def _require_listed(self, folder: str, pattern: str, *, is_folder: bool) -> None:
        """Reject matches that the listing omits: broken links, and names that are not UTF-8."""
        if not self.is_local or not self.is_folder(folder):
            return
        for name in sorted(os.listdir(folder) - self.list_folder(folder).keys()):  # noqa: PTH208 - names
            path = Path(folder, name)
            if not _matches(name, pattern, is_folder=is_folder or path.is_dir()):
                continue
            if not is_folder or path.is_dir():
                require_utf8_path(str(path))
            if path.is_symlink() and not path.exists():
                raise SourceError(
                    f"{path}: this symbolic link leads to {path.readlink()}, which does not exist,"
                    " so its rows would be missing",
                    hint="restore that, or remove the link",
                    code="FileNotFound",
                )

    def _require_first_visit(self, folder: str) -> None:
        real = os.path.realpath(folder) if self.is_local else folder
        if (other := self._real_paths.setdefault(real, folder)) != folder:
            raise SourceError(
                f"{folder}: this is the same folder as {other}, so its rows would be read twice",
                hint="remove the symbolic link, or select the files with a pattern such as *.csv",
                code="DuplicateFolder",
            )


def require_utf8_path(path: str) -> None:
    """Check that Arrow can open a path.

    Raises:
        SourceError: A name in the path is not UTF-8.
    """
    shown = os.fsencode(path).decode(errors="backslashreplace")
    if shown != path:
        raise SourceError(
            f"{shown}: a name in this path is not valid UTF-8",
            hint="rename that file or folder",
            code="InvalidFileName",
        )


def _iter_named(entries: Iterable[FileInfo]) -> Iterator[tuple[str, FileInfo]]:
    for info in entries:
        with suppress(UnicodeDecodeError):  # an error only if the entry is selected
            yield info.base_name, info


def _require_distinct_files(paths: Collection[str]) -> None:
    """Reject a link to another file of the table. Links into a cache may share their target."""
    links = {path for path in paths if Path(path).is_symlink()}
    files = {os.path.realpath(path): path for path in paths if links and path not in links}
    for link in sorted(links):
        if other := files.get(os.path.realpath(link)):
            raise SourceError(
                f"{link}: this is the same file as {other}, so its rows would be read twice",
                hint="remove the symbolic link, or select the files with a pattern that excludes"
                " it",
                code="DuplicateFile",
            )


def _require_no_unpacked_copies(paths: Collection[str]) -> None:
    for path in sorted(paths):
        if (unpacked := _PACKED.sub("", path)) != path and unpacked in paths:
            raise SourceError(
                f"{path}: {posixpath.basename(unpacked)} appears to be its unpacked copy, so its"
                " rows would be read twice",
                hint="remove one, or select the files with a pattern",
                code="DuplicateFile",
            )


def would_read(source: str, file: str) -> bool:
    """Return whether a file, once it exists, is part of a file, folder or pattern source."""
    parts, names = source.rstrip("/").split("/"), file.split("/")
    for end in range(1, len(parts) + 1):  # as in `split_pattern`, existing names are no patterns
        is_literal = "://" not in source and Path("/".join(parts[:end])).exists()
        if is_literal and parts[:end] != names[:end]:
            return False
    return _covers(parts, names)


def _covers(pattern: Sequence[str], names: Sequence[str]) -> bool:
    if not names:
        return not pattern
    first, *rest = pattern or ["*"]
    if first == _ANY_FOLDERS:
        if _covers(rest, names):
            return True
        first, rest = "*", list(pattern)
    return _matches(names[0], first, is_folder=len(names) > 1) and _covers(rest, names[1:])


def _matches(name: str, pattern: str, *, is_folder: bool) -> bool:
    """Return whether a name is given literally, or is not hidden and matches the pattern."""
    is_hidden = _NO_DATA.search(name) and not (is_folder and _PARTITION.match(name))
    return name == pattern or (not is_hidden and fnmatchcase(name, pattern))
