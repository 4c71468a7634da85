"""Sends one request to a user's server, with the credentials that its relay will have."""

import asyncio
import json
import os
import ssl
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, NamedTuple

import httpx
from sluice_base.allowlist import format_host, is_url_listed
from sluice_base.network import (
    accept_legacy_certificates,
    open_client,
)
from sluice_base.relay_secret import AUTHORITY, HEADER_RULE, HEADERS, HOSTS, TOKEN, parse_headers
from sluice_base.text import Option, Text
from sluice_core.errors import SpecError
from sluice_kube.errors import ExternalError

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform
from sluice.services.own_server.bodies import encode_request

TIMEOUT_SECONDS = 15.0
MAX_BYTES: Final = 8 << 20
_EXCERPT: Final = 300
_NOT_JSON: Final = Text(
    ". Read plain text with {}, or a part of a page with {}. Judge a service without labels with"
    " {--objective feedback}",
    Option("--prediction", "text(@)"),
    Option("--prediction", "text(@, 'BEFORE', 'AFTER')"),
)
_OFFLINE: Final = Text(
    "start the server, or if this machine cannot reach it, pass a saved response with {--response}"
)


class Answer(NamedTuple):
    """A server's response."""

    document: Any
    headers: Mapping[str, str]


def read_secret(target: Target, name: str, urls: Sequence[str]) -> dict[str, str]:
    """Return the keys of a local Secret, or else the environment variables with their names.

    Raises:
        SpecError: The relay would refuse the Secret.
    """
    folder = choose_installation(target).locate_file(f"secrets/{name}")
    if folder is None or not folder.is_dir():
        keys = {key: os.environ[key] for key in (TOKEN, HEADERS) if os.environ.get(key)}
        if not _build_headers(keys) and folder:
            raise SpecError(
                f"{folder} does not exist",
                hint=f"set {TOKEN} or {HEADERS} to create it",
                code="MissingSecret",
            )
        return keys | {HOSTS: ",".join(dict.fromkeys(map(format_host, urls)))}
    keys = {
        one.name: one.read_text("utf-8-sig", errors="replace")
        for one in folder.iterdir()
        if one.is_file()
    }
    for url in urls:
        if not is_url_listed(url, keys.get(HOSTS, "").replace(",", " ").split()):
            raise SpecError(
                f"the Secret {name} is not for {format_host(url)}",
                hint=f"add that to {folder / HOSTS}",
                code="MissingSecret",
            )
    if not (_build_headers(keys) or keys.get(AUTHORITY, "").strip()):
        raise SpecError(
            f"the Secret {name} has no credentials",
            hint=f"write them to the file {TOKEN}, {HEADERS} or {AUTHORITY} in {folder}",
            code="MissingSecret",
        )
    return keys


def save_secret(target: Target, name: str, keys: Mapping[str, str]) -> None:
    """Create a local Secret unless it exists. For a cluster, report what it must contain."""
    folder = choose_installation(target).locate_file(f"secrets/{name}")
    if folder is None:
        inform(f"the Secret {name} needs {HOSTS}={keys[HOSTS]}, and {TOKEN} or {HEADERS}")
    elif not folder.is_dir():
        choose_installation(target).create()
        folder.mkdir(mode=0o700, parents=True)
        for key, value in keys.items():
            (folder / key).touch(mode=0o600)
            (folder / key).write_text(value)
        inform(f"stored the credentials in {folder}")


def send_request(
    url: str,
    request: Any,
    secret: Mapping[str, str],
    *,
    accepts_any: bool = False,
    as_text: bool = False,
) -> Answer:
    """Return the response's JSON or text. Redirects are not followed. Time and size are limited.

    With `accepts_any`, only the first part of a response is read, and need not be JSON. A request
    of None is then sent with GET.

    Raises:
        ExternalError: There was no complete response.
        SpecError: The response is not a successful one with JSON.
    """
    headers = _build_headers(secret)
    try:
        with ThreadPoolExecutor(1) as pool:  # a notebook's thread has an event loop already
            post = _post(url, request, headers, secret.get(AUTHORITY), accepts_any=accepts_any)
            response, body = pool.submit(asyncio.run, post).result()
    except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
        late = f"no complete response within {TIMEOUT_SECONDS:g} seconds"
        cause = late if isinstance(error, TimeoutError) else str(error) or type(error).__name__
        raise ExternalError(f"{url}: {cause}", hint=_OFFLINE, code="EndpointUnavailable") from None
    problem, hint = f"status {response.status_code}", Text("check {--url} and {--request}")
    if len(body) > MAX_BYTES:
        problem, hint = f"more than {MAX_BYTES >> 20} MiB", Text("send fewer rows in {--request}")
    elif response.is_redirect:
        problem = f"a redirect to {response.headers.get('location', '').partition('?')[0]!r}"
        hint = Text("Sluice follows no redirects, so pass the final URL")
    elif response.status_code in {httpx.codes.UNAUTHORIZED, httpx.codes.FORBIDDEN}:
        hint = Text("set {} or {}, and pass {--secret NAME}", TOKEN, HEADERS)
        hint = Text("check the credentials of {--secret}") if headers else hint
    elif response.is_success:
        try:
            document = _parse(body, accepts_any=accepts_any, as_text=as_text)
            return Answer(document, dict(response.headers))
        except (ValueError, RecursionError):
            problem = f"{response.headers.get('content-type', '')!r} that is not one JSON document"
            hint += _NOT_JSON
    else:
        text = body.decode(errors="replace")
        for word in " ".join(headers.values()).split():  # a debug page may repeat them
            text = text.replace(word, "***")
        problem += f": {text[:_EXCERPT]!r}"
    raise SpecError(f"{url} responded with {problem}", hint=hint, code="UnexpectedResponse")


def _parse(body: bytearray, *, accepts_any: bool, as_text: bool) -> Any:
    try:
        return body.decode("utf-8-sig", errors="replace") if as_text else json.loads(body)
    except (ValueError, RecursionError):
        if accepts_any:
            return None
        raise


def _build_headers(secret: Mapping[str, str]) -> dict[str, str]:
    headers = parse_headers(secret.get(TOKEN, ""), secret.get(HEADERS, ""))
    if headers is None:
        raise SpecError(
            "the credentials are not valid HTTP headers", hint=HEADER_RULE, code="InvalidToken"
        )
    return headers


async def _post(
    url: str, request: Any, headers: dict[str, str], authority: str | None, *, accepts_any: bool
) -> tuple[httpx.Response, bytearray]:
    options: dict[str, Any] = {}
    if authority:
        options["verify"] = accept_legacy_certificates(ssl.create_default_context(cadata=authority))
    kind, encoded = encode_request(request)
    plain, body = {"content-type": kind, "accept-encoding": "identity"}, bytearray()
    method, sent = ("GET", None) if accepts_any and request is None else ("POST", encoded)
    async with (
        asyncio.timeout(TIMEOUT_SECONDS),
        open_client(httpx.AsyncClient, url, timeout=2 * TIMEOUT_SECONDS, **options) as http,
        http.stream(method, url, content=sent, headers=plain | headers) as response,
    ):
        async for chunk in response.aiter_bytes():
            body += chunk
            if len(body) > MAX_BYTES or accepts_any:
                break
    return response, body
