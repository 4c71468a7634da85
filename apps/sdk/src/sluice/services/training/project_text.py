"""Builds a project from the arguments of `sluice.train`, without writing a project file."""

import re
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from filecmp import cmp
from functools import lru_cache
from importlib.util import decode_source
from pathlib import Path
from typing import Any, Final

from sluice_components.draft.infer import infer_project
from sluice_components.draft.own_inputs import OwnInputs
from sluice_components.draft.project import Draft
from sluice_components.draft.yaml_text import write_value
from sluice_components.errors import ProjectError
from sluice_components.own_code.call import write_files
from sluice_components.project.config import Project
from sluice_components.project.includes import inline_views, list_schema_files, list_view_files
from sluice_components.project.load import build_project
from sluice_components.project.own_code import find_own_code
from sluice_components.project.target import StatedObjective
from sluice_components.project.yaml_document import Document, parse_document, read_text
from sluice_package.atomic_write import replace_atomically

from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.cluster.sources import list_local_files, list_local_tables
from sluice.services.project import parse_source, require_name, write_project_file

FILE: Final = PROJECT_FILE.name


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedProject:
    """A valid project, and the text of its project file."""

    project: Project
    text: str
    findings: tuple[str, ...]
    """What was inferred from the table."""


def infer_text(
    name: str,
    path: str,
    base: Path,
    target: str,
    *,
    is_frame: bool,
    objective: StatedObjective | None = None,
    previous_classes: tuple[str, ...] = (),
    own: OwnInputs | None = None,
) -> Draft:
    """Infer the project file for a table, whose path is absolute, a URL or relative to `base`.

    Raises:
        ProjectError: The name or the path is invalid.
        DataError: The table cannot be read, or has nothing to predict.
    """
    require_name(name)
    if is_frame:
        return _infer_from_frame(name, path, base, target, objective, previous_classes, own)
    is_relative = "://" not in path and not Path(path).is_absolute()
    source = parse_source({"path": str(base / path) if is_relative else path}, base)
    if source.path.startswith(".."):  # so that a saved project works in any folder
        source = source.model_copy(update={"path": str((base / path).resolve())})
    return infer_project(
        name,
        source,
        base,
        target,
        keep_classes=True,
        previous_classes=previous_classes,
        objective=objective,
        own=own,
    )


@lru_cache(maxsize=16)
def _infer_from_frame(
    name: str,
    path: str,
    base: Path,
    target: str,
    objective: StatedObjective | None,
    previous: tuple[str, ...],
    own: OwnInputs | None,
) -> Draft:
    """The path identifies the content, so a changed parameter does not profile the table again."""
    source = parse_source({"path": str(base / path)}, base)
    return infer_project(
        name,
        source,
        base,
        target,
        keep_classes=True,
        previous_classes=previous,
        objective=objective,
        own=own,
    )


def read_draft(project: Path | Mapping[str, Any]) -> Draft:
    """Return the text of a project that is given as a file or as its keys."""
    text = read_text(project) if isinstance(project, Path) else _write_sections(project)
    return Draft(text=text, findings=(), file=project.name if isinstance(project, Path) else "")


def parse_draft(draft: Draft) -> Document:
    """Parse a project. Errors have line numbers only if they are those of the user's file."""
    return parse_document(draft.text, draft.file or FILE, shows_lines=bool(draft.file))


def prepare_project(
    draft: Draft, base: Path, config: Mapping[str, Any], params: Mapping[str, Any]
) -> PreparedProject:
    """Apply changes to the text of a project file, and check the result.

    Args:
        draft: The project file.
        base: The folder that its paths are relative to.
        config: Top-level keys that replace those of the file. None removes a key.
        params: Parameters to add to those of the estimator.

    Raises:
        ProjectError: The project is invalid.
    """
    document = parse_draft(draft)
    changes = dict(config)
    estimator = changes.get("estimator", document.values.get("estimator"))
    if params and isinstance(estimator, dict):
        stated = estimator.get("parameters") or {}
        merged = {**stated, **params} if isinstance(stated, dict) else stated
        changes["estimator"] = estimator | {"parameters": merged}
    if changes:
        draft = replace(draft, text=change_sections(draft.text, document, changes), file="")
    project = build_project(parse_draft(draft), base)
    return PreparedProject(project=project, text=draft.text, findings=draft.findings)


