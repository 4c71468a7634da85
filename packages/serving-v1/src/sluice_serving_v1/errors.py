"""The errors of serving under Seldon Core 1.

ServingV1Error
├─ StartError             the server could not start or exited, and needs a manual fix
└─ AnswerError            the request failed
   ├─ RejectedRequestError   the request is invalid: HTTP 422, gRPC INVALID_ARGUMENT
   ├─ FailedModelError       the prediction failed: HTTP 500, gRPC INTERNAL
   └─ WorkerAwayError        the worker is unavailable: HTTP 503, gRPC UNAVAILABLE
"""

from typing import ClassVar


class ServingV1Error(Exception):
    """Base class of this package's expected errors."""

    def __init__(self, *args: object, code: str = "") -> None:
        super().__init__(*args)
        self.code = code or type(self).__name__.removesuffix("Error")
        """Stable identifier of the cause. The message may change between releases."""


class StartError(ServingV1Error):
    """The package cannot be served here. The message gives the reason."""


class AnswerError(ServingV1Error):
    """A failed request, with its HTTP and gRPC status."""

    http_status: ClassVar[int] = 500
    grpc_status: ClassVar[str] = "INTERNAL"
    reason: ClassVar[str] = "FAILED_MODEL"


class RejectedRequestError(AnswerError):
    """The request is invalid. The message lists each invalid field."""

    http_status = 422
    grpc_status = "INVALID_ARGUMENT"
    reason = "REJECTED_REQUEST"


class FailedModelError(AnswerError):
    """The model raised an exception or returned an invalid prediction."""


class WorkerAwayError(AnswerError):
    """The worker process is unavailable or timed out."""

    http_status = 503
    grpc_status = "UNAVAILABLE"
    reason = "WORKER_AWAY"
