"""The client for the worker, which uses V2 over HTTP on loopback."""

import json
import os
from collections.abc import Mapping
from typing import Any

import httpx

from sluice_serving_v1.errors import FailedModelError, RejectedRequestError, WorkerAwayError

URL_VARIABLE = "SLUICE_WORKER_URL"
"""Environment variable for the URL of the worker's model."""
METRICS_URL_VARIABLE = "SLUICE_WORKER_METRICS_URL"
"""Environment variable for the URL of the worker's metrics."""
TIMEOUT_SECONDS = 30.0
# shorter than the worker's keep-alive, so that no request uses a connection that is closing
LIMITS = httpx.Limits(keepalive_expiry=2.0)


class WorkerClient:
    """Sends requests to the worker. Safe to share between threads and forked processes."""

    def __init__(self, url: str, metrics_url: str) -> None:
        self._url = url
        self._metrics_url = metrics_url
        self._clients: dict[int, httpx.Client] = {}

    @classmethod
    def from_environment(cls, environ: Mapping[str, str]) -> "WorkerClient":
        """Create a client for the worker that the launcher started.

        Raises:
            WorkerAwayError: The worker's URLs are not set.
        """
        if URL_VARIABLE not in environ or METRICS_URL_VARIABLE not in environ:
            raise WorkerAwayError(
                f"{URL_VARIABLE} is not set; start the wrapper with sluice-serve-v1",
                code="MissingWorkerUrl",
            )
        return cls(environ[URL_VARIABLE], environ[METRICS_URL_VARIABLE])

    def infer(self, request: dict[str, Any], headers: Mapping[str, str]) -> dict[str, Any]:
        """Send a V2 request and return the response.

        Raises:
            RejectedRequestError: The request violates the contract or exceeds a limit.
            FailedModelError: The prediction failed.
            WorkerAwayError: The worker is unavailable.
        """
        # the worker rejects NaN and lone surrogates, and headers are forwarded byte for byte
        content = json.dumps(request).encode()
        sent = [(name.encode(), value.encode("latin-1")) for name, value in headers.items()]
        sent.append((b"content-type", b"application/json"))
        try:
            answer = self._client.post(f"{self._url}/infer", content=content, headers=sent)
        except httpx.TransportError as error:
            raise WorkerAwayError(
                f"The model's worker process is not responding: {error!r}", code="ConnectionFailed"
            ) from error
        if answer.is_success:
            document: dict[str, Any] = answer.json()
            return document
        if answer.status_code == httpx.codes.SERVICE_UNAVAILABLE:
            raise WorkerAwayError(_parse_error(answer))
        if answer.is_client_error and answer.status_code != httpx.codes.NOT_FOUND:
            raise RejectedRequestError(_parse_error(answer))
        raise FailedModelError(_parse_error(answer))

    def metadata(self) -> dict[str, Any]:
        """Return the metadata of the worker's model.

        Raises:
            WorkerAwayError: The worker is unavailable.
        """
        document: dict[str, Any] = self._get(self._url).json()
        return document

    def require_ready(self) -> None:
        """Check that the model is ready.

        Raises:
            WorkerAwayError: The model is not ready.
        """
        self._get(f"{self._url}/ready")

    def metrics(self) -> str:
        """Return the worker's `sluice_` metrics in the Prometheus text format.

        Raises:
            WorkerAwayError: The metrics cannot be read.
        """
        lines = self._get(self._metrics_url).text.splitlines(keepends=True)
        return "".join(line for line in lines if _is_ours(line))

    @property
    def _client(self) -> httpx.Client:
        """The HTTP client of this process. Forked processes must not share connections."""
        process = os.getpid()
        if process not in self._clients:
            self._clients[process] = httpx.Client(
                timeout=TIMEOUT_SECONDS, limits=LIMITS, trust_env=False
            )
        return self._clients[process]

    def _get(self, url: str) -> httpx.Response:
        try:
            return self._client.get(url).raise_for_status()
        except httpx.HTTPError as error:
            raise WorkerAwayError(
                f"The model's worker process is not responding: {error}", code="ConnectionFailed"
            ) from error


def _is_ours(line: str) -> bool:
    name = line.split(" ", 3)[2] if line.startswith("# ") else line
    return name.startswith("sluice_")


def _parse_error(answer: httpx.Response) -> str:
    try:
        document = answer.json()
    except ValueError:
        return answer.text
    return str(document.get("error") or document) if isinstance(document, dict) else answer.text
