"""Reads the objects of a manifest, from a file or from values."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from sluice_core.api.load import Documents, load_documents, parse_documents

Manifest = Path | Sequence[Mapping[str, Any]]


def read_manifest(manifest: Manifest) -> tuple[Documents, str]:
    """Return the validated objects, and the name of their source for messages."""
    if isinstance(manifest, Path):
        return load_documents(manifest), str(manifest)
    return parse_documents(list(manifest)), "manifest"
