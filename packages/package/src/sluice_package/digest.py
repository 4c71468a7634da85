"""Digests of files and of whole packages.

Invariant: a package's digest is the SHA-256 of the canonical JSON that maps each file's path to its
SHA-256. The manifest and the files that servers and MLflow write into a package are excluded.
"""

import hashlib
import json
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from sluice_package.layout import MODEL, SERVER_SETTINGS

MANIFEST = "manifest.json"
"""Path of the manifest in a package."""
EXCLUDED_PATHS = frozenset({MANIFEST, SERVER_SETTINGS})
"""Paths that are excluded from the digest."""
_REGISTRY_NOTE = "registered_model_meta"
"""MLflow writes the name and version next to `MLmodel` when it loads a `models:/` URI."""
_BYTECODE = re.compile(r"(?P<module>[^.]+)\.[a-z]+-?\d+(\.opt-\d)?\.pyc(\.\d+)?")
"""Python's cache of a module that MLflow imported. It has a numeric suffix while it is written."""


def canonical_json(value: object) -> bytes:
    """Serialize a value as canonical JSON: sorted keys, no whitespace, ASCII, no NaN.

    Raises:
        ValueError: The value contains NaN or an infinity.
        TypeError: The value is not JSON serializable.
    """
    text = json.dumps(value, sort_keys=True, separators=(",", ":"), allow_nan=False)
    return text.encode("ascii")


def sha256_of_file(path: Path) -> str:
    """Return the hexadecimal SHA-256 of a file, reading it in chunks."""
    with path.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def digest_of_files(files: Mapping[str, str]) -> str:
    """Return a package's digest, given the hexadecimal SHA-256 of each file by path."""
    return "sha256:" + hashlib.sha256(canonical_json(dict(files))).hexdigest()


def content_paths(folder: Path) -> Iterator[str]:
    """Yield the path of every file in the folder that belongs to the content, unsorted.

    Symbolic links are listed but never followed, because a package consists of regular files.
    """
    for root, folders, files in os.walk(folder, followlinks=False):
        links = [name for name in folders if (Path(root) / name).is_symlink()]
        for name in (*files, *links):
            file = Path(root) / name
            path = file.relative_to(folder).as_posix()
            if path not in EXCLUDED_PATHS and not _is_left_by_mlflow(file):
                yield path


def _is_left_by_mlflow(file: Path) -> bool:
    """Return whether loading the model with MLflow creates this file. Sluice never reads it."""
    if file.name == _REGISTRY_NOTE:
        origin = file.with_name(MODEL)
    elif file.parent.name == "__pycache__" and (found := _BYTECODE.fullmatch(file.name)):
        origin = file.parent.with_name(f"{found['module']}.py")
    else:
        return False
    return origin.is_file() and not file.is_symlink()
