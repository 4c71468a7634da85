"""Finds the router of a deployment, and connects a predictor to it."""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import httpx
from sluice_base.network import find_proxy, load_authorities
from sluice_client import Prediction, Predictor
from sluice_client.v2 import PROBABILITIES
from sluice_kube.errors import ExternalError, SluiceError
from sluice_operator.gateway.token_file import decode_lines
from sluice_operator.laptop.home import Home, read_json
from sluice_operator.laptop.lock import lock_owner_pid
from sluice_operator.local.free_ports import LOOPBACK, format_url

TOKEN_VARIABLE: Final = "SLUICE_TOKEN"  # noqa: S105 - a variable name, not a secret
RETRIES: Final = 3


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


@contextmanager
def open_predictor(
    url: str, name: str, on_rate_limit: Callable[[], None] = lambda: None, **options: Any
) -> Iterator[Predictor]:
    """Open a predictor that uses the same proxy and CAs as Sluice's other clients.

    It allows extra fields, because a candidate may need columns that the stable revision does not.
    """

    def observe(response: httpx.Response) -> None:
        if response.status_code == httpx.codes.TOO_MANY_REQUESTS:
            on_rate_limit()

    with httpx.Client(
        proxy=find_proxy(url, os.environ),
        verify=load_authorities(os.environ),
        trust_env=False,
        event_hooks={"response": [observe]},
    ) as http:
        yield Predictor(url, name, retries=RETRIES, allow_extra=True, http_client=http, **options)


def find_problems(name: str, prediction: Prediction, *, probabilities: bool) -> Iterator[str]:
    """Yield warnings about a successful response."""
    if problem := prediction.parameters.get("outputs_problem"):
        yield str(problem)
    if probabilities and PROBABILITIES not in prediction.outputs:
        yield (
            f"{name} returned no class probabilities: the model has none, a fallback responded, or"
            " the model server needs an upgrade"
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
