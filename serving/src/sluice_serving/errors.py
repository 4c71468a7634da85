"""The errors of the serving runtime.

ServingError
├─ RefusedPackageError    this package can never be served here; a person must act
├─ SettingsError          the server folder is wrong; a person must act
├─ OutputSpecError        spec.outputs does not fit the model; a person must act
├─ RejectedRequestError   the caller must change the request: HTTP 422, gRPC INVALID_ARGUMENT
└─ FailedModelError       the model did not answer: HTTP 500, gRPC INTERNAL
   ├─ OverloadedModelError   it had no thread for the request: HTTP 503, gRPC UNAVAILABLE
   ├─ ModelTimeoutError      it took too long: HTTP 504, gRPC DEADLINE_EXCEEDED
   └─ MissedDeadlineError    the gateway waits no longer: the same
"""

from http import HTTPStatus

from sluice_package.portable.problems import (
    MAX_PROBLEMS,
    InvalidInputError,
    RequestProblem,
    format_problems,
)

__all__ = [
    "MAX_PROBLEMS",
    "FailedModelError",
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

OUT_OF_MEMORY = "the server ran out of memory; send fewer rows at once, or give it more memory"


class ServingError(Exception):
    """Root of the errors that the runtime raises on purpose."""

    def __init__(self, *args: object, code: str = "") -> None:
        super().__init__(*args)
        self.code = code or type(self).__name__.removesuffix("Error")
        """Stable identifier of the cause. The message may change between releases."""


class RefusedPackageError(ServingError):
    """The package is not what was asked for, or cannot be loaded here."""


class SettingsError(ServingError):
    """`settings.json` or `model-settings.json` asks for something that cannot be."""


class OutputSpecError(ServingError, ValueError):
    """`spec.outputs` does not fit the model."""


class RejectedRequestError(ServingError, InvalidInputError):
    """The request does not fit the contract; the message names each field and its problem."""


class FailedModelError(ServingError):
    """The model raised, or returned something that is no answer."""

    status = HTTPStatus.INTERNAL_SERVER_ERROR
    advice = "its log says more"


class OverloadedModelError(FailedModelError):
    """The model was not asked: other requests hold its threads, or fill its queue."""

    status = HTTPStatus.SERVICE_UNAVAILABLE
    advice = "try again later"


class ModelTimeoutError(FailedModelError):
    """A call of the model did not end in its time."""

    status = HTTPStatus.GATEWAY_TIMEOUT
    advice = "try again, or send fewer rows at once"


class MissedDeadlineError(FailedModelError):
    """The gateway has given up on the request, so no user would see the answer."""

    status = HTTPStatus.GATEWAY_TIMEOUT
    advice = "raise it, or add replicas"

    def __init__(self, late_seconds: float = 0, *, code: str = "") -> None:
        super().__init__("the answer came after spec.fallback.timeout", code=code)
        self.late_seconds = late_seconds