def change_sections(text: str, document: Document, changes: Mapping[str, Any]) -> str:
    """Replace top-level keys, and keep the comments of the others if the layout allows it."""
    wanted = {
        key: value
        for key, value in {**document.values, **changes}.items()
        if value is not None or key not in changes
    }
    sections = dict(_split_sections(text, document))
    edited = "".join(
        _write_sections({key: value}) if key in changes else sections.get(key, "")
        for key, value in wanted.items()
    )
    with suppress(ProjectError):  # a replaced section may have defined an anchor
        if parse_document(edited, FILE).values == wanted:
            return edited.rstrip() + "\n"
    return _write_sections(wanted)


def _split_sections(text: str, document: Document) -> Iterator[tuple[str, str]]:
    """Yield each top-level key with its lines, including the comments directly above it."""
    lines = re.findall(r".*\n", text.rstrip() + "\n\n")
    starts = {}
    for node, _ in document.root.value:
        start = node.start_mark.line
        while start and lines[start - 1].startswith("#"):
            start -= 1
        starts[str(node.value)] = start
    edges = [0, *list(starts.values())[1:], len(lines)]
    for key, start, end in zip(starts, edges, edges[1:], strict=False):
        yield key, "".join(lines[start:end])


def _write_sections(values: Mapping[str, Any]) -> str:
    return "".join(f"{write_value(key)}:{_write_block(value)}\n\n" for key, value in values.items())


def _write_block(value: Any) -> str:
    if value and isinstance(value, dict):
        return "".join(f"\n  {write_value(key)}: {write_value(one)}" for key, one in value.items())
    if value and isinstance(value, list) and isinstance(value[0], dict):
        return "".join(f"\n- {write_value(one)}" for one in value)
    return f" {write_value(value)}"


def save_project(text: str, base: Path, folder: Path) -> Path:
    """Write a project file to a folder, with copies of the local files that it refers to.

    Raises:
        ProjectError: The folder has another project file, or another file with a source's name.
        SourceError: A source no longer exists.
    """
    document, file = parse_document(text, FILE), folder / FILE
    project, shared = build_project(document, base), inline_views(document.values, base).values
    inlined = [*list_view_files(document.values).values(), *list_schema_files(shared).values()]
    is_there = base.resolve() == folder.resolve()
    copies = {} if is_there else _list_copies(project, inlined, base, folder)
    taken = [to for to, source in copies.items() if to.exists() and not cmp(source, to, False)]  # noqa: FBT003 - compares the content
    code = {folder / p: one for _, own in find_own_code(project) for p, one in own.files.items()}
    taken += [
        to for to, one in code.items() if to.exists() and decode_source(to.read_bytes()) != one
    ]
    if own := project.estimator.function:
        text = _name_function(text, document, own.function)
    if file.exists() and file.read_bytes() != text.encode():
        taken.append(file)
    if taken:
        raise ProjectError(
            f"{taken[-1]} already exists with other content",
            hint="remove it, or choose another folder",
            code="FileExists",
        )
    folder.mkdir(parents=True, exist_ok=True)
    for to, source in copies.items():
        to.parent.mkdir(parents=True, exist_ok=True)
        with replace_atomically(to) as fresh:
            shutil.copyfile(source, fresh)
    write_files({str(to): one for to, one in code.items() if not to.exists()}, Path())
    if not file.exists():
        write_project_file(file, text)
    return file


def _name_function(text: str, document: Document, name: str) -> str:
    """Replace the source code that `sluice.train` has put into a project by the function's name."""
    section = document.values["estimator"]
    if isinstance(section["function"], dict) and section["function"].keys() == {
        "function",
        "files",
    }:
        return change_sections(text, document, {"estimator": section | {"function": name}})
    return text


def _list_copies(
    project: Project, inlined: Iterable[str], base: Path, folder: Path
) -> dict[Path, Path]:
    """Return the source of each file that the folder needs. Absolute paths need no copy."""
    own = project.features.function
    tables = [source.path for source in list_local_tables(project, base)]
    paths = [*list_local_files(project, base), *tables, *inlined, *([own.file] if own else [])]
    needed = [path for path in paths if (base / path).resolve() != (folder / path).resolve()]
    if outside := [path for path in needed if ".." in Path(path).parts or path in tables]:
        raise ProjectError(
            f"the source {outside[0]} would be outside {folder}",
            hint=f"use an absolute path for it, or save the project in a folder next to {base}",
            code="SourceOutsideProject",
        )
    return {folder / path: base / path for path in needed}
