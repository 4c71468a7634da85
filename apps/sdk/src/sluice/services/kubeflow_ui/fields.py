"""Parses the form fields that both pipelines have. Each field is one line of text."""

import os
from pathlib import Path
from typing import Any

from sluice_base.masking import hide_passwords
from sluice_components.errors import ProjectError, SecretError
from sluice_components.problem import format_path
from sluice_components.project.parse import parse_sections
from sluice_components.project.source import KAFKA_VARIABLES, Source
from sluice_components.project.yaml_document import parse_value


def parse_settings(field: str, text: str, example: str) -> dict[str, Any]:
    """Parse `KEY: VALUE` pairs that are separated by commas, or a JSON object.

    The fields are strings, because Kubeflow turns every integer in a dictionary into a float.

    Raises:
        ProjectError: The text has another format, or repeats a key.
    """
    mapping = text.strip() if text.lstrip().startswith("{") else f"{{{text}}}"
    try:
        values = parse_value(mapping)
    except ProjectError as error:
        if error.code == "DuplicateKey":
            raise ProjectError(f"{field}: {error}", code=error.code) from None
        values = None
    # YAML reads `C=1` and `C:1` as keys without a value.
    if not isinstance(values, dict) or not all(str(key).isidentifier() for key in values):
        raise ProjectError(
            f"{field}: cannot parse {hide_passwords(text)!r}",
            hint=f"write pairs such as `{example}`, with a space after each colon",
            code="InvalidFormField",
        )
    return values


def parse_source(address: str, options: str) -> Source:
    """Return the source of the fields `source` and `source_options`.

    Raises:
        ProjectError: A field is invalid, or the address is on the user's own machine.
        SecretError: The source references a variable that the step does not have.
    """
    require_reachable("source", address)
    stated = parse_settings("source_options", options, "separator: ';', decimal: ','")
    if "path" in stated:
        raise ProjectError(
            "source_options: remove `path`, and enter the address in the field `source`",
            code="InvalidFormField",
        )
    found = parse_sections({"source": {**stated, "path": address}})
    if problems := [problem for problem in found.problems if problem.path[0] == "source"]:
        lines = (f"{format_path(problem.path)}: {problem.message}" for problem in problems)
        raise ProjectError("\n".join(lines), code=problems[0].code, problems=problems)
    source: Source = found.sections["source"]
    require_variables(source.variables)
    return source


def require_reachable(field: str, address: str) -> None:
    """Require a URL, or an absolute path such as that of a mounted volume.

    Raises:
        ProjectError: The address is empty or a relative path.
    """
    if "://" not in address and not Path(address).is_absolute():
        raise ProjectError(
            f"{field}: {address!r} is not an address that the cluster can access",
            hint="use the object store and enter s3://BUCKET/KEY",
            code="LocalPathInCluster",
        )


def require_variables(names: tuple[str, ...]) -> None:
    """Require the environment variables that hold the credentials of a source.

    Raises:
        SecretError: A variable is not set.
    """
    for name in names:
        if not os.environ.get(name) and name not in KAFKA_VARIABLES:
            raise SecretError(
                f"the source needs the variable {name}",
                hint="add it to the Secret sluice-pipeline and to the Helm value"
                " kfp.pipelines.sourceVariables",
                code="MissingVariable",
            )
