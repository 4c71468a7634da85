"""Formats known errors as messages, which are shown instead of a traceback."""

import errno
import re
import shutil

from sluice_base.errors import CodedError
from sluice_base.masking import hide_passwords
from sluice_base.text import TRY_AGAIN, Text, get_text

from sluice import errors

KNOWN_ERRORS = (CodedError, errors.SluiceError, OSError)
"""The errors of Sluice's packages, of its Python API, and of the operating system."""


def format_error(failure: BaseException) -> str:
    """Return the message and its codes, without the passwords of URLs."""
    codes = dict.fromkeys(getattr(failure, name, "") for name in ("cause_code", "code"))
    return format_message(failure) + "".join(f" [{code}]" for code in codes if code)


def format_message(failure: BaseException) -> str:
    """Return the message, without the passwords of URLs."""
    return hide_passwords(build_text(failure))


def build_text(failure: BaseException) -> str:
    """Return the message with its parts, for a front end to render and mask."""
    if isinstance(failure, shutil.Error):
        failure = _find_first_cause(failure)
    message = get_text(failure)
    if isinstance(failure, OSError) and failure.filename and failure.strerror:
        message = f"{failure.filename}: {failure.strerror}"
    if isinstance(failure, OSError) and failure.errno in {errno.ENOSPC, errno.EDQUOT}:
        message = message.removeprefix(f"[Errno {failure.errno}] ")
        message += Text("; free some space (`df -h` shows which disk is full) and {}", TRY_AGAIN)
    return message


def _find_first_cause(failure: shutil.Error) -> OSError:
    """Return the first error of a failed `copytree`, which collects all errors as strings."""
    match failure.args:
        case [[(_, _, str(cause)), *_]] if found := re.match(r"\[Errno (\d+)\] (.*)", cause):
            return OSError(int(found[1]), found[2])
    return failure
