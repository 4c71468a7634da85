"""Chooses the public exception that stands for an error of one of Sluice's units."""

from typing import Final

from sluice_base.errors import InvalidValueError
from sluice_components import errors as components
from sluice_components.predict.errors import OutputError
from sluice_core import errors as core
from sluice_kube import errors as kube
from sluice_ledger import errors as ledger
from sluice_package.errors import PackageError
from sluice_pipelines import errors as pipelines

from sluice import errors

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


def choose_error_class(error: BaseException, code: str) -> type[errors.SluiceError]:
    """Return the public exception for an internal error with a code."""
    by_code = (chosen for chosen, codes in _CODES.items() if code in codes)
    by_class = (chosen for chosen, causes in _CLASSES.items() if isinstance(error, causes))
    return next(by_code, None) or next(by_class, errors.SluiceError)
