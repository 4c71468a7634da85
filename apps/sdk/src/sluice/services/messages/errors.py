"""Translates the errors of Sluice's units into messages and public exceptions.

A known error is shown as a message instead of a traceback.
"""

import errno
import re
import shutil
from typing import Final

from sluice_base.errors import CodedError, InvalidValueError
from sluice_base.masking import hide_passwords
from sluice_base.text import TRY_AGAIN, Text, get_text
from sluice_components import errors as components
from sluice_components.predict.errors import OutputError
from sluice_core import errors as core
from sluice_kube import errors as kube
from sluice_ledger import errors as ledger
from sluice_package.errors import PackageError
from sluice_pipelines import errors as pipelines

from sluice import errors

KNOWN_ERRORS = (CodedError, errors.SluiceError, OSError)
"""The errors of Sluice's packages, of its Python API, and of the operating system."""

_CLASSES: Final[dict[type[errors.SluiceError], tuple[type[Exception], ...]]] = {
    errors.NotFoundError: (
        *(kube.NotFoundError, core.ModelNotFoundError, pipelines.KubeflowNotFoundError),
        FileNotFoundError,
    ),
    errors.AccessError: (
        *(kube.LoginError, kube.ForbiddenError, pipelines.KubeflowAccessError),
        PermissionError,
    ),
    errors.UnavailableError: (
        *(kube.UnavailableError, ledger.StoreError, pipelines.KubeflowUnavailableError),
        *(components.StoreUnavailableError, components.RegistryUnavailableError),
        ConnectionError,
    ),
    errors.TrainingError: (
        *(pipelines.PipelineFailedError, pipelines.RunFailedError, components.TrainingError),
        components.AcceptanceError,
    ),
    errors.SluiceError: (components.RegistrationError,),  # a ModelError, but not about the input
    errors.InvalidInputError: (
        *(core.SpecError, kube.InvalidError, kube.KubeconfigError, ledger.RefusedError),
        *(components.ProjectError, components.DataError, PackageError),
        *(components.ModelError, components.ExportError, OutputError, InvalidValueError),
    ),
}
"""The internal errors that each public exception stands for. The first match decides."""
_CODES: Final[dict[type[errors.SluiceError], tuple[str, ...]]] = {
    errors.InvalidInputError: (
        "AllPartsSkipped", "AllRowsRejected", "FillTimeInFuture", "InvalidAuditKey",
        "InvalidAuditLogFile", "InvalidAuditQuery", "InvalidBackupLocation", "InvalidCheckpoint",
        "InvalidDatabaseUrl", "InvalidModelUri", "InvalidRedaction", "InvalidStoreUrl",
        "MissingOption", "NewerCopyExists", "PartNotInBackup", "SharedDatabase",
        "FeatureSourceUnapproved", "SourceShrank", "ViewSourceChanged",
    ),
    errors.NotFoundError: (
        "AttemptNotFound", "BackendNotInstalled",
        "BackupNotFound", "BucketNotFound", "ComponentNotInstalled",
        "CronJobNotFound", "DecisionNotFound", "DeploymentNotFound", "DestinationNotFound",
        "EmptyWorkspace", "ErasureListNotFound", "ErasureNotFound", "EstimatorNotFound",
        "FileNotFound", "IncidentNotFound", "KeyNotFound", "KindNotInstalled", "KubeflowNotFound",
        "LedgerNotFound", "LedgerTokenNotFound", "ModelNotFound", "ModelSourceNotFound",
        "ModelVersionNotFound", "NamespaceNotFound", "NoStableRevision", "NotFound", "NotInstalled",
        "ObjectNotFound", "PageNotFound", "ProgramNotFound", "ProjectFileNotFound",
        "RegistryNotFound", "RequestNotFound", "ReviewRowNotFound", "RolloutRunNotFound",
        "RunNotFound", "ServerProgramsNotFound", "ServiceAccountNotFound", "ServiceNotFound",
        "ServicePortNotFound", "ServingRuntimeNotInstalled", "StatementNotFound", "TableNotFound",
        "TokenNotFound", "UvNotInstalled", "ViewKeyNotFound", "ViewNotFilled", "ViewNotFound",
    ),
    errors.UnavailableError: (
        "BatchNotRecorded", "NoSparkWorkers", "NotRunning", "ObjectStoreUnavailable",
        "SparkUnavailable", "StoreUnavailable",
    ),
    errors.AccessError: (
        "SparkAccessDenied", "StoreAccessDenied",
    ),
}  # fmt: skip
"""The error codes that are more specific than the class of the error."""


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


def choose_error_class(error: BaseException, code: str) -> type[errors.SluiceError]:
    """Return the public exception for an internal error with a code."""
    by_code = (chosen for chosen, codes in _CODES.items() if code in codes)
    by_class = (chosen for chosen, causes in _CLASSES.items() if isinstance(error, causes))
    return next(by_code, None) or next(by_class, errors.SluiceError)
