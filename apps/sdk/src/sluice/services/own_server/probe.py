"""Sends sample requests to a user's server as its relay will, and interprets the responses."""

import asyncio
import json
import os
import re
import ssl
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Final, NamedTuple

import httpx
from sluice_base.allowlist import format_host, is_url_listed
from sluice_base.network import (
    accept_legacy_certificates,
    open_client,
)
from sluice_base.relay_secret import AUTHORITY, HEADER_RULE, HEADERS, HOSTS, TOKEN, parse_headers
from sluice_base.text import Option, Text
from sluice_core.api.server import MAX_PROBE_LENGTH, MAX_PROBES
from sluice_core.errors import SpecError
from sluice_kube.errors import ExternalError
from sluice_kube.resources import Object
from sluice_package.extraction import Expression, PredictionReader, UnreadableBodyError
from sluice_package.portable.problems import format_names

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform, warn
from sluice.services.messages.text import format_count
from sluice.services.own_server.detect import ask_for, encode_request, is_upload
from sluice.services.own_server.options import Server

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

_VERSION: Final = re.compile(
    r"(?ai)([\w.-]{0,64}[_.-])?model[_.-]?(version|revision|sha|hash|digest)"
)
"""A plain `version` often belongs to the application, which can change without its model."""

_SHOWN: Final = 3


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


def draft_identity(
    given: Server, requests: Sequence[Any], servers: Sequence[Sequence[Answer]]
) -> dict[str, Any]:
    """Return where every server names one version, and probes if requests may be repeated."""
    if given.image:
        return {}
    constant = (set.intersection(*(set(_list_versions(one)) for one in own)) for own in servers)
    places = set.intersection(*({one[:2] for one in found} for found in constant))
    identity: dict[str, Any] = dict(sorted(places)[-1:])  # a header also covers streams
    for kind, place in identity.items():
        inform(f"identity: the {kind} `{place}`")
    texts = (encode_request(one)[1].decode() for one in requests if not is_upload(one))
    bodies = [one for one in texts if len(one) <= MAX_PROBE_LENGTH][:MAX_PROBES]
    if given.allow_mirroring and bodies:
        inform(f"identity: each server gets {format_count(len(bodies), 'probe')} per minute")
        identity["probes"] = bodies
    return identity


def _list_versions(answer: Answer) -> Iterator[tuple[str, str, str]]:
    for kind, values in (
        ("header", answer.headers.items()),
        ("field", _list_fields(answer.document)),
    ):
        yield from ((kind, name, str(one)) for name, one in values if _VERSION.fullmatch(name))


def _list_fields(document: Any) -> Iterator[tuple[str, Any]]:
    for key, value in document.items() if isinstance(document, dict) else ():
        if key.isidentifier():
            yield from [(key, value)] if isinstance(value, str | int | float) else ()
            yield from ((f"{key}.{name}", one) for name, one in _list_fields(value))


def check_names(given: Server, response: Object, answer: Any, rows: int) -> bool:
    """Return whether the response has a class beside each score. Other names are an error."""
    reader = PredictionReader(response)
    with suppress(UnreadableBodyError):  # `check_predictions` reports it with its source
        reader.read(answer, {rows})
    if (names := next(iter(reader.score_names.unlisted.values()), None)) and not given.score:
        raise ask_for(
            f"the scores in `{response['score']}` are named {format_names(names)}, which are not"
            " the classes",
            Text(
                "use these names in {--classes}, or pass {--score} if the scores are always in the"
                " order of the classes"
            ),
        )
    return reader.has_named_scores


def check_ids(expression: str, requests: Sequence[Any]) -> None:
    """Reject an ID that different requests share, because they would share their labels."""
    select = Expression("request.id", expression).select
    inform(f"request: ID {select(requests[0])!r}")
    ids = {json.dumps(one, sort_keys=True): repr(select(one)) for one in requests}
    if len(set(ids.values())) < len(ids):
        hint = Text("pass a unique field as {--request-id}, or omit it to use x-request-id")
        raise ask_for(f"different requests have the same `{expression}`", hint)


def warn_about_own_ids(replies: Mapping[str, Sequence[Answer]]) -> None:
    """Warn if callers will get their server's request ID, which matches no prediction."""
    if any("x-request-id" in one.headers for found in replies.values() for one in found):
        warn(
            "the server sets x-request-id itself, so callers must read the ID for labels from the"
            " response header x-sluice-request-id"
        )


def check_predictions(
    given: Server, response: Object, answers: Mapping[str, Sequence[Any]], rows: Sequence[int]
) -> None:
    """Show what each server predicts for the requests, which have these numbers of rows."""
    texts = (f"{key} `{', '.join(v) if key == 'classes' else v}`" for key, v in response.items())
    inform(f"response: {', '.join(texts)}")
    for source, documents in answers.items():
        reader = PredictionReader(response)
        predictions, shares = _read_all(reader, source, documents, rows)
        shown = [repr(one) for one in predictions[:_SHOWN]]
        for row, share in enumerate(shares[:_SHOWN]):
            shown[row] += f" with probability {share:.3g}"
        inform(f"{source} predicts {', '.join(shown)}{', …' * (sum(rows) > _SHOWN)}")
        if len(rows) > 1 and len(set(predictions)) == 1:
            problem = f"{source} predicts {predictions[0]!r} for all {len(rows)} requests"
            warn(Text("{}; if that is unexpected, check {--prediction} and {--score}", problem))
        if len(rows) > 1 and reader.positive and "score" in response and not given.score:
            _check_direction(source, reader.positive, predictions, shares)
        if shares and min(shares) < 1 / len(reader.classes):
            warn(
                Text(
                    "a predicted class is not the most probable one; unless the server has its own"
                    " threshold, check {--positive}, {--score} and the order of {--classes}"
                )
            )
    if sum(rows) == 1:
        inform(Text("to check more than one row, put several bodies in the file of {--request}"))


def _read_all(
    reader: PredictionReader, source: str, documents: Sequence[Any], rows: Sequence[int]
) -> tuple[list[Any], list[float]]:
    predictions, shares = list[Any](), list[float]()
    for number, (document, count) in enumerate(zip(documents, rows, strict=True), 1):
        try:
            found = reader.read(document, {count})
        except UnreadableBodyError as error:
            where = f", request {number}" if len(rows) > 1 else ""
            raise SpecError.wrap(error, f"{source}{where}: ") from error
        predictions += found.predictions
        shares += found.confidences or ()
    return predictions, shares


def _check_direction(
    source: str, positive: str, predictions: Sequence[str], shares: Sequence[float]
) -> None:
    """Reject scores from which no threshold would produce the predicted classes."""
    pairs = list(zip(predictions, shares, strict=True))
    lowest = min((share for one, share in pairs if one == positive), default=1)
    highest = max((1 - share for one, share in pairs if one != positive), default=0)
    if round(lowest, 2) < round(highest, 2):
        raise ask_for(
            f"{source} seems to predict {positive!r} at a probability of {lowest:.2f}, but not at"
            f" {highest:.2f}",
            Text(
                "correct the order of {--classes}, select the highest of sorted scores with"
                " {--confidence}, or pass {--score} if this reading is right"
            ),
        )
