"""Formats known errors as messages, which are shown instead of a traceback."""

import errno
import re
import shutil

from sluice_base.errors import CodedError
from sluice_base.masking import hide_passwords

from sluice import errors

KNOWN_ERRORS = (CodedError, errors.SluiceError, OSError)
"""The errors of Sluice's packages, of its Python API, and of the operating system."""


def format_error(failure: BaseException) -> str:
    """Return the message and its codes, without the passwords of URLs."""
    codes = dict.fromkeys(getattr(failure, name, "") for name in ("cause_code", "code"))
    return format_message(failure) + "".join(f" [{code}]" for code in codes if code)


def format_message(failure: BaseException) -> str:
    """Return the message, without the passwords of URLs."""
    if isinstance(failure, shutil.Error):
        failure = _find_first_cause(failure)
    message = str(failure)
    if isinstance(failure, OSError) and failure.filename and failure.strerror:
        message = f"{failure.filename}: {failure.strerror}"
    if isinstance(failure, OSError) and failure.errno in {errno.ENOSPC, errno.EDQUOT}:
        message = message.removeprefix(f"[Errno {failure.errno}] ")
        message += "; free some space (`df -h` shows which disk is full) and run the command again"
    return hide_passwords(message)


def _find_first_cause(failure: shutil.Error) -> OSError:
    """Return the first error of a failed `copytree`, which collects all errors as strings."""
    match failure.args:
        case [[(_, _, str(cause)), *_]] if found := re.match(r"\[Errno (\d+)\] (.*)", cause):
            return OSError(int(found[1]), found[2])
    return failure
