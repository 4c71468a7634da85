"""Detects a model that reads the clock, whose stored predictions would expire.

The code is inspected, because moving the clock would affect every thread of the process. A model's
own interpreter also runs this file: it must work with Python 3.8, without the rest of Sluice.
"""

from __future__ import annotations

import ast
import dis
import sys
from contextlib import suppress
from inspect import CO_OPTIMIZED, getsource
from types import CodeType, FrameType, FunctionType
from typing import TYPE_CHECKING, Any, Final

from sluice_components.own_code.references import walk_code

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

_DATE_METHODS: Final = frozenset({"now", "utcnow", "today"})
_TIME_FUNCTIONS: Final = frozenset({"time", "time_ns", "localtime", "gmtime", "strftime"})
_DATE_PARSERS: Final = frozenset({"Timestamp", "to_datetime", "datetime64", "Period"})
_LOAD_HOOKS: Final = frozenset({"load_context", "_load_pyfunc", "__setstate__"})
_IS_MAIN: Final = "ops=[Eq()], comparators=[Constant(value='__main__'"
_UNAFFECTED: Final = frozenset({"dateutil", "mlflow", "numpy", "pandas"})
"""Modules that read the clock only for logs, or when their caller requests it."""


def find_clock(predict: Callable[[], object], folder: Path, worker: Any = None) -> str:
    """Return the function or file that reads the clock to load or predict, or an empty string.

    Args:
        predict: Calls the model.
        folder: The package, with the model's source files.
        worker: The interpreter that runs the model, unless it is this one.
    """
    module = sys.modules[__name__]
    if worker:
        for name in (walk_code.__module__, __name__):
            module = worker.import_text(name, getsource(sys.modules[name]))
    trace = module.Trace(_UNAFFECTED | sys.stdlib_module_names)
    try:
        predict()
    finally:
        trace.stop()
    return str(trace.find_clock(folder))


class Trace:
    """Records the code that this thread runs from now on, except that of the ignored modules."""

    def __init__(self, ignored: frozenset[str]) -> None:
        self._ignored, self._previous = ignored, sys.gettrace()
        self._called: set[CodeType] = set()
        sys.settrace(self._record)

    def stop(self) -> None:
        """Stop recording."""
        sys.settrace(self._previous)

    def find_clock(self, folder: Path) -> str:
        """Search the recorded code, and the source files in the folder that it can reach."""
        own = [code for code in self._called if "-packages" not in code.co_filename]
        stored = [code for file in sorted(folder.rglob("*.py")) for code in _compile(file)]
        # Without a traced call, the model runs in another thread or process.
        used = _select_reachable(stored, own) if own else stored
        found = [code for code in (*self._called, *used) if _reads_date(code)]
        found += filter(_reads_time, used)  # libraries use `time` to measure durations
        return min(map(_describe, found), default="")

    def _record(self, frame: FrameType, _event: str, _argument: object) -> None:
        code, root = frame.f_code, str(frame.f_globals.get("__name__")).partition(".")[0]
        if (
            root in self._ignored
            or root.startswith(("sluice_", "namedtuple_"))
            or code in self._called
            or code.co_filename.endswith("sluice_package/environment/program.py")
            or (code.co_name.startswith("__") and code.co_filename == "<string>")  # of a dataclass
        ):
            return
        self._called.add(code)
        # A class from a notebook has no source file in which to find its hooks.
        hooks = (getattr(type(frame.f_locals.get("self")), name, None) for name in _LOAD_HOOKS)
        self._called.update(one.__code__ for one in hooks if isinstance(one, FunctionType))


def _compile(file: Path) -> Iterator[CodeType]:
    """Yield the code of a module and of all its definitions, without its `__main__` block."""
    with suppress(SyntaxError, ValueError):
        tree = ast.parse(file.read_bytes())
        tree.body = [
            node
            for node in tree.body
            if not (isinstance(node, ast.If) and _IS_MAIN in ast.dump(node.test))
        ]
        yield from walk_code(compile(tree, file.name, "exec"))


def _select_reachable(stored: list[CodeType], called: list[CodeType]) -> list[CodeType]:
    """Return the code that was called or runs at load time, and the functions that it names."""
    added = called + [
        code for code in stored if not code.co_flags & CO_OPTIMIZED or code.co_name in _LOAD_HOOKS
    ]
    found: list[CodeType] = []
    while added:
        found += added
        names = {name for code in added for name in _list_loaded(code)}
        added = [code for code in stored if code.co_name in names and code not in found]
    return found


def _list_loaded(code: CodeType) -> list[str]:
    """Return the global names and attributes that the code reads."""
    steps = dis.get_instructions(code)
    return [one.argval for one in steps if one.opcode in dis.hasname and "LOAD" in one.opname]


def _pair_steps(code: CodeType) -> Iterator[tuple[dis.Instruction, dis.Instruction]]:
    steps = list(dis.get_instructions(code))
    return zip(steps, steps[1:])


def _reads_date(code: CodeType) -> bool:
    if _DATE_PARSERS.intersection(code.co_names) and _DATE_METHODS.intersection(code.co_consts):
        return True
    return not _DATE_METHODS.isdisjoint(code.co_names) and any(
        step.opname in {"LOAD_ATTR", "LOAD_METHOD"}
        and step.argval in _DATE_METHODS
        and owner.argval != "self"
        for owner, step in _pair_steps(code)
    )


def _reads_time(code: CodeType) -> bool:
    return "time" in code.co_names + code.co_freevars and any(
        owner.argval == "time"
        and owner.opname in {"LOAD_GLOBAL", "LOAD_NAME", "LOAD_FAST", "LOAD_DEREF"}
        and (step.argval in _TIME_FUNCTIONS or ("CALL" in step.opname and not step.arg))
        for owner, step in _pair_steps(code)
    )


def _describe(code: CodeType) -> str:
    name = getattr(code, "co_qualname", code.co_name)
    return code.co_filename if name == "<module>" else name
