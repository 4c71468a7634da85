"""Completes names for `sluice impact` without reading a registry, data or a cluster."""

import re
from collections.abc import Sequence
from contextlib import suppress
from importlib.metadata import distributions
from importlib.resources import files
from pathlib import Path

from sluice.services.impact.change_kind import ChangeKind
from sluice.services.impact.project_files import find_project_files


def list_names(kind: str, places: Sequence[Path]) -> list[str]:
    """List the names of a kind. Steps are read from imports, because importing them is slow."""
    if kind == ChangeKind.PACKAGE:
        return sorted({"python", *(one.name.lower() for one in distributions() if one.name)})
    if kind == ChangeKind.STEP:
        source = (files("sluice_pipelines") / "train.py").read_text(encoding="utf-8")
        imported = " ".join(re.findall(r"\.step import (.+)", source))
        return sorted(name.replace("_", "-") for name in ["notify", *re.findall(r"\w+", imported)])
    from sluice_components.errors import ComponentError  # noqa: PLC0415 - slow to import
    from sluice_components.project.load import load_project  # noqa: PLC0415

    names: set[str] = set()
    for file in find_project_files(places):
        with suppress(ComponentError, OSError):
            project = load_project(file)
            names.update(column.name for column in project.columns)
            names.update(name for join in project.joins for name in (*join.on, *join.columns))
            names.update(name for spec in project.view_specs for name in spec.types)
    return sorted(names)
