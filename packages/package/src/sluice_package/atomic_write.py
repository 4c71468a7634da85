"""Atomic file writes: a reader sees the old content or the new content, never a partial file."""

import os
from pathlib import Path


def write_atomically(path: Path, content: bytes) -> None:
    """Replace the file atomically, creating parent directories as needed.

    Raises:
        OSError: The write failed. Any previous content is unchanged.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    fresh = path.with_name(f".{path.name}.{os.getpid()}.new")
    try:
        with fresh.open("wb") as stream:
            stream.write(content)
            stream.flush()
            os.fsync(stream.fileno())
        fresh.replace(path)
    finally:
        fresh.unlink(missing_ok=True)


def write_text_atomically(path: Path, text: str) -> None:
    """Replace a file atomically, so that it holds the old or the new text even after a crash.

    Raises:
        OSError: The file cannot be written. It keeps the old text.
    """
    write_atomically(path, text.encode())
