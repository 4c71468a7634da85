"""YAML parsing that records the position of each key.

Plain scalars follow YAML 1.2: `on` and `no` are strings, `1e-3` is a number, and `010` is ten.
PyYAML implements YAML 1.1 by default, where a key called `on` becomes `True`.
"""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from sluice_core.yaml_loader import YamlLimitError, check_yaml_limits
from sluice_kube.yaml_keys import find_repeated_keys

from sluice_components.errors import FilePosition, KeyPath, Problem, ProjectError, format_path

_INT = "tag:yaml.org,2002:int"
_FLOAT = "tag:yaml.org,2002:float"
_BOOL = "tag:yaml.org,2002:bool"
_TIMESTAMP = "tag:yaml.org,2002:timestamp"
"""Dates stay strings: PyYAML rejects 2024-13-01 without a position, while the models report one."""


_Loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class _CoreLoader(_Loader):  # type: ignore[misc]
    """A SafeLoader with the booleans and numbers of the YAML 1.2 core schema."""


def _read_int(loader: yaml.SafeLoader, node: yaml.ScalarNode) -> int:
    return int(loader.construct_scalar(node))


def _read_float(loader: yaml.SafeLoader, node: yaml.ScalarNode) -> float:
    return float(loader.construct_scalar(node).replace(".inf", "inf").replace(".nan", "nan"))


_CoreLoader.yaml_implicit_resolvers = {
    first: [
        (tag, pattern) for tag, pattern in pairs if tag not in {_INT, _FLOAT, _BOOL, _TIMESTAMP}
    ]
    for first, pairs in yaml.SafeLoader.yaml_implicit_resolvers.items()
}
for _tag, _pattern, _first in (
    (_BOOL, r"^(true|True|TRUE|false|False|FALSE)$", "tTfF"),
    (_INT, r"^[-+]?[0-9]+$", "-+0123456789"),
    (_FLOAT, r"^[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?$", "-+.0123456789"),
    (_FLOAT, r"^([-+]?\.inf|\.nan)$", "-+."),
):
    _CoreLoader.add_implicit_resolver(_tag, re.compile(_pattern), list(_first))
_CoreLoader.add_constructor(_INT, _read_int)
_CoreLoader.add_constructor(_FLOAT, _read_float)


@dataclass(frozen=True, slots=True, kw_only=True)
class Document:
    """A parsed YAML file: its values, and the node tree with their positions."""

    file: str
    """The file name shown in messages."""
    root: yaml.Node
    values: dict[str, Any]
    shows_lines: bool = True
    """False for a generated text, whose line numbers would mislead the user."""
    repeated: tuple[Problem, ...] = ()
    """The repeated keys, if the caller reports them together with other problems."""

    def format_problem(self, problem: Problem) -> str:
        """Return the message of a problem, after its position and its key."""
        at = self.find_position(problem.path)
        place = f"{self.file}:{at.line}:{at.column}: " if self.shows_lines else ""
        return f"{place}{at.path}: {problem.message}"

    def find_position(self, path: KeyPath) -> FilePosition:
        """Return the position of a key path, or of its parent if the key is missing.

        Intermediate steps that are not in the file, such as pydantic's union tags, are skipped.
        """
        node: yaml.Node | None = self.root
        mark, steps = self.root.start_mark, list[str | int]()
        for depth, step in enumerate(path):
            found = _find_child(node, step)
            if found is not None:
                mark, node = found
            if found is not None or depth == len(path) - 1:
                steps.append(step)
        return FilePosition(
            line=mark.line + 1, column=mark.column + 1, path=format_path(tuple(steps))
        )


def read_document(file: Path, *, lists_repeated: bool = False) -> Document:
    """Read a YAML file whose top level is a mapping.

    Raises:
        ProjectError: The file cannot be read, or its syntax is wrong.
    """
    return parse_document(read_text(file), file.name, lists_repeated=lists_repeated)


