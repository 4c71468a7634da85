"""Loading and static validation of the module with the project's custom feature function."""

import ast
from collections.abc import Iterator
from difflib import get_close_matches
from importlib.util import find_spec
from pathlib import Path

from sluice_package.model_code import list_imports

from sluice_components.problem import Problem
from sluice_components.project.features import Features


def read_function(features: Features, folder: Path) -> tuple[Features, list[Problem]]:
    """Return the features with the function's source code loaded, and any problems found."""
    function = features.function
    if function is None:
        return features, []
    try:
        text = (folder / function.file).read_text(encoding="utf-8-sig")
        problems = list(_find_problems(text, function.file, function.function, folder))
    except FileNotFoundError:
        problems = [
            _problem(
                f"{function.file} was not found next to the project file; add it there, or "
                "correct the module name",
                code="FileNotFound",
            )
        ]
    except SyntaxError as error:
        problems = [_problem(f"{function.file}:{error.lineno}: {error.msg}", code="InvalidSyntax")]
    except (OSError, ValueError) as error:
        problems = [
            _problem(
                f"{function.file}: {error}; it must be a readable Python file in UTF-8",
                code="UnreadableFile",
            )
        ]
    else:
        read = function.model_copy(update={"source": text})
        features = features.model_copy(update={"function": read})
    return features, problems


def _problem(message: str, *, code: str) -> Problem:
    return Problem(path=("features", "function"), code=code, message=message)


def _find_problems(text: str, file: str, function: str, folder: Path) -> Iterator[Problem]:
    needed = {*list_imports(text)}
    for line, name in list_imports(text, later=True):
        neighbours = (folder / f"{name}.py", folder / name / "__init__.py")
        if name.startswith(".") or any(one.exists() for one in neighbours):
            yield _problem(
                f"{file}:{line}: the local module {name} is not packaged with the model; copy the "
                f"code that you need into {file}",
                code="LocalImport",
            )
        elif (line, name) in needed and find_spec(name) is None:
            yield _problem(
                f"{file}:{line}: the module {name!r} is not installed; install it, or remove the "
                "import",
                code="MissingModule",
            )
    known = [node.name for node in ast.parse(text).body if isinstance(node, ast.FunctionDef)]
    if function not in known:
        near = get_close_matches(function, known, n=1)
        hint = f"did you mean {near[0]!r}?" if near else f"it has {', '.join(known) or 'none'}"
        yield _problem(f"{file} has no function {function!r}; {hint}", code="UnknownFunction")
