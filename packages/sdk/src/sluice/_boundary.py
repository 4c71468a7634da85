"""Translates the errors of Sluice's units into the exceptions of the Python API."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import wraps
from typing import ParamSpec, TypeVar

from sluice import errors
from sluice._environment_defaults import TEMPORARY_DEFAULTS
from sluice._interrupts import protect_imports
from sluice.services.messages.error_classes import choose_error_class
from sluice.services.messages.error_messages import KNOWN_ERRORS, format_message
from sluice.services.messages.python_wording import reword

P = ParamSpec("P")
R = TypeVar("R")


def public(function: Callable[P, R]) -> Callable[P, R]:
    """Make a function raise only the exceptions of `sluice.errors` for known failures.

    Its imports also survive Ctrl-C, and it leaves no environment variables behind.
    """

    @wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> R:
        with protect_imports(), TEMPORARY_DEFAULTS, translate_errors():
            return function(*args, **kwargs)

    return call


@contextmanager
def translate_errors(arguments: Mapping[str, str] | None = None) -> Iterator[None]:
    """Raise a known error of the block as a public exception, worded for a Python caller.

    Args:
        arguments: The Python argument for each flag that is specific to the called method.
    """
    try:
        yield
    except errors.SluiceError as error:
        error.args = (reword(str(error), arguments),)
        raise
    except KNOWN_ERRORS as error:
        code = getattr(error, "code", "")
        message = reword(format_message(error), arguments)
        # The original is not chained, because its message may contain the password of a URL.
        kind, cause = choose_error_class(error, code), getattr(error, "cause_code", "")
        raise kind(message, code=code, cause_code=cause) from None
