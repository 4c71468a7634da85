"""Loading of `sluice.yaml`, with all problems reported at once."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from sluice_base.errors import InvalidValueError

from sluice_components.errors import KeyPath, Problem, ProjectError
from sluice_components.parameter import LONGEST_PACKED, packed_size
from sluice_components.project.code_files import read_function
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.includes import inline_schemas, inline_views
from sluice_components.project.own_code import OwnCode, find_own_code
from sluice_components.project.parse import parse_sections
from sluice_components.project.validation import find_conflicts
from sluice_components.project.yaml_document import Document, read_document

_REASON: Final = 8
"""Compressed size of the selection reason for one feature, in characters."""


def load_project(path: Path | str, passed: str = "") -> Project:
    """Load a project file and run all checks that do not need its data.

    `passed` is the result of `digest_estimators` for a project that was loaded before.

    Raises:
        ProjectError: With a line per problem, in the order of the file, as
            `sluice.yaml:12:1: tagret: 'tagret' is not a key of the project; did you mean 'target'?`
    """
    return build_project(read_document(Path(path), lists_repeated=True), Path(path).parent, passed)


def build_project(document: Document, folder: Path, passed: str = "") -> Project:
    """Check a parsed project file that belongs in `folder`, and return its project.

    Raises:
        ProjectError: As for `load_project`.
    """
    shared = inline_views(document.values, folder)
    values, unread = inline_schemas(shared.values, folder)
    shape = parse_sections(values)
    sections, unfit = dict(shape.sections), list[Problem]()
    if "features" in sections:
        sections["features"], unfit = read_function(sections["features"], folder)
    sections = {name: _read_code(one, (name,), folder, unfit) for name, one in sections.items()}
    problems = [
        *document.repeated,
        *shared.locate([*unread, *shape.problems, *unfit, *find_conflicts(sections, passed)]),
        *_find_step_problems(sections),
    ]
    if problems:
        problems = _sort_problems(document, problems)
        raise ProjectError(
            format_problems(document, problems), code="InvalidProject", problems=problems
        )
    project = Project.model_construct(**sections)
    _require_size(project, document.file)
    return project


def _read_code(value: Any, path: KeyPath, folder: Path, problems: list[Problem]) -> Any:
    """Return a section with the files of every function that it names, and add their problems."""
    if not any(find_own_code(value)):
        return value
    if isinstance(value, tuple):
        return tuple(_read_code(one, (*path, n), folder, problems) for n, one in enumerate(value))
    if not isinstance(value, OwnCode):
        read = {name: _read_code(one, (*path, name), folder, problems) for name, one in value}
        return value.model_copy(update={k: v for k, v in read.items() if any(find_own_code(v))})
    from sluice_components.project.code_files import read_code  # noqa: PLC0415 - slow

    try:
        return value.model_copy(update=read_code(value, folder))
    except InvalidValueError as error:
        problems.append(Problem(path=path, code=error.code, message=str(error)))
        return value


def _find_step_problems(sections: dict[str, Any]) -> Iterator[Problem]:
    """Check that steps and checks have their own task names, and compute declared columns."""
    for key in ("steps", "checks"):
        labels = set[str]()
        for path, code in find_own_code(sections.get(key), (key,)):
            if code.label in labels:
                message = f"another one is already named {code.label!r}; rename the function"
                yield Problem(path=path, code="DuplicateFunction", message=message)
            labels.add(code.label)
    unused = {column.name for column in sections.get("columns", ())}
    for place, step in enumerate(sections.get("steps", ()) if "columns" in sections else ()):
        for name in sorted(set(step.computes) - unused):
            message = f"{name!r} must be in `schema`, and only one step may compute it"
            yield Problem(path=("steps", place, "computes"), code="UnknownColumn", message=message)
        unused -= set(step.computes)


def _require_size(project: Project, file: str) -> None:
    size, features = packed_size(as_parameter(project)), project.features
    if features.select:  # the selection reasons are passed along with the project
        size += packed_size([*features.names]) + _REASON * len(features.names)
    if size > LONGEST_PACKED:
        raise ProjectError(
            f"{file}: the project is too large to pass to a pipeline step ({size:,} characters"
            f" compressed, limit {LONGEST_PACKED:,})",
            hint="remove unused columns from `schema`, long `categories` lists, and unneeded code"
            " from the modules of your functions",
            code="ProjectTooLarge",
        )


def _sort_problems(document: Document, problems: Iterable[Problem]) -> list[Problem]:
    """Return the problems in file order, without duplicates."""
    places = {problem: document.find_position(problem.path) for problem in problems}
    return sorted(places, key=lambda problem: (places[problem].line, places[problem].column))


def format_problems(document: Document, problems: Iterable[Problem]) -> str:
    """Format the problems, one per line, in file order."""
    return "\n".join(map(document.format_problem, _sort_problems(document, problems)))
