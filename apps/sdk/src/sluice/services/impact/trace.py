"""Traces one change through projects, models and deployments."""

from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from sluice_base.masking import hide_passwords
from sluice_base.text import Phrase, Text, join_texts
from sluice_components.errors import ProjectError
from sluice_components.project.load import load_project
from sluice_components.project.yaml_document import read_document

from sluice.errors import InvalidInputError
from sluice.services.impact.change import Change
from sluice.services.impact.change_kind import ChangeKind
from sluice.services.impact.column import ColumnChange
from sluice.services.impact.deployments import trace_deployments
from sluice.services.impact.file import FileChange
from sluice.services.impact.inventory import Inventory, Scope, take_inventory
from sluice.services.impact.package import PackageChange
from sluice.services.impact.step import StepChange


def check_draft(kind: ChangeKind, to: object) -> None:
    """Raise `InvalidInputError` if there is an edited copy of something other than a file."""
    if to is not None and kind is not ChangeKind.FILE:
        example = Phrase(
            cli="in: sluice impact file sluice.yaml",
            python='in impact("file", "sluice.yaml", to=...)',
        )
        raise InvalidInputError(
            Text("{--to} applies only to a project file, as {}", example),
            code="ConflictingArguments",
        )


def trace_impact(scope: Scope, kind: ChangeKind, name: str, to: Path | None) -> dict[str, Any]:
    """Return what the change affects and what could not be inspected, as JSON-compatible values.

    Raises:
        ProjectError: The name is unknown, or `to` is given and `name` is not a project file.
    """
    is_project = kind is ChangeKind.FILE and _is_project_file(Path(name))
    if to is not None and not is_project:
        raise ProjectError(
            Text(
                "{}: no such project file; {--to} compares an existing project file with an edited"
                " copy",
                name,
            ),
            code="ProjectFileNotFound",
        )
    draft = load_project(to) if to else None
    inventory = take_inventory(scope, [Path(name)] if is_project else [])
    changes: dict[ChangeKind, Change] = {
        ChangeKind.FILE: FileChange(address=name, inventory=inventory, draft=draft),
        ChangeKind.COLUMN: ColumnChange(name=name, inventory=inventory),
        ChangeKind.STEP: StepChange(name=name),
        ChangeKind.PACKAGE: PackageChange(typed=name),
    }
    impact = {"kind": kind, "name": hide_passwords(name), **trace_change(changes[kind], inventory)}
    if not impact["projects"] and not impact["models"]:
        lines = [f"{name}: {changes[kind].explain_absence()}", *format_coverage(impact)]
        raise ProjectError(join_texts("\n", lines), code="UnknownName")
    return impact


def format_coverage(impact: Mapping[str, Any]) -> list[str]:
    """Return one line for what was inspected, and one for each item that was not."""
    counts = ", ".join(f"{what} {count:,}" for what, count in impact["lookedAt"].items())
    return [f"inspected: {counts}", *("not inspected: " + gap for gap in impact["notLookedAt"])]


def _is_project_file(file: Path) -> bool:
    """Return whether a file is meant as a project. A shared view has `key`, but no `target`."""
    if file.suffix not in {".yaml", ".yml"} or not file.is_file():
        return False
    try:
        keys = read_document(file).values.keys()
    except ProjectError:
        return True  # loading it reports the cause
    return "key" not in keys or "target" in keys


def trace_change(change: Change, inventory: Inventory) -> dict[str, Any]:
    """Return everything that the change affects, as JSON-compatible values."""
    projects = {one.file: use for one in inventory.projects if (use := change.trace_project(one))}
    models = {
        uri: use
        for uri, model in inventory.models.items()
        if model.project and (use := change.trace_model(model, model.project))
    }
    return {
        "projects": [{"file": str(file), **asdict(use)} for file, use in projects.items()],
        "models": [
            {"uri": uri, "aliases": inventory.models[uri].aliases, "role": use.role, "why": use.why}
            for uri, use in models.items()
        ],
        "deployments": [asdict(one) for one in trace_deployments(inventory, projects, models)],
        "lookedAt": {
            "projects": len(inventory.projects),
            "models": sum(not model.problem for model in inventory.models.values()),
            "deployments": len(inventory.deployments),
        },
        "notLookedAt": [hide_passwords(gap) for gap in dict.fromkeys(inventory.gaps)],
    }
