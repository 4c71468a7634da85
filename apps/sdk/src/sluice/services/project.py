"""Creates project files."""

import json
import os
import re
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from sluice_base.errors import InvalidValueError
from sluice_base.text import Text
from sluice_components.errors import ProjectError, format_path
from sluice_components.project.field_types import parse_duration, require_dns_label
from sluice_components.project.includes import is_schema_file, read_schema
from sluice_components.project.parse import parse_sections
from sluice_components.project.source import NAMING_KEYS, Source
from sluice_components.project.template import SCHEMA_FILE, commented_template, project_json_schema
from sluice_components.project.yaml_document import parse_value

from sluice.services.installation.target import DEFAULT_WORKSPACE, Target

if TYPE_CHECKING:
    from sluice_components.draft.forecast import Forecast
    from sluice_components.draft.own_inputs import OwnInputs
    from sluice_components.draft.project import Draft


class Script(Protocol):
    """A training function that replaces the estimator of a draft."""

    @property
    def inputs(self) -> "OwnInputs":
        """What its code shows about the columns."""

    def insert(self, text: str, draft: "Draft") -> str:
        """Return a project file with the function as its estimator."""

    def save(self, project: Path) -> list[str]:
        """Write its files next to a project file, and return notes."""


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
            f"{file} already exists",
            hint=Text("remove it, or choose another file with {--file}"),
            code="FileExists",
        ) from None
    except OSError:
        file.unlink(missing_ok=True)  # a partial file would be mistaken for a project
        raise
    schema = file.with_name(SCHEMA_FILE)
    schema.write_text(json.dumps(project_json_schema(), indent=2) + "\n")


_TEXTS: Final = frozenset({"path", "query", "version", "repo", "avro_schema"})
"""Keys whose values are used verbatim instead of being parsed as YAML."""
_OF_ONE_TOPIC: Final = frozenset({"version", "offsets", "avro_schema", "since", "until", "changes"})
_SYMBOLS: Final = frozenset({"separator", "decimal", "thousands", "dates", "sheet"})
"""Keys whose text, such as `,` or `%d.%m.%Y`, is not YAML once the shell has removed its quotes."""


def write_draft(  # noqa: PLR0913 - the options of `sluice init`
    name: str,
    file: Path,
    source: Mapping[str, str],
    target: str | None,
    others: Sequence[str] = (),
    *,
    known: Sequence[str] = (),
    time: str | None = None,
    series: Sequence[str] = (),
    horizon: str | None = None,
    script: Script | None = None,
) -> list[str]:
    """Write a project file inferred from a table, and return the findings.

    Args:
        name: The name of the model.
        file: The project file to write.
        source: The keys of the `source` section, with YAML values. `path` is a URL, or a file,
            folder or glob pattern relative to the working directory.
        target: The column to predict, or None to guess it.
        others: The paths of further tables, which are read with the same keys. A version number
            applies only to the first table, because each table counts its own versions.
        known: The tables and columns that are known at prediction time.
        time: The column with the time of each row, or None to infer it.
        series: For a forecast, the columns that identify a series.
        horizon: For a forecast, how far ahead it predicts, such as `7d`.
        script: The training function, if it replaces the drafted estimator.

    Raises:
        ProjectError: The name or a key is invalid, or the file exists.
        DataError: The table cannot be read, or has nothing to predict.
    """
    from sluice_components.draft.infer import infer_project  # noqa: PLC0415 - slow to import
    from sluice_components.draft.yaml_text import write_value  # noqa: PLC0415 - slow to import
    from sluice_components.project.load import load_project  # noqa: PLC0415 - slow to import
    from sluice_components.project.validation import DRAFTED  # noqa: PLC0415 - slow to import

    require_name(name)
    main = parse_source(source, file.parent)
    shared = dict(source)
    if isinstance(main.version, int):
        shared = {key: text for key, text in shared.items() if key != "version"}
    if main.is_topic:
        shared = {key: text for key, text in shared.items() if key not in _OF_ONE_TOPIC}
    paths = (path for path in dict.fromkeys(others) if path != source["path"])
    linked = [parse_source({**shared, "path": path}, file.parent) for path in paths]
    infer = partial(
        infer_project, name, main, file.parent, target, others=linked, known=known, time=time
    )
    if script:
        infer = partial(infer, own=script.inputs, keep_classes=True)
    draft = infer(
        forecast=_parse_forecast(series, horizon, is_single=not (linked or main.is_topic))
    )
    if draft.other_classes and (workspace := file.parent / DEFAULT_WORKSPACE).is_dir():
        from sluice.services.installation.previous_version import find_previous_classes  # noqa: PLC0415 - slow

        if {*find_previous_classes(Target(), workspace, name)} == draft.other_classes:
            draft = infer(previous_classes=draft.other_classes)
    text = draft.text
    if main.avro_schema and is_schema_file(path := source["avro_schema"]):
        stated = write_value(os.path.relpath(path, file.parent))
        text = text.replace(write_value(main.avro_schema), stated)
    write_project_file(file, script.insert(text, draft) if script else text)
    notes = script.save(file) if script else []
    load_project(file, "" if script else DRAFTED)
    return [*draft.findings, *notes]


