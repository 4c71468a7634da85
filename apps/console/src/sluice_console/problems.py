"""Describes errors for pages, and reads from services that may be unavailable."""

from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus
from threading import BoundedSemaphore
from typing import Final, Literal, TypeVar, get_args

from sluice import errors
from sluice.services.installation.access import is_api_server_down, is_login_rejected
from sluice.services.messages.errors import KNOWN_ERRORS, choose_error_class, format_message
from sluice_base.masking import hide_passwords

Result = TypeVar("Result")
Backend = Literal["ledger", "model registry", "online store"]
_SLOTS: Final = {name: BoundedSemaphore(6) for name in get_args(Backend)}
"""Together they are fewer than the server's 40 threads, so a hung service cannot block Abort."""
_WAIT_SECONDS: Final = 1.0
_STATUSES: Final[dict[type[Exception], HTTPStatus]] = {
    errors.NotFoundError: HTTPStatus.NOT_FOUND,
    errors.AccessError: HTTPStatus.FORBIDDEN,
    errors.UnavailableError: HTTPStatus.SERVICE_UNAVAILABLE,
    errors.InvalidInputError: HTTPStatus.BAD_REQUEST,
}
_TITLES: Final = {
    HTTPStatus.ACCEPTED: "Still loading",
    HTTPStatus.BAD_REQUEST: "The request is not valid",
    HTTPStatus.UNAUTHORIZED: "You are not logged in",
    HTTPStatus.FORBIDDEN: "You do not have access",
    HTTPStatus.NOT_FOUND: "Not found",
    HTTPStatus.CONFLICT: "Nothing was changed",
    HTTPStatus.SERVICE_UNAVAILABLE: "A service is unavailable",
}


class RefusalError(Exception):
    """The console refuses a request. The message is shown to the user."""

    def __init__(self, status: HTTPStatus, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, slots=True)
class Problem:
    """An error, as a page shows it."""

    status: HTTPStatus
    message: str
    code: str = ""
    cause: str = ""
    hint: str = ""
    """If there is a hint, the message consists of the cause and the hint."""

    @property
    def is_pending(self) -> bool:
        """Whether the service is only slow, and may still respond."""
        return self.status is HTTPStatus.ACCEPTED

    @property
    def title(self) -> str:
        """The heading for the error."""
        return _TITLES.get(self.status, "The request failed")


def describe_error(error: Exception) -> Problem:
    """Return the problem for a `RefusalError` or one of `KNOWN_ERRORS`."""
    if isinstance(error, RefusalError):
        return Problem(error.status, str(error))
    code = getattr(error, "code", "")
    if is_login_rejected(error):
        return Problem(HTTPStatus.UNAUTHORIZED, format_message(error), code)
    if is_api_server_down(error):
        message = f"The Kubernetes API server is not responding. Details: {format_message(error)}"
        return Problem(HTTPStatus.SERVICE_UNAVAILABLE, message, code)
    kind = type(error) if isinstance(error, errors.SluiceError) else choose_error_class(error, code)
    texts = (str(getattr(error, name, "")) for name in ("problem", "hint"))
    cause, hint = (hide_passwords(text, whole=str(error)) for text in texts)
    status = _STATUSES.get(kind, HTTPStatus.BAD_GATEWAY)
    return Problem(status, format_message(error), code, cause, hint)


def try_backend(backend: Backend, call: Callable[[], Result]) -> Result | Problem:
    """Call a service other than the API server. Return its error, so the page can show the rest."""
    if not _SLOTS[backend].acquire(timeout=_WAIT_SECONDS):
        return Problem(HTTPStatus.SERVICE_UNAVAILABLE, f"The {backend} is not responding.")
    try:
        return call()
    except KNOWN_ERRORS as error:
        return describe_error(error)
    finally:
        _SLOTS[backend].release()
