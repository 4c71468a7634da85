"""Reads a table that the user names, with the reader that training uses."""

import os
from pathlib import Path

from sluice_components.errors import ProjectError
from sluice_components.project.config import Source
from sluice_components.project.parse import parse_sections


def locate_source(path: str, folder: Path) -> Source:
    """Return the source for a URL or a path, relative to `folder`.

    Raises:
        ProjectError: The URL is invalid or contains credentials.
    """
    relative = path if "://" in path else os.path.relpath(path, folder)
    found = parse_sections({"source": {"path": relative}})
    if problems := [problem for problem in found.problems if problem.path[0] == "source"]:
        raise ProjectError(f"source.path: {problems[0].message}", code=problems[0].code)
    source: Source = found.sections["source"]
    return source
