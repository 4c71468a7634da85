"""Creates project files."""

import json
from pathlib import Path

from sluice_components.errors import ProjectError
from sluice_components.project.field_types import require_dns_label
from sluice_components.project.json_schema import project_json_schema
from sluice_components.project.template import SCHEMA_FILE


def require_name(name: str) -> None:
    """Validate a model name.

    Raises:
        ProjectError: The name is invalid. The message suggests the closest valid one.
    """
    try:
        require_dns_label(name)
    except ValueError as error:
        raise ProjectError(
            f"{name!r} is not a valid model name: {error}", code="InvalidName"
        ) from None


def write_project_file(file: Path, text: str) -> None:
    """Write a new project file, and the schema for editors next to it.

    Raises:
        ProjectError: The file exists.
    """
    try:
        with file.open("x", encoding="utf-8") as target:
            target.write(text)
    except FileExistsError:
        raise ProjectError(
            f"{file} already exists; remove it, or choose another file with --file",
            code="FileExists",
        ) from None
    except OSError:
        file.unlink(missing_ok=True)  # a partial file would be mistaken for a project
        raise
    schema = file.with_name(SCHEMA_FILE)
    schema.write_text(json.dumps(project_json_schema(), indent=2) + "\n")
