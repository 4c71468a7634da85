"""Durable writes to the file system."""

import os
from pathlib import Path


def sync_path(path: Path) -> None:
    """Flush a file or folder. A crash loses a file whose directory entry is not on disk."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
