"""Lists the modules that a loaded model or a source file refers to.

A model's own interpreter also runs `scan_object`: it must work with Python 3.8, without Sluice.
"""

from __future__ import annotations

import ast
import dis
import gc
import logging
import re
import sys
from contextlib import suppress
from importlib.util import resolve_name
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, Final

import numpy as np

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_PLAIN: Final = frozenset({str, bytes, int, float, bool, type(None)})


def scan_object(model: object) -> set[str]:
    """Return the modules of all classes and functions that an object contains."""
    names: set[str] = set()
    seen: dict[int, object] = {}
    waiting = [model]
    while waiting:
        one: Any = waiting.pop()
        if (kind := type(one)) in _PLAIN or id(one) in seen:
            continue
        seen[id(one)] = one
        if issubclass(kind, ModuleType):
            names.add(one.__name__)
        elif issubclass(kind, (type, FunctionType)) and _is_importable(one):
            names.add(one.__module__)
        elif kind is FunctionType:  # stored as bytecode
            codes = list(walk_code(one.__code__))
            names.update(*map(_scan_bytecode, codes))
            waiting += (one.__globals__.get(name) for code in codes for name in code.co_names)
            waiting += [one.__closure__, one.__defaults__, one.__kwdefaults__]
        elif kind is np.ndarray:
            waiting += one.ravel().tolist() if one.dtype == object else []
        elif not issubclass(kind, (logging.Logger, FrameType)):  # these lead to the whole process
            waiting += [kind, *gc.get_referents(one)]
    return names


def parse_source(file: Path) -> list[ast.AST]:
    """Return a module's nodes, without the blocks that run only as a script or in type checks."""
    with suppress(SyntaxError, ValueError):  # the import reports it, if the model needs the file
        tree = ast.parse(file.read_bytes())
        for node in (one for one in tree.body if isinstance(one, ast.If)):
            if re.fullmatch(
                r"__name__ == '__main__'|(\w+\.)?TYPE_CHECKING", ast.unparse(node.test)
            ):
                node.body = []
        return list(ast.walk(tree))
    return []


def scan_source(file: Path, package: str = "") -> Iterator[str]:
    """Yield the absolute name of everything that a module imports, also inside functions."""
    for node in parse_source(file):
        if isinstance(node, ast.Import):
            yield from (one.name for one in node.names)
        elif isinstance(node, ast.ImportFrom):
            with suppress(ImportError):
                base = resolve_name("." * node.level + (node.module or ""), package)
                yield from (f"{base}.{one.name}" for one in node.names)
        elif isinstance(node, ast.Call) and node.args and _is_import_call(node):
            name = getattr(node.args[0], "value", None)
            is_known = isinstance(name, str) and not name.startswith(".")
            yield str(name) if is_known else f"{package.partition('.')[0]}.*"


def walk_code(code: CodeType) -> Iterator[CodeType]:
    """Yield the code and that of all definitions in it."""
    yield code
    for one in code.co_consts:
        if isinstance(one, CodeType):
            yield from walk_code(one)


def _is_import_call(node: ast.Call) -> bool:
    name = getattr(node.func, "attr", None) or getattr(node.func, "id", None)
    return name in {"import_module", "__import__"}


def _is_importable(one: Any) -> bool:
    name = getattr(one, "__module__", None)
    if not isinstance(name, str) or name == "__main__" or name not in sys.modules:
        return False
    found: Any = sys.modules[name]
    if isinstance(one, FunctionType) and one.__globals__ is getattr(found, "__dict__", None):
        return True
    for part in one.__qualname__.split("."):
        found = getattr(found, part, None)
    return found is one


def _scan_bytecode(code: CodeType) -> Iterator[str]:
    module = ""
    for step in dis.get_instructions(code):
        if step.opname == "IMPORT_NAME":
            yield (module := step.argval)
        elif step.opname == "IMPORT_FROM":
            yield f"{module}.{step.argval}"
