"""Formats known errors as messages, which are shown instead of a traceback."""

import errno
import re
import shutil

from sluice_components.errors import ComponentError
from sluice_core.text import hide_passwords
from sluice_features.errors import FeatureError
from sluice_kube.errors import SluiceError
from sluice_ledger.errors import LedgerError
from sluice_package.errors import PackageError
from sluice_pipelines.errors import PipelineError

from sluice import errors

KNOWN_ERRORS = (
    SluiceError,
    ComponentError,
    FeatureError,
    PipelineError,
    LedgerError,
    PackageError,
    errors.SluiceError,
    OSError,
)
"""The base exception of each package, and operating system errors."""


def format_error(failure: BaseException) -> str:
    """Return the message and its code, without the passwords of URLs."""
    code = getattr(failure, "code", "")
    return format_message(failure) + (f" [{code}]" if code else "")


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
