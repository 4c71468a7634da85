"""Lets a `multiprocessing` worker finish some work when its pool terminates it.

The work runs in a thread that the interpreter's wakeup pipe alerts. A handler alone would not
run if the signal arrived just before a blocking call, and the pool would wait forever.
"""

import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress

_PAUSE_SECONDS = 1.0


def call_on_termination(finish: Callable[[], None]) -> None:
    """Call `finish` before SIGTERM ends a worker, unless the application handles signals itself."""
    module = sys.modules.get("multiprocessing")
    if (
        os.name == "posix"
        and module
        and module.parent_process()
        and threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    ):
        _install(finish)


def is_exposed_to_termination() -> bool:
    """Return whether this is a worker that its pool or parent ends without running any code."""
    module = sys.modules.get("multiprocessing")
    is_daemon = module is not None and module.current_process().daemon
    return bool(is_daemon and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL)


def call_after_finalizers(finish: Callable[[], None]) -> None:
    """Call `finish` last in a worker, as the application's SIGTERM handler can abort finalizers.

    This is only a second chance, so it does nothing if Python changes the private hook. The public
    alternative, a thread that waits for the main one, would block code that joins all threads.
    """
    module = sys.modules.get("multiprocessing")
    if module and module.parent_process():
        with suppress(AttributeError, TypeError, RuntimeError):  # the last if it has already run
            threading._register_atexit(finish)  # type: ignore[attr-defined]  # noqa: SLF001


def _install(finish: Callable[[], None]) -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    if (other := signal.set_wakeup_fd(writer)) != -1:
        signal.set_wakeup_fd(other)

    def pause(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        os.write(writer, bytes([signal.SIGTERM]))  # an event loop may have taken the wakeup pipe
        time.sleep(_PAUSE_SECONDS)  # not forever, as this thread may hold a lock that is needed

    def watch() -> None:
        while received := os.read(reader, 64):
            is_ours = signal.getsignal(signal.SIGTERM) in {pause, signal.SIG_DFL}
            if signal.SIGTERM in received and is_ours:
                with suppress(Exception):
                    finish()
                os.kill(os.getpid(), signal.SIGTERM)
                os._exit(128 + signal.SIGTERM)  # reached only if `pause` has not run

    def restore() -> None:
        if signal.getsignal(signal.SIGTERM) is pause:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGTERM, signal.SIG_DFL)

    threading.Thread(target=watch, name="sluice-exit", daemon=True).start()
    signal.signal(signal.SIGTERM, pause)
    os.register_at_fork(after_in_child=restore)
