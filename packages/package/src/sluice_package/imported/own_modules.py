"""An imported model's bundled modules, importable only while the model is being loaded or called.

Two versions of a model in one server usually bundle different modules with the same name.
"""

import ast
import pkgutil
import re
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Final

from sluice_package.bytecode import find_bytecode

_ACTIVE: Final = threading.RLock()
"""`sys.modules` is global, so all models that need their modules share this lock in a process."""
_LOOKUP: Final = re.compile(
    rb"importlib|__import__|pkgutil|pkg_resources|sys\.modules|multiprocessing|ProcessPool"
    rb"|pickle|dill|load_model|(?<!json)(?<!yaml)(?<!_)\.load\(|import .*\bload\b|\b(eval|exec)\("
)
"""Code that may find a module by its name."""


class OwnModules:
    """The modules in one folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = str(folder)
        self._names = {module.name for module in pkgutil.iter_modules([self._folder])}
        self._names |= {path.name for path in folder.iterdir() if path.is_dir()}
        self._imported: dict[str, ModuleType] = {}

    @contextmanager
    def activate(self) -> Iterator[None]:
        """Resolve imports to these modules within the block. Concurrent activations wait."""
        with _ACTIVE:
            hidden, path = self._remove(), sys.path
            sys.modules.update(self._imported)
            sys.path = [self._folder, *path]
            try:
                yield
            finally:
                self._imported, sys.path = self._remove(), path
                sys.modules.update(hidden)

    def may_import_later(self, model: Path) -> bool:
        """Return whether the model in this folder may import one of the modules in a call.

        Other models need no activation after loading, so their calls never wait for each other.
        """
        return find_bytecode(model) is not None or any(
            self._has_late_import(file.read_bytes()) for file in model.rglob("*.py")
        )

    def _has_late_import(self, source: bytes) -> bool:
        try:
            nodes = ast.walk(ast.parse(source))
        except (SyntaxError, ValueError):
            return False
        functions = (
            one for one in nodes if isinstance(one, ast.FunctionDef | ast.AsyncFunctionDef)
        )
        for node in (node for function in functions for node in ast.walk(function)):
            if isinstance(node, ast.Import | ast.ImportFrom):
                words = set(re.findall(r"\w+", ast.unparse(node)))
                if getattr(node, "level", 0) or words & self._names:
                    return True
        return _LOOKUP.search(source) is not None

    def _remove(self) -> dict[str, ModuleType]:
        names = [name for name in list(sys.modules) if name.partition(".")[0] in self._names]
        return {name: sys.modules.pop(name) for name in names}
