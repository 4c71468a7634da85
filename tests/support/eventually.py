"""Wait for a condition instead of sleeping for a fixed time."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

START_SECONDS = 360.0
"""How long a server may take to start. In CI, it can get a tenth of a core and no bytecode."""


def eventually(check: Callable[[], T], within: float = 60.0, every: float = 0.02) -> T:
    """Return the first truthy result of the check. An AssertionError counts as a falsy result."""
    deadline = time.monotonic() + within
    while True:
        answer, why = _asked(check)
        if answer:
            return answer
        if time.monotonic() > deadline:
            message = f"condition not met within {within} s; last result: {why or answer!r}"
            raise AssertionError(message) from why
        time.sleep(every)


def _asked(check: Callable[[], T]) -> tuple[T | None, AssertionError | None]:
    try:
        return check(), None
    except AssertionError as error:
        return None, error
