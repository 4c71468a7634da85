"""The program of a helper process. It imports nothing slow, so that it can still fork safely."""

import os
import signal
import threading
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from multiprocessing.connection import Connection
from queue import SimpleQueue
from typing import Any

from sluice_base.environment import NO_TELEMETRY, set_defaults, set_variables
from sluice_pipelines.module_runner import (
    PATIENT_THREADS,
    SHARED_LIBRARIES,
    ModuleRunner,
    fork_module_runner,
)
from sluice_pipelines.progress import OnProgress, Step, StepState

from sluice.errors import SluiceError
from sluice.services.messages.notices import Listener, inform, listen_to_process

_SENDING = threading.Lock()


def serve(descriptor: int) -> None:
    """Run the calls that arrive on a socket, until an interrupt or the end of the caller."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    set_defaults(dict([PATIENT_THREADS]) | NO_TELEMETRY)
    connection = Connection(descriptor)
    os.set_inheritable(descriptor, False)  # noqa: FBT003 - positional-only argument
    # A fork that kept the socket would hide the death of this process from the caller.
    os.register_at_fork(after_in_child=connection.close)
    send = partial(_send, connection)
    listener = Listener(
        warn=partial(send, "warn"), inform=partial(send, "inform"), show_steps=_report_steps
    )
    with suppress(KeyboardInterrupt, EOFError), ExitStack() as stack:
        stack.enter_context(listen_to_process(listener))
        calls: SimpleQueue[Any] = SimpleQueue()
        calls.put(first := connection.recv())
        extra = [_start_runner(stack)] if first[0] == "train_here" else []
        threading.Thread(target=_receive, args=(connection, calls), daemon=True).start()
        while True:
            function, arguments, variables = calls.get()
            removed = dict.fromkeys(first[2].keys() - variables.keys())
            set_variables(removed | dict(variables.items() - first[2].items()))
            first = (function, arguments, variables)
            send(*_call(function, [*arguments, *extra]))
    os._exit(0)  # the interpreter would take a second to collect all libraries


def _start_runner(stack: ExitStack) -> ModuleRunner:
    """Start the fork server for the steps. This process runs the registry's steps itself."""
    shared = (*SHARED_LIBRARIES, "mlflow.store.tracking.sqlalchemy_store")
    runner = stack.enter_context(fork_module_runner(shared))
    from sluice_pipelines.local_steps import REGISTRY_STEPS

    runner.inline_steps = REGISTRY_STEPS
    return runner


def _receive(connection: Connection, calls: "SimpleQueue[Any]") -> None:
    """Pass on each call. Stop all steps when the caller is gone, also in the middle of a call."""
    with suppress(EOFError, OSError):
        while True:
            calls.put(connection.recv())
    os.killpg(0, signal.SIGINT)


def _call(function: str, arguments: list[Any]) -> tuple[str, Any]:
    from sluice import _training_calls
    from sluice._boundary import public

    try:
        return "result", public(getattr(_training_calls, function))(*arguments)
    except SluiceError as error:
        return "error", error
    except Exception:  # noqa: BLE001 - a defect, whose traceback the caller needs
        return "error", RuntimeError(f"unexpected error in training:\n{traceback.format_exc()}")


def _send(connection: Connection, kind: str, value: Any) -> None:
    with _SENDING, suppress(OSError):
        connection.send((kind, value))


@contextmanager
def _report_steps() -> Iterator[OnProgress]:
    reported: set[tuple[str, StepState]] = set()

    def report(steps: tuple[Step, ...]) -> None:
        for step in steps:
            has_ended = step.state not in {StepState.WAITING, StepState.RUNNING}
            if has_ended and (step.name, step.state) not in reported:
                reported.add((step.name, step.state))
                inform(f"{step.name:<12} {step.state:<8} {step.seconds:6.1f} s")

    yield report
