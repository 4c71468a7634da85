"""Infers a project file from a table."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from sluice.services.project import require_name, write_project_file
from sluice_components.draft.infer import infer_project
from sluice_components.errors import ProjectError
from sluice_components.project.config import Source
from sluice_components.project.load import load_project
from sluice_components.project.parse import parse_sections
from sluice_components.project.problem import format_path
from sluice_components.project.yaml_document import parse_value

from sluice_cli.output import console

_TEXTS: Final = frozenset({"path", "query"})
"""Keys whose values are used verbatim instead of being parsed as YAML."""


def write_draft(name: str, file: Path, source: Mapping[str, str], target: str | None) -> None:
    """Write a project file inferred from a table, and print the findings.

    Args:
        name: The name of the model.
        file: The project file to write.
        source: The keys of the `source` section, with YAML values. `path` is a URL, or a file,
            folder or glob pattern relative to the working directory.
        target: The column to predict, or None to guess it.

    Raises:
        ProjectError: The name or a key is invalid, or the file exists.
        DataError: The table cannot be read, or has nothing to predict.
    """
    require_name(name)
    draft = infer_project(name, parse_source(source, file.parent), file.parent, target)
    write_project_file(file, draft.text)
    load_project(file)
    for finding in draft.findings:
        console.print(finding, markup=False, soft_wrap=True)
    console.print(f"created {file}; run `sluice train`, or edit it first", markup=False)


def parse_source(given: Mapping[str, str], folder: Path) -> Source:
    """Build the `source` section from options, for a project file in `folder`.

    Raises:
        ProjectError: A key is invalid.
    """
    values: dict[str, Any] = {
        key: text if key in _TEXTS else parse_value(text) for key, text in given.items()
    }
    if "://" not in values["path"]:
        values["path"] = os.path.relpath(values["path"], folder)
    found = parse_sections({"source": values})
    if problems := [problem for problem in found.problems if problem.path[0] == "source"]:
        lines = (f"{format_path(problem.path)}: {problem.message}" for problem in problems)
        raise ProjectError("\n".join(lines), code=problems[0].code, problems=problems)
    source: Source = found.sections["source"]
    return source
