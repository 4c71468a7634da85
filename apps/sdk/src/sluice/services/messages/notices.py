"""Warnings and progress messages. A service reports them here, and the front end shows them.

Without a listener, a warning becomes a `SluiceWarning`, and a progress message is logged to the
logger `sluice` at the level INFO.
"""

import logging
import sys
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass
from types import FrameType
from typing import TYPE_CHECKING

from sluice.services.messages.python_wording import render

if TYPE_CHECKING:
    from sluice_pipelines.progress import OnProgress


def _issue_warning(text: str) -> None:
    from sluice.errors import SluiceWarning  # noqa: PLC0415 - keeps `sluice --help` fast

    frame = sys._getframe()  # noqa: SLF001 - documented
    while frame.f_back and _is_internal(frame):
        frame = frame.f_back
    # Without a registry, Python also shows a repeated warning, which concerns other rows.
    place = frame.f_code.co_filename, frame.f_lineno, frame.f_globals.get("__name__", "")
    warnings.warn_explicit(render(text), SluiceWarning, *place)


def _is_internal(frame: FrameType) -> bool:
    package = frame.f_globals.get("__name__", "").partition(".")[0]
    return package in {"sluice", "contextlib", "functools"} or package.startswith("sluice_")


def _ignore_steps() -> "AbstractContextManager[OnProgress]":
    return nullcontext(lambda _: None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Listener:
    """The functions that receive notices."""

    warn: Callable[[str], None] = _issue_warning
    inform: Callable[[str], None] = logging.getLogger("sluice").info
    show_steps: "Callable[[], AbstractContextManager[OnProgress]]" = _ignore_steps


_process_listeners = [Listener()]
_listener: ContextVar[Listener] = ContextVar("listener")


@contextmanager
def listen(listener: Listener) -> Iterator[None]:
    """Send the notices of the current thread or task to a listener."""
    token = _listener.set(listener)
    try:
        yield
    finally:
        _listener.reset(token)


@contextmanager
def listen_to_process(listener: Listener) -> Iterator[None]:
    """Send the notices of all threads to a listener, for a program that runs one command."""
    _process_listeners.append(listener)
    try:
        yield
    finally:
        _process_listeners.remove(listener)


def reword_notices(arguments: Mapping[str, str]) -> AbstractContextManager[None]:
    """Show the flags in the notices of a block as these Python arguments."""
    outer = _listener.get(_process_listeners[-1])
    return listen(
        Listener(
            warn=lambda text: outer.warn(render(text, arguments)),
            inform=lambda text: outer.inform(render(text, arguments)),
            show_steps=outer.show_steps,
        )
    )


def warn(text: str) -> None:
    """Report a problem that does not stop the operation."""
    _listener.get(_process_listeners[-1]).warn(text)


def inform(text: str) -> None:
    """Report the progress of a long operation."""
    _listener.get(_process_listeners[-1]).inform(text)


def show_steps() -> "AbstractContextManager[OnProgress]":
    """Open a display for the steps of a pipeline, and yield the callback that updates it."""
    return _listener.get(_process_listeners[-1]).show_steps()


def warn_about_variable(variable: str, component: str) -> None:
    """Warn that an environment variable overrides a component of the selected cluster."""
    warn(f"using the {component} in {variable}; to use the cluster's, unset this variable")


def warn_about_cluster(problems: Iterable[str]) -> None:
    """Warn about problems that local mode accepts but a cluster would reject."""
    for problem in problems:
        warn(f"a cluster would reject {problem}")
