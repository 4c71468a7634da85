"""Reads and validates the code of the functions that a project file names.

The validation is static and does not run the code.
"""

import ast
from collections.abc import Iterator
from difflib import get_close_matches
from importlib.util import decode_source, find_spec
from pathlib import Path

from sluice_base.errors import InvalidValueError
from sluice_package.model_code import list_imports

from sluice_components.errors import Problem
from sluice_components.own_code.finder import ModuleFinder
from sluice_components.own_code.screening import find_resources, find_secret
from sluice_components.project.features import Features
from sluice_components.project.own_code import OwnCode


def read_code(code: OwnCode, folder: Path) -> dict[str, object]:
    """Return the fields `files` and `digest`. Files that the project file includes are kept.

    Raises:
        InvalidValueError: The function is missing, or its code is invalid or contains a secret.
    """
    read = code.model_copy(update={"files": code.files or _read_files(code, folder)})
    if read.file not in read.files:
        raise InvalidValueError(
            f"{read.file} was not found next to the project file",
            hint="add it there under a name that no library has, or correct the module name",
            code="FileNotFound",
        )
    try:
        trees = {p: ast.parse(text, p) for p, text in read.files.items() if p.endswith(".py")}
    except SyntaxError as error:
        problem = f"{error.filename}:{error.lineno}: {error.msg}"
        raise InvalidValueError(problem, code="InvalidSyntax") from error
    known = [one.name for one in trees[read.file].body if isinstance(one, ast.FunctionDef)]
    if read.name not in known:
        near = get_close_matches(read.name, known, n=1)
        raise InvalidValueError(
            f"{read.file} has no function {read.name!r}",
            hint=f"did you mean {near[0]!r}?" if near else f"it has {', '.join(known) or 'none'}",
            code="UnknownFunction",
        )
    return {"files": read.files, "digest": read.compute_digest()}


def _read_files(code: OwnCode, folder: Path) -> dict[str, str]:
    finder = ModuleFinder([], [], None)
    finder.folders += [folder.absolute(), folder.absolute() / "src"]
    finder.add([code.module])
    files = finder.files | find_resources(finder.files)[0]
    if place := find_secret(files):
        raise InvalidValueError(
            f"the code seems to contain a secret ({place}), and is stored with the model",
            hint="read it from an environment variable",
            code="SecretInCode",
        )
    texts = {}
    for path, file in sorted(files.items()):
        try:
            texts[str(path)] = decode_source(file.read_bytes())
        except (OSError, SyntaxError, ValueError) as error:
            raise InvalidValueError(
                f"{path} is not a readable text file",
                hint="save it as UTF-8, or install compiled code as a library",
                code="UnreadableFile",
            ) from error
    return texts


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
