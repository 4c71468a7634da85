"""Translates the errors of Sluice's units into the exceptions of the Python API."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import wraps
from typing import Final, ParamSpec, TypeVar

from sluice_components import errors as components
from sluice_components.predict.errors import OutputError
from sluice_core import errors as core
from sluice_kube import errors as kube
from sluice_ledger import errors as ledger
from sluice_package.errors import PackageError
from sluice_pipelines import errors as pipelines

from sluice import errors
from sluice._environment_defaults import TEMPORARY_DEFAULTS
from sluice._interrupts import protect_imports
from sluice.services.error_messages import KNOWN_ERRORS, format_message
from sluice.services.python_wording import reword

P = ParamSpec("P")
R = TypeVar("R")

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
        *(components.ModelError, components.ExportError, OutputError),
    ),
}
"""The internal errors that each public exception stands for. The first match decides."""
_CODES: Final[dict[str, type[errors.SluiceError]]] = {
    "NotFound": errors.NotFoundError,
    "NotInstalled": errors.NotFoundError,
    "EmptyWorkspace": errors.NotFoundError,
    "NoStableRevision": errors.NotFoundError,
    "NotRunning": errors.UnavailableError,
    "BatchNotRecorded": errors.UnavailableError,
    "AllRowsRejected": errors.InvalidInputError,
    "InvalidModelUri": errors.InvalidInputError,
    **dict.fromkeys(
        ("InvalidCheckpoint", "InvalidAuditKey", "InvalidAuditLogFile", "InvalidRedaction"),
        errors.InvalidInputError,
    ),
    **dict.fromkeys(("SparkUnavailable", "NoSparkWorkers"), errors.UnavailableError),
    "SparkAccessDenied": errors.AccessError,
    "StoreUnavailable": errors.UnavailableError,
    "StoreAccessDenied": errors.AccessError,
    "ViewNotFilled": errors.NotFoundError,
    **dict.fromkeys(
        ("InvalidStoreUrl", "ViewSourceChanged", "FillTimeInFuture", "NewerCopyExists"),
        errors.InvalidInputError,
    ),
    **dict.fromkeys(
        ("MissingOption", "AllPartsSkipped", "PartNotInBackup", "SharedDatabase"),
        errors.InvalidInputError,
    ),
    **dict.fromkeys(("InvalidBackupLocation", "InvalidDatabaseUrl"), errors.InvalidInputError),
}
"""Endings of error codes that are more specific than the class of the error."""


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
        raise _choose_class(error, code)(message, code=code) from None


def _choose_class(error: BaseException, code: str) -> type[errors.SluiceError]:
    by_code = (chosen for ending, chosen in _CODES.items() if code.endswith(ending))
    by_class = (chosen for chosen, causes in _CLASSES.items() if isinstance(error, causes))
    return next(by_code, None) or next(by_class, errors.SluiceError)
