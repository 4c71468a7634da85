"""Atomic file writes: a reader sees the old content or the new content, never a partial file."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def replace_atomically(path: Path) -> Iterator[Path]:
    """Yield a temporary file to create, which replaces `path` unless the block raises an error."""
    fresh = path.with_name(f".{path.name}.{os.getpid()}.new")
    try:
        yield fresh
        with fresh.open("rb") as stream:
            os.fsync(stream.fileno())
        fresh.replace(path)
    finally:
        fresh.unlink(missing_ok=True)


def write_atomically(path: Path, content: bytes) -> None:
    """Replace the file atomically, creating parent directories as needed.

    Raises:
        OSError: The write failed. Any previous content is unchanged.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with replace_atomically(path) as fresh:
        fresh.write_bytes(content)


def write_text_atomically(path: Path, text: str) -> None:
    """Replace a file atomically, so that it holds the old or the new text even after a crash.

    Raises:
        OSError: The file cannot be written. It keeps the old text.
    """
    write_atomically(path, text.encode())
