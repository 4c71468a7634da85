"""The worker process, which calls a model's libraries for its parent.

It runs as a script in the model's environment: it must work with Python 3.8, without Sluice.
"""

from __future__ import annotations

import importlib
import itertools
import operator
import os
import platform
import sys
import threading
import traceback
from importlib import metadata
from multiprocessing.connection import Connection
from pathlib import Path
from types import ModuleType
from typing import Any

_AT_START = frozenset(sys.modules)
_INSTALLED = [one for one in sys.path if one != str(Path(__file__).resolve().parent)]
"""Excludes the folders of vendored libraries, which setuptools adds later."""


def _import_text(name: str, text: str) -> Any:
    module = sys.modules[name] = ModuleType(name)
    exec(compile(text, f"{name}.py", "exec"), vars(module))  # noqa: S102 - verified by the parent
    return module


def _describe(packaged: set[str]) -> dict[str, Any]:
    imported = {name.partition(".")[0] for name in sys.modules.keys() - _AT_START}
    names = {one.metadata["Name"] for one in _find_distributions(imported - packaged)}
    return {
        "python": platform.python_version(),
        "platform": f"{sys.platform}-{platform.machine()}",
        "requirements": sorted(f"{name}=={metadata.version(name)}" for name in names if name),
    }


def _find_distributions(modules: set[str]) -> list[metadata.Distribution]:
    return [one for one in metadata.distributions(path=_INSTALLED) if _provides(one, modules)]


def _provides(distribution: metadata.Distribution, modules: set[str]) -> bool:
    files = distribution.read_text("RECORD") or distribution.read_text("top_level.txt") or ""
    return any(one.partition("/")[0].partition(".py")[0] in modules for one in files.splitlines())


_OPERATIONS: dict[str, Any] = {
    "import_module": importlib.import_module,
    "import_text": _import_text,
    "add_path": lambda folder: sys.path.insert(0, folder),
    "is_imported": sys.modules.__contains__,
    "describe": _describe,
    "find_distributions": _find_distributions,
    "call": lambda function, args, options: function(*args, **options),
    "call_method": lambda owner, name, *args: getattr(owner, name)(*args),
    "getattr": getattr,
    "getitem": operator.getitem,
    "list": list,
    "len": len,
    "bool": bool,
    "str": str,
}


def _list_classes(value: object) -> tuple[tuple[str, str], ...]:
    return tuple((str(kind.__module__), kind.__name__) for kind in type(value).__mro__[:-1])


def _serve(connection: Connection, wire: Any) -> None:
    objects: dict[int, Any] = {}
    numbers = itertools.count()

    def refer(value: object) -> tuple[int, Any]:
        number = next(numbers)
        objects[number] = value
        return number, _list_classes(value)

    while True:
        request = connection.recv_bytes()
        try:
            operation, args, released = wire.load(request, objects.__getitem__)
            for number in released:
                del objects[number]
            response = wire.dump((_OPERATIONS[operation](*args), None), refer)
        except (Exception, SystemExit) as error:  # noqa: BLE001 - raised again in the parent
            name = error.name if isinstance(error, ImportError) else None
            frames = [tuple(one) for one in traceback.extract_tb(error.__traceback__)]
            response = wire.dump((None, (_list_classes(error), str(error), name, frames)), refer)
        connection.send_bytes(response)


def _exit_with_parent(lifeline: int) -> None:
    os.read(lifeline, 1)
    os._exit(0)


def _main() -> None:
    sys.path[:] = _INSTALLED  # a neighbour such as worker.py would hide a module of the user
    connection = Connection(int(sys.argv[1]))
    os.set_inheritable(connection.fileno(), False)  # noqa: FBT003 - positional only
    threading.Thread(target=_exit_with_parent, args=(0,), daemon=True).start()
    try:
        wire = _import_text("sluice_wire", Path(__file__).with_name("wire.py").read_text("utf-8"))
    except Exception as error:  # noqa: BLE001 - a broken installation can raise anything
        connection.send_bytes(f"{type(error).__name__}: {error}".encode())
        return
    try:
        connection.send_bytes(b"")
        _serve(connection, wire)
    except (EOFError, ConnectionError):
        os._exit(0)


if __name__ == "__main__":
    _main()
