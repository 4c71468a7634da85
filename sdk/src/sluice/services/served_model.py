"""A V2 protocol client for a served model."""

import json
import os
import re
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

import httpx
from sluice_kube.errors import ExternalError, SluiceError
from sluice_ledger.network import find_proxy, format_proxy, load_authorities
from sluice_operator.gateway.fallback import FALLBACK_HEADER
from sluice_operator.gateway.token_file import decode_lines
from sluice_operator.gateway.users import USER_HEADER
from sluice_operator.laptop.home import Home, read_json
from sluice_operator.laptop.lock import lock_owner_pid
from sluice_operator.local.free_ports import LOOPBACK, format_url

from sluice.services.notices import warn

TIMEOUT_SECONDS: Final = 30.0
"""Longer than the routers' timeouts, so that their more specific error arrives first."""
TOKEN_VARIABLE: Final = "SLUICE_TOKEN"  # noqa: S105 - a variable name, not a secret
RETRIES, MAX_WAIT_SECONDS = 3, 10
"""The retry limits for 429 responses. A longer `Retry-After` is reported as an error."""
PROBABILITIES: Final = "probabilities"
_ALL_OUTPUTS: Final = ("prediction", "confidence", "lower", "upper", PROBABILITIES)


class RefusedRequestError(SluiceError):
    """The model or its router responded with an error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelInputs:
    """The input metadata that a model reports."""

    datatypes: Mapping[str, str]
    """The V2 protocol datatype of each input."""
    revision: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """A model's response for one row."""

    id: str
    """The request ID, which is used to submit a label for this prediction."""
    revision: str
    outputs: Mapping[str, Any]
    """The `prediction` and any other outputs, such as `confidence`, or `lower` and `upper`."""
    fallback: str = ""
    """The fallback that responded when the model failed: a revision, or `default`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Router:
    """The server that routes requests to models."""

    url: str
    find_example: Callable[[str], list[dict[str, Any]] | None] = lambda _: None
    """Returns typical inputs for a revision, or None if its package is not available."""
    lasting_url: str = ""
    """If `url` is only forwarded during this command, the URL to use afterwards."""
    opened_by: str = ""
    """The command that provides `lasting_url`."""


class ServedModel:
    """One model behind a router."""

    def __init__(self, router: str, name: str, token: str = "", user: str = "") -> None:
        """Create the client. It connects on the first request."""
        headers = {"authorization": f"Bearer {token}".encode()} if token else {}
        if user:
            headers[USER_HEADER] = _encode_user(user)
        self.name = name
        self.has_token = bool(token)
        self._warnings: set[str] = set()
        self.url = f"{router.rstrip('/')}/v2/models/{name}"
        proxy = find_proxy(self.url, os.environ)
        self._shown = f"{self.url}{format_proxy(proxy)}"
        self._client = httpx.Client(
            timeout=TIMEOUT_SECONDS,
            headers={name.encode(): value for name, value in headers.items()},
            proxy=proxy,
            verify=load_authorities(os.environ),
            trust_env=False,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._client.close()

    def read_inputs(self) -> ModelInputs:
        """Fetch the model's input metadata.

        Raises:
            RefusedRequestError: The model does not exist or is not ready.
            ExternalError: The URL is unreachable, or does not serve a model.
        """
        document, _ = self._request("GET", self.url)
        try:
            datatypes = {one["name"]: one["datatype"] for one in document["inputs"]}
            return ModelInputs(datatypes=datatypes, revision=_read_parameter(document, "revision"))
        except (KeyError, TypeError) as error:
            raise self._unexpected_response() from error

    def infer(self, inputs: list[dict[str, Any]], *, probabilities: bool = False) -> Answer:
        """Request a prediction for one row, optionally with the probability of each class.

        Raises:
            RefusedRequestError: The row is invalid, or the model failed.
            ExternalError: The URL is unreachable, or does not serve a model.
        """
        body = build_request(inputs, probabilities=probabilities)
        document, headers = self._request("POST", f"{self.url}/infer", body)
        if problem := _read_parameter(document, "outputs_problem"):
            self._warn_once(problem)
        try:
            answer = Answer(
                id=str(document.get("id", "")),
                revision=_read_parameter(document, "revision"),
                outputs={one["name"]: _read_output(one) for one in document["outputs"]},
                fallback=headers.get(FALLBACK_HEADER, ""),
            )
        except (KeyError, TypeError, IndexError, ValueError) as error:
            raise self._unexpected_response() from error
        if probabilities and PROBABILITIES not in answer.outputs:
            self._warn_once(
                f"{self.name} returned no class probabilities: the model has none, a fallback"
                " responded, or the model server needs an upgrade"
            )
        return answer

    def _request(
        self, method: str, url: str, body: Any = None
    ) -> tuple[dict[str, Any], httpx.Headers]:
        try:
            answer = self._send(method, url, body)
        except (httpx.HTTPError, httpx.InvalidURL) as error:
            raise ExternalError(
                f"{self._shown} is unreachable: {error or type(error).__name__}; check the URL and"
                " that the server is running",
                code="EndpointUnavailable",
            ) from error
        try:
            document = answer.json()
        except ValueError:
            document = None
        if not answer.is_success:
            message = document.get("error") if isinstance(document, dict) else None
            message = str(message or f"{self._shown} returned HTTP {answer.status_code}")
            if answer.status_code == httpx.codes.UNAUTHORIZED:
                message += f" (set {TOKEN_VARIABLE}, or pass --token-file)"
            raise RefusedRequestError(message)
        if not isinstance(document, dict):
            raise self._unexpected_response()
        return document, answer.headers

    def _send(self, method: str, url: str, body: Any) -> httpx.Response:
        for _ in range(RETRIES):
            answer = self._client.request(method, url, json=body)
            wait = answer.headers.get("retry-after", "")
            is_limited = answer.status_code == httpx.codes.TOO_MANY_REQUESTS
            if not (is_limited and wait.isdecimal() and int(wait) <= MAX_WAIT_SECONDS):
                return answer
            self._warn_once(f"{self.name} is rate limiting requests; retrying after a delay")
            time.sleep(int(wait))
        return self._client.request(method, url, json=body)

    def _warn_once(self, text: str) -> None:
        if text not in self._warnings:
            warn(text)
        self._warnings.add(text)

    def _unexpected_response(self) -> ExternalError:
        return ExternalError(
            f"{self._shown} did not return a valid V2 inference protocol response; check the URL",
            code="UnexpectedResponse",
        )


def find_router(folder: Path) -> str:
    """Return the URL of the local installation's router.

    Raises:
        ExternalError: The installation is not running.
    """
    home = Home(root=folder)
    endpoint = read_json(home.endpoint)
    if endpoint is None or lock_owner_pid(home) is None:
        raise ExternalError(
            f"{folder}: Sluice is not running; run `sluice up`, add -n NAMESPACE for a cluster, or"
            " specify a remote router with --url",
            code="NotRunning",
        )
    return format_url(endpoint.get("host", LOOPBACK), endpoint["port"])


def _encode_user(user: str) -> bytes:
    if user != user.strip() or not user.isprintable():
        raise SluiceError(
            "--user has a control character, or begins or ends with a space; remove it, because an"
            " HTTP header cannot contain it",
            code="InvalidUser",
        )
    return user.encode()


def read_token(file: Path | None) -> str:
    """Return the token from a file or else the environment, or an empty string if neither is set.

    Raises:
        SluiceError: The value is not a single token. The message does not include it.
    """
    if file is None:
        token = os.environ.get(TOKEN_VARIABLE, "").strip()
    else:
        token = "\n".join(decode_lines(file.read_bytes())).strip()
    if (file or token) and not re.fullmatch(r"[!-~]+", token):
        raise SluiceError(
            f"{file or TOKEN_VARIABLE} does not contain a single token; it must contain only a"
            " token from `sluice token create`, or a JWT",
            code="InvalidToken",
        )
    return token


def build_request(inputs: list[dict[str, Any]], *, probabilities: bool) -> dict[str, Any]:
    """Return the body of an inference request."""
    outputs = {"outputs": [{"name": name} for name in _ALL_OUTPUTS]} if probabilities else {}
    return {"inputs": inputs, **outputs}


def _read_output(output: Mapping[str, Any]) -> Any:
    """Return the value of the only row. Probabilities are keyed by class."""
    if output["name"] != PROBABILITIES:
        return output["data"][0]
    return dict(zip(json.loads(output["parameters"]["classes"]), output["data"], strict=True))


def _read_parameter(document: Mapping[str, Any], name: str) -> str:
    return str((document.get("parameters") or {}).get(name, ""))
