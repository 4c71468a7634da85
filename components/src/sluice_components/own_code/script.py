"""Extracts a function from a script or notebook, without running any of its code."""

import ast
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from importlib.util import decode_source
from pathlib import Path
from typing import Final

from sluice_components.errors import ProjectError
from sluice_components.own_code.live_source import list_globals

_DEFINITIONS: Final = (ast.FunctionDef, ast.ClassDef, ast.Import, ast.ImportFrom)
_ASSIGNMENTS: Final = (ast.Assign, ast.AnnAssign, ast.AugAssign)
_WORK: Final = re.compile(r"read_\w+|load\w*|fetch_\w+|open|fit\w*|train\w*|parse_\w*args|connect")
"""The calls that read data or arguments, or that train."""
_USUAL: Final = re.compile(r"\.read_\w+\([^()]*\)$|train_test_split\(")
"""The steps that Sluice does itself."""
_TABLE_READERS: Final = re.compile(r"read_(csv|parquet|excel|feather|json|table)")


@dataclass(frozen=True, slots=True, kw_only=True)
class Extract:
    """A function with the top-level statements that it needs."""

    text: str
    is_importable: bool
    """Whether the file is a module that only defines things, so that it needs no copy."""
    missing: tuple[str, ...]
    """The variables that the function needs, but that the script computes from data."""
    parameters: tuple[str, ...]
    """The function's parameters that have no default."""
    returns: bool
    steps: tuple[str, ...]
    """The statements before its call that compute one of its arguments from a table."""
    table: str | None
    """The only file that the script reads with pandas, if it names one."""


def extract_function(file: Path, name: str) -> Extract:
    """Return a function with the imports, definitions and constants that it uses.

    Raises:
        ProjectError: The file is unreadable or invalid, or has no such function.
    """
    source, tree = _parse(file)
    functions = {one.name: one for one in tree.body if isinstance(one, ast.FunctionDef)}
    if name not in functions:
        near = get_close_matches(name, functions, n=1) or functions
        raise ProjectError(
            f"{file} has no top-level function {name!r}",
            hint=f"name one of: {', '.join(near)}"
            if near
            else "move the training into a function that takes the rows and returns the model",
            code="UnknownFunction",
        )
    computed, unsafe = set[str](), set[ast.stmt]()
    for node in tree.body:
        if not _is_harmless(node, computed, set(functions)):
            computed |= _list_bound(node)
            unsafe.add(node)
    needed, kept = {name, "*", "annotations"}, set[ast.stmt]()
    while found := [n for n in tree.body if n not in kept | unsafe and _list_bound(n) & needed]:
        kept.update(found)
        needed.update(*(list_globals(ast.unparse(node)) for node in found))
    arguments = functions[name].args
    positional = [one.arg for one in (*arguments.posonlyargs, *arguments.args)]
    is_module = file.suffix == ".py" and file.stem.isidentifier()
    return Extract(
        text=_write([node for node in tree.body if node in kept], source),
        is_importable=is_module and all(map(_is_inert, unsafe)) and not needed & computed,
        missing=tuple(sorted(needed & computed)),
        parameters=tuple(positional[: len(positional) - len(arguments.defaults)]),
        returns=any(isinstance(one, ast.Return) for one in ast.walk(functions[name])),
        steps=_list_steps(tree, name),
        table=_find_table(tree),
    )


def list_words(files: Mapping[str, str]) -> frozenset[str]:
    """Return the strings and attribute names in Python files, any of which may be a column."""
    texts = (text for path, text in files.items() if path.endswith(".py"))
    nodes = (node for text in texts for node in ast.walk(ast.parse(text)))
    words = (getattr(node, "attr", getattr(node, "value", None)) for node in nodes)
    return frozenset(word for word in words if isinstance(word, str))


def _parse(file: Path) -> tuple[str, ast.Module]:
    try:
        source = decode_source(file.read_bytes())
        if file.suffix == ".ipynb":
            cells = [one for one in json.loads(source)["cells"] if one["cell_type"] == "code"]
            source = "\n\n".join(_remove_magics("".join(one["source"])) for one in cells)
        return source, ast.parse(source)
    except SyntaxError as error:
        raise ProjectError(f"{file}:{error.lineno}: {error.msg}", code="InvalidSyntax") from error
    except (OSError, ValueError, LookupError, TypeError) as error:
        raise ProjectError(
            f"{file} is not a readable script or notebook: {error}", code="UnreadableFile"
        ) from error


