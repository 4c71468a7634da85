"""Sends one request with retries, without doing I/O itself.

An exchange is a generator. It yields a `Request` to send or a number of seconds to wait, and the
synchronous or asynchronous client carries that out.

A prediction is retried only if no model can have processed it. Otherwise, the retry could reach
another revision, so that the ledger would count one request for both. Retrying a model's error
would also count that error several times against the revision, and hide it from the application.
"""

import json
import random
import time
from collections.abc import Generator, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Any, Final, TypeAlias, TypeVar

import httpx

from sluice_client.errors import (
    AccessError,
    InvalidInputError,
    NotFoundError,
    SluiceError,
    UnavailableError,
)

FIRST_WAIT_SECONDS: Final = 0.1
MAX_WAIT_SECONDS: Final = 10.0
"""A longer `Retry-After` is reported as an error."""
_NOT_SENT: Final = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)
_ERRORS: Final[Mapping[int, tuple[type[SluiceError], str]]] = {
    400: (InvalidInputError, "InvalidInput"),
    401: (AccessError, "Unauthorized"),
    403: (AccessError, "Forbidden"),
    404: (NotFoundError, "NotFound"),
    413: (InvalidInputError, "InvalidInput"),
    422: (InvalidInputError, "InvalidInput"),
    429: (UnavailableError, "RateLimited"),
    502: (UnavailableError, "Unavailable"),
    503: (UnavailableError, "Unavailable"),
    504: (UnavailableError, "Unavailable"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """An HTTP request. Every attempt has the same body and headers."""

    url: httpx.URL
    headers: Mapping[bytes, bytes]
    body: Mapping[str, Any] | bytes | None = None
    """The JSON body of a POST, or None for a GET."""
    deadline: float
    """The end of the caller's timeout, on the monotonic clock."""
    is_idempotent: bool = False

    @property
    def seconds_left(self) -> float:
        """The time until the deadline."""
        return max(self.deadline - time.monotonic(), 0.001)

    @property
    def shown_url(self) -> str:
        """The URL without credentials."""
        return str(self.url.copy_with(userinfo=b""))

    def build(self, client: httpx.Client | httpx.AsyncClient) -> httpx.Request:
        """Return the request in the form that `client.send` takes."""
        body = self.body
        kind = {} if body is None else {b"content-type": b"application/json"}
        return client.build_request(
            "GET" if body is None else "POST",
            self.url,
            content=body if body is None or isinstance(body, bytes) else json.dumps(body).encode(),
            headers={**self.headers, **kind},
            extensions={"timeout": _TimeLeft(self)},
        )


class _TimeLeft(Mapping[str, float]):
    """The timeout of each phase of a request, which httpcore reads when the phase begins.

    With one fixed value, each of the four phases could take the whole timeout.
    """

    _PHASES: Final = ("pool", "connect", "write", "read")

    def __init__(self, request: Request) -> None:
        self._request = request

    def __getitem__(self, phase: str) -> float:  # type: ignore[explicit-override]  # needs 3.12
        return dict.fromkeys(self._PHASES, self._request.seconds_left)[phase]

    def __iter__(self) -> Iterator[str]:  # type: ignore[explicit-override]
        return iter(self._PHASES)

    def __len__(self) -> int:  # type: ignore[explicit-override]
        return len(self._PHASES)


T = TypeVar("T")
Outcome: TypeAlias = httpx.Response | httpx.RequestError
Exchange: TypeAlias = Generator[Request | float, Outcome | None, T]


def send(request: Request, retries: int) -> Exchange[httpx.Response]:
    """Return the first response that must not be retried, or else the last one.

    Raises:
        UnavailableError: There is no response.
    """
    attempt = 0
    while True:
        outcome = yield request
        assert outcome is not None
        wait = _choose_wait(request, outcome, attempt) if attempt < retries else None
        if wait is None or wait >= request.seconds_left:
            break
        yield wait
        attempt += 1
    if isinstance(outcome, httpx.Response):
        return outcome
    raise describe_failure(request, outcome) from outcome


def _choose_wait(request: Request, outcome: Outcome, attempt: int) -> float | None:
    """Return the seconds to wait before a retry, or None if a retry is unsafe or useless."""
    backoff = FIRST_WAIT_SECONDS * 2.0 ** min(attempt, 6) * random.uniform(0.5, 1)
    if not isinstance(outcome, httpx.Response):
        return backoff if request.is_idempotent or isinstance(outcome, _NOT_SENT) else None
    status, requested = outcome.status_code, _read_retry_after(outcome)
    # Sluice adds Retry-After to a 503 only if it did not call the model. A proxy's 503 has none.
    is_unprocessed = status == HTTPStatus.TOO_MANY_REQUESTS or (
        status == HTTPStatus.SERVICE_UNAVAILABLE and requested is not None
    )
    if not (is_unprocessed or (request.is_idempotent and outcome.is_server_error)):
        return None
    return (requested or 0) + backoff if (requested or 0) <= MAX_WAIT_SECONDS else None


def _read_retry_after(response: httpx.Response) -> float | None:
    """Return the requested delay in seconds. The header has a number or a date."""
    text = response.headers.get("retry-after", "")
    if text.isdecimal():
        return float(text)
    with suppress(ValueError):
        return max(float(parsedate_to_datetime(text).timestamp()) - time.time(), 0.0)
    return None


def describe_failure(request: Request, error: httpx.RequestError) -> UnavailableError:
    """Return the exception for a request without a response."""
    if isinstance(error, httpx.ReadTimeout | httpx.WriteTimeout | httpx.PoolTimeout):
        return UnavailableError(
            f"{request.shown_url} did not respond within the timeout",
            hint="check the server's load, or increase the timeout",
            code="RequestTimeout",
        )
    return UnavailableError(
        f"{request.shown_url} is unreachable: {str(error) or type(error).__name__}",
        hint="check the URL and that the server is running",
        code="EndpointUnavailable",
    )


def read_document(response: httpx.Response) -> dict[str, Any]:
    """Return the JSON object in a response, or an empty one if it has none."""
    with suppress(ValueError):
        if isinstance(document := response.json(), dict):
            return document
    return {}


def raise_for_status(request: Request, response: httpx.Response, advice: str = "") -> None:
    """Raise the exception for an error status, with the server's message and `advice`."""
    if response.is_success:
        return
    status = response.status_code
    if response.next_request:  # following it could send the record to another server, or drop it
        target = response.next_request.url.copy_with(userinfo=b"", query=None, fragment=None)
        advice = f"; it redirects to {target}, so correct the base URL or check the login"
    message = read_document(response).get("error") or f"{request.shown_url} returned HTTP {status}"
    kind, code = _ERRORS.get(status, (SluiceError, "RequestFailed"))
    raise kind(f"{message}{advice}", code=code)


def build_unexpected(request: Request, expected: str) -> SluiceError:
    """Return the exception for a successful response that has the wrong content."""
    return SluiceError(
        f"{request.shown_url} did not return a valid {expected} response",
        hint="check the URL",
        code="UnexpectedResponse",
    )
