"""The errors of the serving runtime.

ServingError
├─ RefusedPackageError    the package cannot be served here and needs a manual fix
├─ SettingsError          the server settings are invalid and need a manual fix
├─ OutputSpecError        spec.outputs does not match the model and needs a manual fix
├─ RejectedRequestError   the request is invalid: HTTP 422, gRPC INVALID_ARGUMENT
└─ FailedModelError       the prediction failed: HTTP 500, gRPC INTERNAL
   ├─ OverloadedModelError   no thread was available: HTTP 503, gRPC UNAVAILABLE
   ├─ FeaturesUnavailableError  a view cannot be read: HTTP 503, gRPC UNAVAILABLE
   ├─ ModelTimeoutError      the model timed out: HTTP 504, gRPC DEADLINE_EXCEEDED
   └─ MissedDeadlineError    the gateway timed out: HTTP 504, gRPC DEADLINE_EXCEEDED
"""

from http import HTTPStatus

from sluice_base.errors import CodedError
from sluice_package.portable.problems import (
    MAX_PROBLEMS,
    InvalidInputError,
    RequestProblem,
    format_problems,
)

__all__ = [
    "MAX_PROBLEMS",
    "FailedModelError",
    "FeaturesUnavailableError",
    "HttpError",
    "MissedDeadlineError",
    "ModelTimeoutError",
    "OutputSpecError",
    "OverloadedModelError",
    "RefusedPackageError",
    "RejectedRequestError",
    "RequestProblem",
    "ServingError",
    "SettingsError",
    "format_problems",
]

OUT_OF_MEMORY = "the server ran out of memory; send fewer rows per request, or give it more memory"


class ServingError(CodedError):
    """Base class of the serving runtime's expected errors."""


class RefusedPackageError(ServingError):
    """The package is not the expected one, or cannot be loaded here."""


class SettingsError(ServingError):
    """`settings.json` or `model-settings.json` has an invalid or unsupported setting."""


class OutputSpecError(ServingError, ValueError):
    """`spec.outputs` does not fit the model."""


class RejectedRequestError(ServingError, InvalidInputError):
    """The request violates the contract. The message lists each invalid field."""


class FailedModelError(ServingError):
    """The model raised an exception or returned an invalid prediction."""

    status = HTTPStatus.INTERNAL_SERVER_ERROR
    advice = "see the model server's log"


class OverloadedModelError(FailedModelError):
    """The model was not called, because its threads are busy or its queue is full."""

    status = HTTPStatus.SERVICE_UNAVAILABLE
    advice = "try again later"


class FeaturesUnavailableError(FailedModelError):
    """The model was not called, because the online store cannot supply a view's features."""

    status = HTTPStatus.SERVICE_UNAVAILABLE
    advice = "then try again"


class ModelTimeoutError(FailedModelError):
    """A model call exceeded its timeout."""

    status = HTTPStatus.GATEWAY_TIMEOUT
    advice = "try again, or send fewer rows per request"


class MissedDeadlineError(FailedModelError):
    """The gateway's deadline has passed, so no client would receive the response."""

    status = HTTPStatus.GATEWAY_TIMEOUT
    advice = "increase the timeout, or add replicas"

    def __init__(self, late_seconds: float = 0, *, code: str = "") -> None:
        super().__init__("the prediction took longer than spec.fallback.timeout", code=code)
        self.late_seconds = late_seconds


class HttpError(Exception):
    """Ends a request with an HTTP status and a one-line message."""

    def __init__(self, status: HTTPStatus, line: str) -> None:
        super().__init__(line)
        self.status = status