def _remove_magics(cell: str) -> str:
    """Return a cell as plain Python, or nothing if it is in another language."""
    for text in (cell, re.sub(r"(?m)^([ \t]*)[%!].*", r"\1pass", cell)):
        try:
            ast.parse(text)
        except SyntaxError:
            continue
        return text
    return ""


def _is_harmless(node: ast.stmt, computed: set[str], functions: set[str]) -> bool:
    """Return whether a statement only defines something, without data or the script's functions."""
    if isinstance(node, _DEFINITIONS):
        return True
    if isinstance(node, ast.Try):
        return all(isinstance(one, ast.Import | ast.ImportFrom) for one in node.body)
    calls = (ast.unparse(one.func) for one in ast.walk(node) if isinstance(one, ast.Call))
    works = any(one in functions or _WORK.fullmatch(one.rpartition(".")[2]) for one in calls)
    is_setting = isinstance(node, _ASSIGNMENTS) or bool(_list_changed(node))
    return is_setting and not works and not list_globals(ast.unparse(node)) & computed


def _is_inert(node: ast.stmt) -> bool:
    if isinstance(node, ast.If):
        return ast.unparse(node.test) == "__name__ == '__main__'"
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def _list_changed(node: ast.stmt) -> set[str]:
    """Return the variable that a statement such as `FEATURES.append("age")` changes."""
    pattern = r"(\w+)\.(append|extend|insert|remove|pop|update|add|sort|set_params|set_output)\("
    found = isinstance(node, ast.Expr) and re.match(pattern, ast.unparse(node))
    return {found[1]} if found else set()


def _list_bound(node: ast.AST) -> set[str]:
    """Return the global names that a statement defines or changes."""
    if isinstance(node, ast.FunctionDef | ast.ClassDef):
        return {node.name}
    if isinstance(node, ast.alias):
        return {node.asname or node.name.partition(".")[0]}
    if isinstance(getattr(node, "ctx", None), ast.Store) and not isinstance(node, ast.Tuple):
        return set(re.findall(r"^\w+", ast.unparse(node)))
    if isinstance(node, ast.comprehension):
        return set()
    changed = _list_changed(node) if isinstance(node, ast.stmt) else set()
    return changed.union(*map(_list_bound, ast.iter_child_nodes(node)))


def _write(nodes: list[ast.stmt], source: str) -> str:
    lines, text, was_block = source.split("\n"), "", False
    for node in nodes:
        start = min(one.lineno for one in (node, *getattr(node, "decorator_list", ())))
        is_block = isinstance(node, ast.FunctionDef | ast.ClassDef)
        whole = "\n".join(lines[start - 1 : node.end_lineno])
        piece = whole if is_block else ast.get_source_segment(source, node)
        text += "\n\n" * bool(text and (is_block or was_block)) + f"{piece}\n"
        was_block = is_block
    return text


def _list_steps(tree: ast.Module, name: str) -> tuple[str, ...]:
    """Return the assignments on which the arguments of the function's first call depend."""
    bodies = (getattr(one, "body", None) for one in ast.walk(tree))
    for block in (one for one in bodies if isinstance(one, list)):
        simple = [one for one in block if isinstance(one, (*_ASSIGNMENTS, ast.Expr))]
        for place, node in enumerate(simple):
            calls = (one for one in ast.walk(node) if isinstance(one, ast.Call))
            if call := next((one for one in calls if ast.unparse(one.func) == name), None):
                return _trace(list_globals(ast.unparse(call)), simple[:place])
    return ()


def _trace(needed: set[str], earlier: Sequence[ast.stmt]) -> tuple[str, ...]:
    steps = list[str]()
    for node in reversed(earlier):
        if _list_bound(node) & needed:
            needed |= list_globals(text := ast.unparse(node))
            steps += [text] if list_globals(text) and not _USUAL.search(text) else []
    return tuple(reversed(steps))


def _find_table(tree: ast.Module) -> str | None:
    calls = (one for one in ast.walk(tree) if isinstance(one, ast.Call) and one.args)
    readers = (one for one in calls if _TABLE_READERS.fullmatch(getattr(one.func, "attr", "")))
    paths = {getattr(one.args[0], "value", None) for one in readers}
    return path if len(paths) == 1 and isinstance(path := paths.pop(), str) else None
