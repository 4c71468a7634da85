"""Translates the errors of Sluice's units into the exceptions of the Python API."""

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import wraps
from typing import ParamSpec, TypeVar

from sluice_base.masking import hide_passwords
from sluice_pipelines.errors import PipelineFailedError, RunFailedError

from sluice import errors
from sluice._environment_defaults import TEMPORARY_DEFAULTS
from sluice._interrupts import protect_imports
from sluice.services.messages.errors import KNOWN_ERRORS, build_text, choose_error_class
from sluice.services.messages.python_wording import parse_stored, render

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
def translate_errors(
    arguments: Mapping[str, str] | None = None, files: Mapping[str, str] | None = None
) -> Iterator[None]:
    """Raise a known error of the block as a public exception, worded for a Python caller.

    Args:
        arguments: The Python argument for each flag that is specific to the called method.
        files: What to call each temporary file. The block can add entries.
    """

    def show(text: str) -> str:
        text = render(text, arguments)
        for path, name in (files or {}).items():
            for form in sorted((path, os.path.relpath(path)), key=len, reverse=True):
                text = text.replace(form, name)
        return text

    try:
        yield
    except errors.SluiceError as error:
        _copy_texts(error, error, show)
        raise
    except KNOWN_ERRORS as error:
        code, cause = getattr(error, "code", ""), getattr(error, "cause_code", "")
        translated = choose_error_class(error, code)(code=code, cause_code=cause)
        _copy_texts(error, translated, show)
        # The original is not chained, because its message may contain the password of a URL.
        raise translated from None


def _copy_texts(error: Exception, to: errors.SluiceError, show: Callable[[str], str]) -> None:
    message = build_text(error)
    if isinstance(error, PipelineFailedError | RunFailedError):  # it may come from a Pod's log
        message = parse_stored(message)

    def convert(text: str) -> str:
        return hide_passwords(show(text), whole=message)

    to.args, to.hint = (convert(message),), convert(getattr(error, "hint", ""))
    to.problem = convert(getattr(error, "problem", message) if to.hint else message)
    to.params = {name: convert(value) for name, value in getattr(error, "params", {}).items()}
