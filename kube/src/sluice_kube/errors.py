"""What can go wrong with an API server, named by who must act.

SluiceError
├─ KubeconfigError            a kubeconfig cannot be used; `login` reports it as LoginError
└─ ExternalError              trying again may help
   └─ ClusterError              the API server did not do what was asked
      ├─ LoginError               there is no login to a cluster
      ├─ UnavailableError         it is away, slow or busy (`retry_after_seconds`)
      └─ RefusedError             it said no
         ├─ ConflictError           somebody else was faster: read the object again
         ├─ AlreadyExistsError      the name is taken
         ├─ NotFoundError           the object is gone
         ├─ KindNotInstalledError   the kind is not installed
         ├─ ForbiddenError          a right is missing; the message names verb and resource
         └─ InvalidError            the object is wrong; the message names the field
"""


class SluiceError(Exception):
    """Root of the errors that are raised on purpose here and in the operator."""

    revision: str = ""
    """Name of the revision that cannot be served because of it; empty if it is about none."""

    def __init__(self, *args: object, code: str = "") -> None:
        super().__init__(*args)
        self.code = code or type(self).__name__.removesuffix("Error")
        """Stable identifier of the cause. The message may change between releases."""


class KubeconfigError(SluiceError, ValueError):
    """A kubeconfig has a setting that is missing or cannot be used."""


class ExternalError(SluiceError):
    """Another system did not do what was asked; a later try may succeed."""


class ClusterError(ExternalError):
    """The API server did not do what was asked."""


class LoginError(ClusterError):
    """There is no way to log in to a cluster; the message says what was looked for."""


class UnavailableError(ClusterError):
    """The API server did not answer, or asked us to come back later."""

    def __init__(self, message: str, retry_after_seconds: float = 1.0, *, code: str = "") -> None:
        super().__init__(message, code=code)
        self.retry_after_seconds = retry_after_seconds


class RefusedError(ClusterError):
    """The API server answered, and refused."""


class ConflictError(RefusedError):
    """The object is not the copy that was meant any more."""


class AlreadyExistsError(RefusedError):
    """An object of that name exists."""


class NotFoundError(RefusedError):
    """There is no such object."""


class KindNotInstalledError(RefusedError):
    """The API server does not know the kind; its CRD is not installed."""


class ForbiddenError(RefusedError):
    """A right is missing; the message names the verb and the resource."""


class InvalidError(RefusedError):
    """The API server refuses the object; the message names the field."""


def retry_after(error: Exception) -> float:
    """Seconds that the API server wants to be left alone; 0 when it has not said so."""
    return error.retry_after_seconds if isinstance(error, UnavailableError) else 0.0
