"""Formats known errors as messages, which are shown instead of a traceback."""

import errno
import re
import shutil

from rich.markup import escape
from sluice_components.errors import ComponentError
from sluice_core.text import hide_passwords
from sluice_kube.errors import SluiceError
from sluice_ledger.errors import LedgerError
from sluice_package.errors import PackageError
from sluice_pipelines.errors import PipelineError

KNOWN_ERRORS = (
    SluiceError,
    ComponentError,
    PipelineError,
    LedgerError,
    PackageError,
    OSError,
)
"""The base exception of each package, and operating system errors."""


def format_error(failure: BaseException) -> str:
    """Return the message and its code for the terminal, without the passwords of URLs."""
    if isinstance(failure, shutil.Error):
        failure = _find_first_cause(failure)
    message = str(failure)
    if isinstance(failure, OSError) and failure.filename and failure.strerror:
        message = f"{failure.filename}: {failure.strerror}"
    if isinstance(failure, OSError) and failure.errno in {errno.ENOSPC, errno.EDQUOT}:
        message = message.removeprefix(f"[Errno {failure.errno}] ")
        message += "; free some space (`df -h` shows which disk is full) and run the command again"
    if code := getattr(failure, "code", ""):
        message += f" [{code}]"
    return escape(hide_passwords(message))


def _find_first_cause(failure: shutil.Error) -> OSError:
    """Return the first error of a failed `copytree`, which collects all errors as strings."""
    match failure.args:
        case [[(_, _, str(cause)), *_]] if found := re.match(r"\[Errno (\d+)\] (.*)", cause):
            return OSError(int(found[1]), found[2])
    return failure
