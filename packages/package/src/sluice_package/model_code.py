"""Source modules that are bundled with a model.

A module is named after its file and the digest of its source, such as `my_features_0c4e…`. A
pickled model therefore references exactly the source it was built with, and models from different
packages in one process never use each other's functions.
"""

import ast
import hashlib
import re
import sys
import threading
from collections.abc import Iterable, Iterator, Mapping
from importlib.abc import ExecutionLoader, InspectLoader
from importlib.util import module_from_spec, spec_from_loader
from types import ModuleType
from typing import Final

from typing_extensions import override

_DIGITS: Final = 16
_NAME: Final = re.compile(rf"(?P<stem>\w+)_[0-9a-f]{{{_DIGITS}}}")
_IMPORTING: Final = threading.RLock()


class _TextLoader(ExecutionLoader):
    """Loads a module from source text and provides the source lines for tracebacks."""

    def __init__(self, text: str) -> None:
        self._text = text

    @override
    def get_source(self, fullname: str) -> str:
        return self._text

    @override
    def get_filename(self, fullname: str) -> str:
        return f"{fullname}.py"


def name_module(stem: str, text: str) -> str:
    """Return the module name for a file with this stem and source."""
    return f"{stem}_{hashlib.sha256(text.encode()).hexdigest()[:_DIGITS]}"


def is_named_by_digest(name: str, text: str) -> bool:
    """Return whether the digest in the module name matches this source."""
    found = _NAME.fullmatch(name)
    return found is not None and name_module(found["stem"], text) == name


def import_text(name: str, text: str) -> ModuleType:
    """Import a module from source text, executing it only once per process.

    Raises:
        Exception: Any exception that the module raises.
    """
    with _IMPORTING:
        if name in sys.modules:
            return sys.modules[name]
        loader = _TextLoader(text)
        spec = spec_from_loader(name, loader)
        assert spec is not None, "there is a loader"
        module = module_from_spec(spec)
        sys.modules[name] = module
        try:
            loader.exec_module(module)
        except BaseException:
            del sys.modules[name]
            raise
        return module


def find_texts(names: Iterable[str]) -> Mapping[str, str]:
    """Return the source of each of these modules whose name has the digest of its source."""
    texts = {}
    for name in sorted(filter(_NAME.fullmatch, names)):
        # MLflow may have imported the module from a file in a package.
        loader = getattr(sys.modules.get(name), "__loader__", None)
        text = loader.get_source(name) if isinstance(loader, InspectLoader) else None
        if text is not None and is_named_by_digest(name, text):
            texts[name] = text
    return texts


def list_imports(text: str, *, later: bool = False) -> Iterator[tuple[int, str]]:
    """Yield the line number and top-level name of each unconditional import.

    Args:
        text: Source of a module.
        later: Whether to include imports inside functions and conditional blocks.

    Raises:
        SyntaxError: The text is not valid Python.
    """
    tree = ast.parse(text)
    for node in ast.walk(tree) if later else tree.body:
        if isinstance(node, ast.Import):
            yield from ((node.lineno, one.name.partition(".")[0]) for one in node.names)
        elif isinstance(node, ast.ImportFrom):
            # A relative import keeps its leading dots, because there is no parent package.
            yield node.lineno, "." * node.level + (node.module or "").partition(".")[0]
