"""Connects a predictor to the router of a deployment."""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import httpx
from sluice_base.network import open_client
from sluice_base.text import Text
from sluice_client import Prediction, Predictor
from sluice_client.v2 import PROBABILITIES
from sluice_kube.errors import SluiceError
from sluice_operator.gateway.token_file import decode_lines

TOKEN_VARIABLE: Final = "SLUICE_TOKEN"  # noqa: S105 - a variable name, not a secret
RETRIES: Final = 3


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

    with open_client(httpx.Client, url, event_hooks={"response": [observe]}) as http:
        yield Predictor(url, name, retries=RETRIES, allow_extra=True, http_client=http, **options)


def find_problems(name: str, prediction: Prediction, *, probabilities: bool) -> Iterator[str]:
    """Yield warnings about a successful response."""
    if problem := prediction.parameters.get("outputs_problem"):
        yield str(problem)
    if views := prediction.parameters.get("features_ahead"):
        yield Text(
            "{}: the online store has only current values, which are newer than the time of some"
            " rows; to use the values of each row's time, run {sluice predict}",
            views,
        )
    if probabilities and PROBABILITIES not in prediction.outputs:
        yield (
            f"{name} returned no class probabilities: the model has none, a fallback responded, or"
            " the model server needs an upgrade"
        )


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
            Text(
                "{} does not contain a single token; it must contain only a token from"
                " {sluice token create}, or a JWT",
                file or TOKEN_VARIABLE,
            ),
            code="InvalidToken",
        )
    return token
