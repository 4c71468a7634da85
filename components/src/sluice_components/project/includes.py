"""Inlines the files that a project file refers to, so that no later step needs them."""

import json
import posixpath
from collections.abc import Iterable, Iterator
from copy import deepcopy
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from sluice_components.errors import KeyPath, Problem, ProjectError
from sluice_components.project.yaml_document import Document, parse_document, read_text


@dataclass(slots=True, kw_only=True)
class InlinedViews:
    """The values of a project file, with the content of each shared view."""

    values: dict[str, Any]
    problems: list[Problem] = field(default_factory=list)
    files: dict[int, tuple[Document, set[str]]] = field(default_factory=dict)
    """The file of each shared view and the keys that it provides, by the view's position."""

    def locate(self, problems: Iterable[Problem]) -> Iterator[Problem]:
        """Move the problems of shared files to `use`, and add their position in that file."""
        unread = {problem.path[:2] for problem in self.problems}
        yield from self.problems
        for problem in problems:
            match problem.path:
                case path if path[:2] in unread:
                    pass  # its required keys are in the file that could not be read
                case ("views", int(place), key, *_) if key in self._list_keys(place):
                    yield _locate(self.files[place][0], place, problem)
                case _:
                    yield problem

    def _list_keys(self, place: int) -> set[str]:
        return self.files[place][1] if place in self.files else set()


def _locate(document: Document, place: int, problem: Problem) -> Problem:
    message = document.format_problem(replace(problem, path=problem.path[2:]))
    return replace(problem, path=("views", place, "use"), message=message)


def list_view_files(values: dict[str, Any]) -> dict[int, str]:
    """Return the path of each shared view in a project file's values, by the view's position."""
    views = values.get("views")
    return {
        place: view["use"]
        for place, view in enumerate(views if isinstance(views, list) else ())
        if isinstance(view, dict) and view.get("use") and isinstance(view["use"], str)
    }


def inline_views(values: dict[str, Any], folder: Path) -> InlinedViews:
    """Read the shared views of a project file that belongs in `folder`."""
    paths = list_view_files(values)
    if not paths:
        return InlinedViews(values=values)
    views = list(values["views"])
    inlined = InlinedViews(values=values | {"views": views})
    for place, path in paths.items():
        try:
            document = _read_view(folder, path)
        except ProjectError as error:
            at = ("views", place, "use")
            code = error.problems[0].code if error.problems else error.code
            inlined.problems.append(Problem(path=at, code=code, message=str(error)))
            continue
        own = {key: value for key, value in views[place].items() if key != "use"}
        views[place] = _rebase(document.values, path) | own
        inlined.files[place] = document, document.values.keys() - own.keys()
    return inlined


def _read_view(folder: Path, path: str) -> Document:
    try:
        document = parse_document(read_text(folder / path), path)
    except ProjectError as error:
        messages = {
            "FileNotFound": "no such file; the path is relative to the project file",
            "NotAMapping": "not a view; it must be a mapping with `name`, `source` and `key`",
        }
        if error.code not in messages:
            raise
        raise ProjectError(f"{path}: {messages[error.code]}", code=error.code) from error
    if "use" in document.values:
        raise ProjectError(
            f"{path}: a shared view cannot `use` another file",
            hint="refer to that file directly",
            code="UnknownField",
        )
    return document


def _rebase(view: dict[str, Any], file: str) -> dict[str, Any]:
    """Make a local source relative to the project instead of the view's file."""
    source = view.get("source")
    path = source.get("path") if isinstance(source, dict) else None
    if not isinstance(source, dict) or not isinstance(path, str):
        return view
    local = path.removeprefix("sqlite:///")
    paths = {"path": local} if local and "://" not in local else {}
    if is_schema_file(source.get("avro_schema")):
        paths["avro_schema"] = source["avro_schema"]
    folder = posixpath.dirname(file)
    moved = {key: posixpath.normpath(posixpath.join(folder, one)) for key, one in paths.items()}
    return view | {"source": source | moved}


def is_schema_file(value: object) -> bool:
    """Return whether a value of `avro_schema` is a path instead of the schema's text."""
    return isinstance(value, str) and bool(value) and not value.lstrip().startswith(("{", "["))


def list_schema_files(values: dict[str, Any]) -> dict[KeyPath, str]:
    """Return the path of each schema file in a project file's values, by the key that has it."""
    return {at: source["avro_schema"] for at, source in _iter_sources(values)}


def inline_schemas(values: dict[str, Any], folder: Path) -> tuple[dict[str, Any], list[Problem]]:
    """Return a project file's values with the text of each schema file, and any problems."""
    problems = list[Problem]()
    if not list_schema_files(values):
        return values, problems
    inlined = deepcopy(values)
    for at, source in _iter_sources(inlined):
        try:
            source["avro_schema"] = read_schema(folder, source["avro_schema"])
        except ProjectError as error:
            problems.append(Problem(path=at, code=error.code, message=str(error)))
    return inlined, problems


def read_schema(folder: Path, path: str) -> str:
    """Return the text of a schema file on one line.

    Raises:
        ProjectError: The file cannot be read, or is not JSON.
    """
    if not (folder / path).is_file():
        raise ProjectError(f"{path}: no such file", hint="name an .avsc file", code="FileNotFound")
    try:
        schema = json.loads(read_text(folder / path))
    except ValueError as error:
        message = f"{path}: an Avro schema must be JSON: {error}"
        raise ProjectError(message, code="InvalidAvroSchema") from None
    if not isinstance(schema, dict | list):
        raise ProjectError(f"{path}: the schema must describe a record", code="InvalidAvroSchema")
    return json.dumps(schema, separators=(",", ":"))


def _iter_sources(values: dict[str, Any]) -> Iterator[tuple[KeyPath, dict[str, Any]]]:
    owners: list[tuple[KeyPath, Any]] = [((), values)]
    for key in ("joins", "views"):
        if isinstance(entries := values.get(key), list):
            owners += [((key, place), entry) for place, entry in enumerate(entries)]
    for at, owner in owners:
        source = owner.get("source") if isinstance(owner, dict) else None
        if isinstance(source, dict) and is_schema_file(source.get("avro_schema")):
            yield (*at, "source", "avro_schema"), source
