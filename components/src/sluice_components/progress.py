"""Lets a long step report its progress, which `sluice train` shows next to the step's name."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

PROGRESS_MARK: Final = "sluice-progress: "
"""The prefix of a progress line. Standard output is the one channel that a Pod has, too."""
_is_hidden = ContextVar("is_hidden", default=False)


def report_progress(text: str) -> None:
    """Replace the running step's progress note, for example with `3 of 40 parts`."""
    if not _is_hidden.get():
        print(f"{PROGRESS_MARK}{' '.join(text.split())}", flush=True)  # noqa: T201 - to the runner


@contextmanager
def hide_progress() -> Iterator[None]:
    """Print no notes, for stages that run in the user's own process instead of under a runner."""
    token = _is_hidden.set(True)
    try:
        yield
    finally:
        _is_hidden.reset(token)
