"""Calls a team's function: a step, a check or a training function.

The function runs from a copy of its files, which is also its working directory. It therefore finds
the same files in every place, and none that its digest does not cover. This is no security
boundary.
"""

import ast
import faulthandler
import importlib
import inspect
import io
import os
import platform
import random
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, chdir, contextmanager, redirect_stdout
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, Protocol, TypeVar

import numpy as np
import pandas as pd
from sluice_base.labels import parse_truth_value
from sluice_package.environment.build import build_environment
from sluice_package.environment.interpreter import read_versions
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.worker import Worker
from sluice_package.errors import PackageError
from sluice_package.imported.flavours import OwnModules

from sluice_components.errors import OwnCodeError

_GRACE_SECONDS: Final = 10
"""A step whose function ignores the timeout, as native code does, exits this much later."""
_REPEAT_CPU_SECONDS, _REPEAT_SECONDS = 0.4, 5.0
"""A function that has taken this long is not called again to find out whether it is random."""
_Result = TypeVar("_Result")


class _Code(Protocol):
    """The project's section `OwnCode`. The project imports this package, and not the reverse."""

    @property
    def function(self) -> str: ...
    @property
    def module(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def file(self) -> str: ...
    @property
    def files(self) -> Mapping[str, str]: ...
    @property
    def libraries(self) -> tuple[str, ...]: ...
    @property
    def timeout(self) -> timedelta: ...
    def prune(self) -> "_Code": ...


class _TimeoutSignal(BaseException):
    """Interrupts the function. Its `except Exception` does not catch this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadedFunction:
    """A function that can be called until its `load_function` block ends."""

    code: _Code
    folder: Path
    """The copy of `code.files`."""
    function: Any
    worker: Worker | None
    """The process of a function with other libraries, whose objects are then proxies."""
    seed: int

    @property
    def parameters(self) -> list[str]:
        """The names of the function's parameters."""
        signature = self._import("inspect").signature if self.worker else inspect.signature
        return list(signature(self.function).parameters)

    def __call__(self, *arguments: Any, **named: Any) -> Any:
        """Call the function with copies of all tables and arrays, and with seeded generators.

        Raises:
            OwnCodeError: The function failed or timed out, or expects text that was parsed.
        """
        if arguments and isinstance(arguments[0], pd.DataFrame):
            for problem, hint in _list_mismatches(self.code.prune().files, arguments[0]):
                raise self.build_error(problem, hint=hint, code="ComparisonNeverMatches")
        tables = (one for one in (*arguments, *named.values()) if isinstance(one, pd.DataFrame))
        is_personal = any(one.attrs.get("personal") for one in tables)
        copies = [*map(_copy, arguments)], {name: _copy(one) for name, one in named.items()}
        for name in ("random", "numpy.random"):
            self._import(name).seed(self.seed)
        with _report_failure(self.code, self.folder, is_personal=is_personal):
            return self.function(*copies[0], **copies[1])

    def call_repeatedly(
        self, call: Callable[[], _Result], is_same: Callable[[_Result, _Result], bool], repeats: int
    ) -> _Result:
        """Return the result of `call`, which is repeated silently as long as that costs little.

        Raises:
            OwnCodeError: The results differ.
        """
        began, cpu = time.monotonic(), time.process_time()
        result = call()
        for _ in range(repeats):
            is_slow = time.monotonic() - began > _REPEAT_SECONDS
            if is_slow or time.process_time() - cpu > _REPEAT_CPU_SECONDS:
                break
            with redirect_stdout(io.StringIO()):
                again = call()
            if not is_same(result, again):
                raise self.build_error(
                    "returned different results for the same input",
                    hint="seed its random generator, and do not read the clock or keep state",
                    code="FunctionIsRandom",
                )
        return result

    def build_error(self, problem: str, *, code: str, hint: str = "") -> OwnCodeError:
        """Return an error about the function's result, such as `returned None`."""
        return OwnCodeError(f"{self.code.function} {problem}", hint=hint, code=code)

    def _import(self, name: str) -> Any:
        return (self.worker or importlib).import_module(name)


@contextmanager
def load_function(code: _Code, seed: int = 0) -> Iterator[LoadedFunction]:
    """Import a function. Its modules are importable, and can be pickled, only within the block.

    Raises:
        OwnCodeError: The import failed or timed out, or its libraries cannot be installed.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="sluice-code-"))).resolve()
        write_files(code.files, folder)
        python = _find_interpreter(code)
        stack.callback(random.setstate, random.getstate())
        stack.callback(np.random.set_state, np.random.get_state())  # noqa: NPY002 - scripts use it
        worker = None
        if python is None:
            stack.enter_context(OwnModules(folder).activate())
        else:
            with chdir(folder):
                worker = stack.enter_context(Worker(python))
            worker.add_path(folder)
        with _report_failure(code, folder, is_personal=False):
            function = getattr((worker or importlib).import_module(code.module), code.name)
        yield LoadedFunction(code=code, folder=folder, function=function, worker=worker, seed=seed)


def write_files(files: Mapping[str, str], folder: Path) -> None:
    """Write the `files` of a function into a folder."""
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text, encoding="utf-8")


def _find_interpreter(code: _Code) -> Path | None:
    """Return an interpreter with the function's libraries, or None if this one has them."""
    python = platform.python_version()
    if not code.libraries or not Requirements.parse(python, code.libraries).compare():
        return None
    usual = read_versions(("numpy", "pandas"))
    pins = (f"{name}=={usual[name]}" for name in ("numpy", "pandas"))
    try:
        return build_environment(Requirements.parse(python, [*pins, *code.libraries]))
    except PackageError as error:
        raise OwnCodeError(
            f"{code.function} needs {', '.join(code.libraries)}: {error.problem}",
            hint="install these versions, or in a cluster give the step an `image` that has them",
            code=error.code,
        ) from error


def _copy(value: Any) -> Any:
    is_data = isinstance(value, pd.DataFrame | pd.Series | np.ndarray | dict | list)
    return value.copy() if is_data else value


@contextmanager
def _report_failure(code: _Code, folder: Path, *, is_personal: bool) -> Iterator[None]:
    """Run a team's code, and replace its exception by one that starts with its file and line."""
    try:
        with chdir(folder), _limit_time(code.timeout.total_seconds()):
            yield
    except (Exception, SystemExit, _TimeoutSignal) as error:  # noqa: BLE001 - any code can run here
        frames = [*traceback.extract_tb(error.__traceback__), *getattr(error, "remote_frames", ())]
        frames = [one for one in traceback.StackSummary.from_list(frames) if one[0] != __file__]
        own = [one for one in frames if Path(one.filename).is_relative_to(folder)]
        place = f"{own[-1].filename}:{own[-1].lineno}" if own else code.file
        failure = _explain(error, code, is_personal=is_personal)
        lines = traceback.format_list(frames[frames.index(own[0]) :]) if own else []
        text = "".join(["Traceback (most recent call last):\n", *lines, f"{failure.problem}\n"])
        sys.stderr.write(text.replace(f"{folder}{os.sep}", ""))
        message = f"{place}: {failure.problem}".replace(f"{folder}{os.sep}", "")
        raise OwnCodeError(message, hint=failure.hint, code=failure.code) from None


def _explain(error: BaseException, code: _Code, *, is_personal: bool) -> OwnCodeError:
    if isinstance(error, _TimeoutSignal):
        problem = f"{code.name} did not finish within {code.timeout.total_seconds():.0f}s"
        hint = "make it faster, or increase its `timeout`"
        return OwnCodeError(problem, hint=hint, code="FunctionTimedOut")
    hint = ""
    if isinstance(error, ModuleNotFoundError):
        hint = "install it, or add it to the function's `libraries`"
    elif isinstance(error, FileNotFoundError):
        hint = "the function gets no files of the project except its code; use `joins` for tables"
    text = "the message is hidden because it may contain personal data" if is_personal else error
    return OwnCodeError(f"{type(error).__name__}: {text}", hint=hint, code="FunctionFailed")


@contextmanager
def _limit_time(seconds: float) -> Iterator[None]:
    """Interrupt the block. Only a step's own process is ended if that has no effect."""

    def interrupt(*_: object) -> None:
        raise _TimeoutSignal

    with ExitStack() as stack:
        if "_KFP_RUNTIME" in os.environ:
            faulthandler.dump_traceback_later(seconds + _GRACE_SECONDS, exit=True, file=2)
            stack.callback(faulthandler.cancel_dump_traceback_later)
        if threading.current_thread() is threading.main_thread():
            handler: Callable[..., object] | int | None = signal.signal(signal.SIGALRM, interrupt)
            stack.callback(signal.signal, signal.SIGALRM, handler)
            earlier = signal.setitimer(signal.ITIMER_REAL, seconds)
            stack.callback(signal.setitimer, signal.ITIMER_REAL, *earlier)
        yield


def _list_mismatches(files: Mapping[str, str], rows: pd.DataFrame) -> Iterator[tuple[str, str]]:
    """Yield the problem and the remedy for each comparison of a column with its former text.

    Such a comparison never matches, because Sluice has parsed the text.
    """
    modules = ((path, ast.parse(text)) for path, text in files.items() if path.endswith(".py"))
    for path, tree in modules:
        for place, name, values in _list_comparisons(tree):
            if name in rows and all(isinstance(one, str) for one in values):
                yield from _check(f"in {path}:{place}", rows[name], list(map(str, values)))


def _check(place: str, column: "pd.Series[Any]", texts: list[str]) -> Iterator[tuple[str, str]]:
    for text in texts:
        problem = f"{place} compares {column.name!r} with {text!r}"
        if text.isalpha() and parse_truth_value(text) is not None and column.dtype.kind in "biuf":
            yield f"{problem}, but the column is Boolean", "use True or False"
        elif text != text.strip() and not column.isin(texts).any():
            yield f"{problem}, but its values are trimmed", "remove the spaces"


def _list_comparisons(tree: ast.AST) -> Iterator[tuple[int, str, list[object]]]:
    """Yield the line, the column and the constants of each `==`, `!=`, `isin` and `map`."""
    for node in ast.walk(tree):
        match node:
            case ast.Compare(left=column, ops=[ast.Eq() | ast.NotEq()], comparators=others):
                pass
            case ast.Call(
                func=ast.Attribute(value=column, attr="isin" | "map"),
                args=[ast.List(elts=others) | ast.Tuple(elts=others) | ast.Dict(keys=others)],
            ):
                pass
            case _:
                continue
        match column:
            case ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(value=str(name))):
                yield node.lineno, name, [getattr(one, "value", None) for one in others]
            case _:
                pass