def _parse_forecast(
    series: Sequence[str], horizon: str | None, *, is_single: bool
) -> "Forecast | None":
    from sluice_components.draft.forecast import Forecast  # noqa: PLC0415 - slow to import

    if not series and horizon is None:
        return None
    if not (series and horizon and is_single):
        raise ProjectError(
            Text("a forecast needs {--series}, {--horizon} and one table that is not a topic"),
            hint="for a single series, add a column with its name",
            code="ConflictingArguments",
        )
    try:
        return Forecast(series=series, horizon=parse_duration(horizon))
    except InvalidValueError as error:
        raise ProjectError.wrap(error, Text("{--horizon}: ")) from None


def write_template(name: str, file: Path) -> Path:
    """Write a commented project file, and return the path of the schema for editors.

    Raises:
        ProjectError: The name is invalid, or the file exists.
    """
    require_name(name)
    write_project_file(file, commented_template(name))
    return file.with_name(SCHEMA_FILE)


def parse_source(given: Mapping[str, str], folder: Path) -> Source:
    """Build the `source` section from options, for a project file in `folder`.

    Raises:
        ProjectError: A key is invalid.
    """
    values = {key: _parse_option(key, text) for key, text in given.items()}
    if "://" not in values["path"] and values.keys().isdisjoint(NAMING_KEYS):
        values["path"] = os.path.relpath(values["path"], folder)
    if is_schema_file(values.get("avro_schema")):
        values["avro_schema"] = read_schema(Path(), values["avro_schema"])
    return validate_source(values)


def validate_source(values: Mapping[str, Any]) -> Source:
    """Return the `source` section with these keys.

    Raises:
        ProjectError: A key is invalid.
    """
    found = parse_sections({"source": values})
    if problems := [problem for problem in found.problems if problem.path[0] == "source"]:
        lines = (f"{format_path(problem.path)}: {problem.message}" for problem in problems)
        raise ProjectError("\n".join(lines), code=problems[0].code, problems=problems)
    source: Source = found.sections["source"]
    return source


def _parse_option(key: str, text: str) -> Any:
    if key == "version" and re.fullmatch(r"0|[1-9][0-9]*", text):
        return int(text)
    if key in _TEXTS or (key in _SYMBOLS and not re.fullmatch(r"""(["']).*\1|null""", text)):
        return text
    try:
        return parse_value(text)
    except ProjectError as error:
        raise ProjectError(
            f"source.{key}: {error}",
            hint=f'quote each text, and write a list as \'{key}=["a", "b"]\'',
            code=error.code,
        ) from None
