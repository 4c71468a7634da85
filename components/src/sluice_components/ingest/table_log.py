"""Detect table formats whose log determines which files and rows are current.

Their folders also hold deleted, replaced and uncommitted rows, so the files are not the table.
"""

import json
import os
import posixpath
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from sluice_components.ingest.folder_tree import FolderTree

_LOGS: Final = (
    ("Delta Lake", "_delta_log", ""),
    ("Apache Hudi", ".hoodie", ""),
    ("Spark Structured Streaming", "_spark_metadata", ""),
    ("Apache Iceberg", "metadata", r".*\.metadata\.json(\.gz)?|version-hint\.text|snap-.*\.avro"),
    ("Apache Paimon", "snapshot", r"snapshot-\d+"),
    ("Lance", "_versions", r".*\.manifest"),
)
"""Each format, its log folder, and a file in that folder if the folder's name is a common one."""
_PATHS: Final = {
    "DuckLake": re.compile(r"\.ducklake\.files/|(^|/)ducklake-[0-9a-f-]{8,}[^/]*\.parquet$"),
    "Hive ACID": re.compile(r"(^|/)(base_\d{7,}|(delete_)?delta_\d{7,}_\d{7,})(_v?\d+)*/bucket_"),
}
"""The formats that keep their log in a database, and the paths of their files."""
_TABLE_FILE: Final = re.compile(r"\.(parquet|orc|avro|lance)$|(^|/)(part-|\d{20}\.)[^/]*$")
"""The files that may belong to a table whose log is above the source's folder."""
_TRANSACTION: Final = re.compile(r"-tid-(\d+)-")
"""Matches the transaction in the name of a file that Databricks wrote outside a Delta table."""


def find_table_log(tree: FolderTree, root: str, files: Collection[str]) -> tuple[str, str] | None:
    """Return the format and folder of a table with a log that contains any of the files.

    Args:
        tree: The file system.
        root: The source's folder.
        files: The paths of the source's files below `root`.
    """
    whole = os.path.realpath(root) if tree.is_local else root
    for name, pattern in _PATHS.items():
        if any(pattern.search(f"{whole}/{file}") for file in files):
            return name, root
    folders = list_folders(root, files)
    if any(_TABLE_FILE.search(file) for file in files):
        folders += _iter_parents(whole)
    logs = ((name_format(tree, folder), folder) for folder in folders)
    return next(((name, folder) for name, folder in logs if name), None)


def find_uncommitted_file(tree: FolderTree, root: str, files: Collection[str]) -> str | None:
    """Return a file that the commit markers of Databricks exclude from the table, if any."""
    commits = dict[str, dict[str, dict[str, set[str]]]]()
    for file in sorted(files):
        folder, name = posixpath.split(posixpath.join(root, file))
        if (found := _TRANSACTION.search(name)) is None:
            continue
        if folder not in commits:
            commits[folder] = dict(_iter_commits(tree, folder))
        if (own := commits[folder].get(found[1])) is not None:
            is_stale = name not in own["added"]
        else:  # VACUUM removes both markers of an old transaction
            is_stale = f"_started_{found[1]}" in tree.list_folder(folder)
        if is_stale or any(name in one["removed"] for one in commits[folder].values()):
            return posixpath.join(folder, name)
    return None


def _iter_commits(tree: FolderTree, folder: str) -> Iterator[tuple[str, dict[str, set[str]]]]:
    """Yield each transaction with its files. A marker that cannot be parsed is not a commit."""
    for name, info in tree.list_folder(folder).items():
        if not name.startswith("_committed_"):
            continue
        with tree.system.open_input_file(info.path) as stream:
            content = stream.read()
        with suppress(ValueError, TypeError, AttributeError, RecursionError):
            commit = json.loads(content)
            changes = {key: set(commit.get(key, ())) for key in ("added", "removed")}
            yield name.removeprefix("_committed_"), changes


def list_folders(root: str, files: Collection[str]) -> list[str]:
    """Return `root` and each folder between it and one of the files, parents first."""
    below = {folder for file in files for folder in _iter_parents(file)}
    return [root, *(posixpath.join(root, folder) for folder in sorted(below))]


def _iter_parents(path: str) -> Iterator[str]:
    while path := path.rpartition("/")[0]:
        yield path


def name_format(tree: FolderTree, folder: str) -> str:
    """Return the format of the table whose log is in a folder, or an empty string."""
    for name, log, entry in _LOGS:
        path = posixpath.join(folder, log)
        with suppress(OSError):  # access may be limited to the source's own folder
            if tree.is_folder(path) and (
                not entry or any(re.fullmatch(entry, one) for one in tree.list_folder(path))
            ):
                return name
    return ""
