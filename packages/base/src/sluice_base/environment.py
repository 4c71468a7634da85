"""Changes environment variables, in a process whose threads may all call Sluice.

MLflow, boto3 and Arrow read the address and credentials of a store only from the environment.
Sluice passes its own values as arguments instead.
"""

import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Final

NO_TELEMETRY: Final = {"MLFLOW_DISABLE_TELEMETRY": "true"}
STORE_LOCK: Final = threading.RLock()
"""Held while a cluster's registry or store is in use, because the variables fit only one call."""
_CHANGING: Final = threading.RLock()
_ORIGINALS: Final[dict[str, str | None]] = {}
"""The user's value of each variable that is overridden now."""


class SharedContext:
    """Enters a context for the first of several overlapping blocks, and exits it after the last."""

    def __init__(self, create: Callable[[], AbstractContextManager[object]]) -> None:
        self._create, self._stack, self._users = create, ExitStack(), 0

    def __enter__(self) -> None:
        with _CHANGING:
            if not self._users:
                self._stack.enter_context(self._create())
            self._users += 1

    def __exit__(self, *_: object) -> None:
        with _CHANGING:
            self._users -= 1
            if not self._users:
                self._stack.close()


def read_user_variables() -> dict[str, str]:
    """Return the environment without the overrides of any thread."""
    with _CHANGING:
        variables = {**os.environ.copy(), **_ORIGINALS}
    return {name: value for name, value in variables.items() if value is not None}


@contextmanager
def override_variables(values: Mapping[str, str | None]) -> Iterator[None]:
    """Set variables for the duration of the block. None removes a variable."""
    with _CHANGING:
        before = {name: os.environ.get(name) for name in values}
        first = before.keys() - _ORIGINALS.keys()
        _ORIGINALS.update({name: before[name] for name in first})
        set_variables(values)
    try:
        yield
    finally:
        with _CHANGING:
            set_variables(before)
            for name in first:
                del _ORIGINALS[name]


@contextmanager
def override_defaults(values: Mapping[str, str]) -> Iterator[None]:
    """Set the variables that are not set yet, for the duration of the block."""
    with ExitStack() as stack:
        with _CHANGING:
            unset = {name: value for name, value in values.items() if name not in os.environ}
            stack.enter_context(override_variables(unset))
        yield


def set_defaults(values: Mapping[str, str]) -> None:
    """Set the variables that are not set yet, for a library that reads them on import."""
    for name, value in values.items():
        os.environ.setdefault(name, value)


def set_variables(values: Mapping[str, str | None]) -> None:
    """Set variables for the rest of the process. None removes a variable."""
    for name, value in values.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value


def _exempt_loopback() -> AbstractContextManager[None]:
    exempt = os.environ.get("no_proxy") or os.environ.get("NO_PROXY", "")
    if exempt == "*" or "127.0.0.1" in exempt.split(","):
        return override_variables({})
    hosts = ",".join(filter(None, (exempt, "127.0.0.1")))
    return override_variables({"no_proxy": hosts, "NO_PROXY": hosts})


PROXY_BYPASS: Final = SharedContext(_exempt_loopback)
"""Keeps requests to forwarded ports away from the user's proxy."""
