"""API server errors, classified by who must act.

SluiceError
├─ KubeconfigError            a kubeconfig cannot be used; `login` reports it as LoginError
└─ ExternalError              a retry may succeed
   └─ ClusterError              a request to the API server failed
      ├─ LoginError               there are no usable cluster credentials
      ├─ UnavailableError         the server is down, slow or busy (`retry_after_seconds`)
      └─ RefusedError             the server rejected the request
         ├─ ConflictError           another client wrote first: read the object again
         ├─ AlreadyExistsError      the name is taken
         ├─ NotFoundError           the object is gone
         ├─ KindNotInstalledError   the kind is not installed
         ├─ ForbiddenError          a permission is missing; the message names verb and resource
         └─ InvalidError            the object is invalid; the message names the field
"""

from sluice_base.errors import CodedError


class SluiceError(CodedError):
    """Base class of the errors that this package and the operator raise deliberately."""

    revision: str = ""
    """The name of the revision that this error prevents from being served, if any."""


class KubeconfigError(SluiceError, ValueError):
    """A kubeconfig has a setting that is missing or cannot be used."""


class ExternalError(SluiceError):
    """A request to another system failed. A retry may succeed."""


class ClusterError(ExternalError):
    """A request to the API server failed."""


class LoginError(ClusterError):
    """No usable cluster credentials were found. The message lists what was tried."""


class UnavailableError(ClusterError):
    """The API server did not respond, or responded that the client should retry later."""

    def __init__(
        self, message: str, retry_after_seconds: float = 1.0, *, code: str = "", hint: str = ""
    ) -> None:
        super().__init__(message, code=code, hint=hint)
        self.retry_after_seconds = retry_after_seconds


class RefusedError(ClusterError):
    """The API server rejected the request."""


class ConflictError(RefusedError):
    """The object has changed since it was read."""


class AlreadyExistsError(RefusedError):
    """An object of that name exists."""


class NotFoundError(RefusedError):
    """There is no such object."""


class KindNotInstalledError(RefusedError):
    """The API server does not know the kind; its CRD is not installed."""


class ForbiddenError(RefusedError):
    """A permission is missing. The message names the verb and the resource."""


class InvalidError(RefusedError):
    """The API server rejected the object as invalid. The message names the field."""


def retry_after(error: Exception) -> float:
    """Return the seconds to wait before a retry, or 0 if the error specifies no delay."""
    return error.retry_after_seconds if isinstance(error, UnavailableError) else 0.0
