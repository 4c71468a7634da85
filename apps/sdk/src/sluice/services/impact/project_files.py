"""Finds project files."""

from collections.abc import Sequence
from pathlib import Path

PATTERNS = tuple(f"{'[!.]*/' * depth}sluice*.y*ml" for depth in range(3))


def find_project_files(places: Sequence[Path]) -> list[Path]:
    """Return the given files and the project files in the given folders, or in the current one."""
    found: list[Path] = []
    for place in places or [Path()]:
        below = (file for pattern in PATTERNS for file in sorted(place.glob(pattern)))
        found.extend(below if place.is_dir() else [place])
    return found
