"""A process in another Python environment, and proxies for its objects.

Data is copied between the processes. Any other object stays in the worker, so the code that loads
and inspects a model is the same in every environment. A worker is not a security boundary.
"""

import builtins
import logging
import os
import signal
import subprocess
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache, partial
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import Any, Final, Self, TypeAlias

from sluice_base.environment import NO_TELEMETRY
from sluice_base.processes import Child
from typing_extensions import override

from sluice_package.environment import wire
from sluice_package.environment.interpreter import build_command, locate_python
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import choose_interpreter, read_interpreters
from sluice_package.errors import PackageError

_PROGRAM: Final = Path(__file__).with_name("program.py")
_POLL_SECONDS: Final = 0.2
"""A server interrupts a call that has timed out, which works only between two Python statements."""
_Classes: TypeAlias = tuple[tuple[str, str], ...]
"""The module and name of a class and of each of its bases."""

RETRY_SECONDS: Final = 5.0
_log = logging.getLogger(__name__)


class WorkerError(PackageError):
    """The worker could not start, or has exited."""


class Worker:
    """The process. It ends with its parent, or when it and all its proxies are unused."""

    def __init__(self, python: Path) -> None:
        """Start a worker with an interpreter or a virtual environment.

        Raises:
            PackageError: The path is not an interpreter that has NumPy and pandas.
        """
        self.python = locate_python(python)
        self.released: list[int] = []
        """The objects that the worker can drop, which are sent with the next request."""
        self._lock, self._parent = threading.Lock(), os.getpid()
        self._connection, theirs = Pipe()
        try:
            with theirs:
                self.process = Child(
                    build_command(self.python, "-u", "-Wignore", _PROGRAM, str(theirs.fileno())),
                    stdin=subprocess.PIPE,
                    stdout=2,
                    env=NO_TELEMETRY | os.environ,
                    pass_fds=[theirs.fileno()],
                    start_new_session=True,  # a server that drains after a signal still needs it
                )
            self.close = weakref.finalize(self, _stop, self.process, self._connection, os.getpid())
            problem = self._exchange(None).decode()
        except OSError as error:
            problem = str(error)
        except WorkerError:
            problem = f"it {self._describe_exit()}"
        if problem:
            raise WorkerError(
                f"{self.python} cannot run a model: {problem}",
                hint="use Python 3.8 or later, with NumPy and pandas installed",
                code="InvalidInterpreter",
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def is_running(self) -> bool:
        """Whether this process can use the worker. A fork cannot."""
        return self._parent == os.getpid() and self.process.poll() is None

    def import_module(self, name: str) -> Any:
        """Return a proxy for a module of the worker's environment."""
        return self.request("import_module", name)

    def import_text(self, name: str, text: str) -> Any:
        """Run source text as a module in the worker, and return a proxy for it."""
        return self.request("import_text", name, text)

    def add_path(self, folder: Path) -> None:
        """Let the modules in a folder take precedence over the installed ones."""
        self.request("add_path", str(folder))

    def describe(self, packaged: Iterable[str] = (), later: Iterable[str] = ()) -> dict[str, Any]:
        """Return the `environment` of a lineage, which pins the libraries imported so far.

        Args:
            packaged: Modules of the package, which are not libraries even if they are installed.
            later: Modules to pin too, because the model may import them for other rows.
        """
        found = self.request("describe", set(packaged))
        names = (one.metadata["Name"] for one in self.request("find_distributions", set(later)))
        version = self.import_module("importlib.metadata").version
        pins = {*found["requirements"], *(f"{name}=={version(name)}" for name in names if name)}
        return {**found, "requirements": sorted(pins), "own": True}

    def request(self, operation: str, *args: Any) -> Any:
        """Run an operation of `program.py`, and return its result or raise its exception."""
        with self._lock:
            released = [self.released.pop() for _ in range(len(self.released))]
            response = self._exchange(wire.dump((operation, args, released), _get_number))
        result, error = wire.load(response, lambda one: _mimic(one[1], Proxy)(self, one[0]))
        if error is not None:
            raise _rebuild_exception(*error)
        return result

    def _exchange(self, request: bytes | None) -> bytes:
        try:
            if request is not None:
                self._connection.send_bytes(request)
            while not self._connection.poll(_POLL_SECONDS):
                if not self.is_running:  # its own children can keep the connection open
                    raise EOFError  # noqa: TRY301
            return self._connection.recv_bytes()
        except (EOFError, OSError):
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(_POLL_SECONDS)
            self.close()
            raise WorkerError(
                f"the model's process ({self.python}) {self._describe_exit()}",
                hint="check its output in the log, and that it has enough memory",
                code="WorkerExited",
            ) from None
        except BaseException:
            self.close()  # the next request would receive this response
            raise

    def _describe_exit(self) -> str:
        status = self.process.wait()
        if status < 0:
            return f"was ended by signal {-status} ({signal.strsignal(-status)})"
        return f"exited with status {status}"


class Proxy:
    """An object in a worker. Its class has the module, name and base names of the real class."""

    __slots__ = ("proxy_number", "proxy_worker")

    def __init__(self, worker: Worker, number: int) -> None:
        self.proxy_worker, self.proxy_number = worker, number

    def __del__(self) -> None:
        self.proxy_worker.released.append(self.proxy_number)

    def __getattr__(self, name: str) -> Any:
        if name in Proxy.__slots__ or name.startswith("__array"):  # NumPy's expose memory addresses
            raise AttributeError(name)
        return self.proxy_worker.request("getattr", self, name)

    def __call__(self, *args: Any, **options: Any) -> Any:
        """Call the object in the worker."""
        return self.proxy_worker.request("call", self, args, options)

    def __getitem__(self, key: Any) -> Any:
        return self.proxy_worker.request("getitem", self, key)

    def __iter__(self) -> Iterator[Any]:
        items: Iterator[Any] = iter(self.proxy_worker.request("list", self))
        return items

    def __len__(self) -> int:
        return int(self.proxy_worker.request("len", self))

    def __bool__(self) -> bool:
        return bool(self.proxy_worker.request("bool", self))

    @override
    def __str__(self) -> str:
        return str(self.proxy_worker.request("str", self))


def call_method(owner: Any, name: str, *args: Any) -> Any:
    """Call a method of any object. For a proxy, this takes one request instead of two."""
    if isinstance(owner, Proxy):
        return owner.proxy_worker.request("call_method", owner, name, *args)
    return getattr(owner, name)(*args)


def _get_number(value: object) -> int:
    if not isinstance(value, Proxy):
        raise TypeError(f"a {type(value).__name__} cannot be sent to another environment")
    return value.proxy_number


@cache
def _mimic(classes: _Classes, base: type) -> type:
    for module, name in reversed(classes):
        base = type(name, (base,), {"__module__": module, "__slots__": ()})
    return base


def _rebuild_exception(
    classes: _Classes, text: str, name: str | None, frames: list[tuple[str, int, str, str]]
) -> BaseException:
    known = (getattr(builtins, one, None) for module, one in classes if module == "builtins")
    # Unicode errors and exception groups require other arguments.
    base = next(one for one in known if one and not one.__name__.endswith(("codeError", "Group")))
    members = {"__module__": classes[0][0], "__str__": lambda _: text, "name": name}
    error: BaseException = type(classes[0][1], (base,), members | {"remote_frames": frames})(text)
    return error


def _stop(process: Child, connection: Connection, parent: int) -> None:
    if os.getpid() == parent:
        process.stop()
        connection.close()


class EnvironmentModel:
    """An estimator with the attributes of the model that `load` returns.

    The model is in a worker, which is replaced after a crash or a timeout.
    """

    def __init__(
        self, requirements: Requirements, python: Path, load: Callable[[Worker], Any]
    ) -> None:
        self.requirements, self._load = requirements, load
        self.worker = Worker(python)
        self._model = load(self.worker)
        self.verify: Callable[[Any], object] = lambda _: None
        """Raises if a model that was loaded again must not be used."""
        self._methods = [one for one in ("predict", "predict_proba") if hasattr(self._model, one)]
        self._calling, self._restarting = threading.Lock(), threading.Lock()
        self._restart: threading.Thread | None = None
        self._problem, self._retry_at = "", 0.0

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return partial(self._call, name) if name in self._methods else getattr(self._model, name)

    def check_worker(self) -> str:
        """Start to replace a worker that has exited. Return why the last attempt failed, or ""."""
        with self._restarting:
            is_busy = self._restart is not None and self._restart.is_alive()
            if not (is_busy or self.worker.is_running or time.monotonic() < self._retry_at):
                # In a thread, because loading can take longer than the timeout of a request.
                self._restart = threading.Thread(target=self._replace_worker, daemon=True)
                self._restart.start()
        return self._problem

    def _call(self, method: str, rows: Any) -> Any:
        with self._calling:  # a crash fails only the call that caused it
            self.check_worker()
            if self._restart is not None:
                self._restart.join()
            if self._problem:
                raise WorkerError(self._problem, code="WorkerExited")
            return call_method(self._model, method, rows)

    def _replace_worker(self) -> None:
        _log.warning("Restarting the model's process (%s), which has exited", self.worker.python)
        try:
            recorded = [self.worker.python, *read_interpreters(self.requirements)]
            worker = Worker(choose_interpreter(self.requirements, recorded))
            self.verify(model := self._load(worker))
            self._model, self.worker, self._problem = model, worker, ""
        except (Exception, SystemExit) as error:  # noqa: BLE001 - reported by every call
            self._problem = f"the model's process has exited and cannot restart: {error}"
            self._retry_at = time.monotonic() + RETRY_SECONDS
