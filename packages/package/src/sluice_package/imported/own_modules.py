"""An MLflow model's bundled modules, importable only while the model is being loaded or called.

Two versions of a model in one server usually bundle different modules with the same name.
"""

import pkgutil
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Final

_ACTIVE: Final = threading.RLock()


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

    def _remove(self) -> dict[str, ModuleType]:
        names = [name for name in list(sys.modules) if name.partition(".")[0] in self._names]
        return {name: sys.modules.pop(name) for name in names}
