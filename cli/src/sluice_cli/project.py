"""Writes a starter project file."""

from pathlib import Path

from sluice.services.project import require_name, write_project_file
from sluice_components.project.template import SCHEMA_FILE, commented_template

from sluice_cli.output import console


def write_template(name: str, file: Path) -> None:
    """Write a commented project file, and the schema that editors validate it with.

    Raises:
        ProjectError: The name is invalid, or the file exists.
    """
    require_name(name)
    write_project_file(file, commented_template(name))
    console.print(f"created {file}; edit it, then run `sluice train`", markup=False)
    console.print(
        f"created {file.with_name(SCHEMA_FILE)}, a JSON Schema for completion and validation in"
        " editors",
        markup=False,
    )