def parse_document(
    text: str, name: str, *, shows_lines: bool = True, lists_repeated: bool = False
) -> Document:
    """Parse YAML whose top level is a mapping. Messages refer to it by `name`.

    Raises:
        ProjectError: The syntax is wrong, or a key is repeated and `lists_repeated` is not set.
    """
    try:
        root, values, repeated = _load(text)
    except YamlLimitError as error:
        raise ProjectError(f"{name}: {error}", code="YamlLimitExceeded") from error
    except ValueError as error:  # an integer that exceeds Python's digit limit
        raise ProjectError(
            f"{name}: a value cannot be read: {error}", code="InvalidYaml"
        ) from error
    except yaml.YAMLError as error:
        message = _syntax_message(name, error, shows_lines=shows_lines)
        raise ProjectError(message, code="InvalidYaml") from error
    if root is None or not isinstance(values, dict):
        place = f"{name}:1:1: " if shows_lines else ""
        raise ProjectError(
            f"{place}not a project file; it must be a mapping with keys such as `name:` "
            "and `source:`; `sluice init` creates an example",
            code="NotAMapping",
        )
    document = Document(
        file=name, root=root, values=values, shows_lines=shows_lines, repeated=tuple(repeated)
    )
    if repeated and not lists_repeated:
        repeated.sort(key=lambda one: document.find_position(one.path).line)
        message = "\n".join(map(document.format_problem, repeated))
        raise ProjectError(message, code="InvalidProject", problems=repeated)
    return document


def parse_value(text: str) -> Any:
    """Parse a single YAML value with the rules of the project file.

    Raises:
        ProjectError: The text is not valid YAML, or repeats a key.
    """
    try:
        _, value, repeated = _load(text)
    except (yaml.YAMLError, ValueError) as error:
        raise ProjectError(
            f"{text!r}: invalid YAML: {' '.join(str(error).split())}", code="InvalidYaml"
        ) from error
    for problem in repeated:
        raise ProjectError(f"{format_path(problem.path)}: {problem.message}", code=problem.code)
    return value


def _load(text: str) -> tuple[yaml.Node | None, Any, list[Problem]]:
    """Return the node tree, its value, and a problem for each repeated key."""
    check_yaml_limits(text)
    loader = _CoreLoader(text)
    if (root := loader.get_single_node()) is None:
        return None, None, []
    repeated = [
        Problem(
            path=path,
            message=f"the key appears {len(keys)} times; keep only one",
            code="DuplicateKey",
        )
        for path, keys in find_repeated_keys(root)
    ]
    return root, loader.construct_document(root), repeated


def read_text(file: Path) -> str:
    """Read a project file.

    Raises:
        ProjectError: The file is missing, unreadable or not UTF-8.
    """
    try:
        return file.read_text(encoding="utf-8")
    except FileNotFoundError as error:
        raise ProjectError(
            f"{file}: no such file",
            hint="run `sluice init` to create a project file",
            code="FileNotFound",
        ) from error
    except UnicodeDecodeError as error:
        raise ProjectError(
            f"{file}: not UTF-8 text (byte {error.start})",
            hint="save it as UTF-8",
            code="EncodingMismatch",
        ) from error
    except OSError as error:
        raise ProjectError(
            f"{file}: cannot be read: {error.strerror}", code="UnreadableFile"
        ) from error


def _syntax_message(file: str, error: yaml.YAMLError, *, shows_lines: bool) -> str:
    if not isinstance(error, yaml.MarkedYAMLError) or error.problem_mark is None:
        return f"{file}: invalid YAML: {error}"
    mark = error.problem_mark
    context = f" ({error.context})" if error.context else ""
    place = f"{file}:{mark.line + 1}:{mark.column + 1}: " if shows_lines else ""
    return f"{place}invalid YAML: {error.problem}{context}"


def _find_child(node: yaml.Node | None, step: str | int) -> tuple[yaml.Mark, yaml.Node] | None:
    if isinstance(node, yaml.MappingNode):
        pairs = reversed(node.value)
        return next(
            ((key.start_mark, value) for key, value in pairs if key.value == str(step)), None
        )
    if isinstance(node, yaml.SequenceNode) and isinstance(step, int) and step < len(node.value):
        return node.value[step].start_mark, node.value[step]
    return None
