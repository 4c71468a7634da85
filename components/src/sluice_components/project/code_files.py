"""Reads the code of the functions that a project file names, without running it."""

import ast
from difflib import get_close_matches
from importlib.util import decode_source
from pathlib import Path

from sluice_base.errors import InvalidValueError

from sluice_components.own_code.finder import ModuleFinder
from sluice_components.own_code.screening import find_resources, find_secret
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
