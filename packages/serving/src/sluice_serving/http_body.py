"""Receives and decompresses the body of a request, within the size limit."""

import asyncio
import zlib
from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus

from sluice_serving.errors import HttpError
from sluice_serving.http_response import Message, Receive
from sluice_serving.limits import BODY_BYTES
from sluice_serving.memory_budget import Share
from sluice_serving.text import format_value

MAX_SMALL_BYTES = 256 << 10
"""A larger body is parsed in a thread, and counts against the budgets of the whole process."""
STALL_SECONDS = 30.0
MAX_MEMBERS = 16
"""The maximum number of gzip members. Each one copies the rest of the body."""
_ENCODINGS = {"gzip": 31, "deflate": 47}
"""The supported content encodings and their zlib `wbits` values."""


class DisconnectedError(Exception):
    """The client disconnected before the whole request was received."""


class BodyTooLargeError(HttpError):
    """The body exceeds a limit, before or after decompression."""

    def __init__(self, most: int) -> None:
        super().__init__(
            HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
            f"body: exceeds the limit of {most} bytes; send fewer rows per request, or increase"
            f" {BODY_BYTES}",
        )


async def read_body(receive: Receive, headers: Mapping[str, str], most: int, share: Share) -> bytes:
    """Return the body as it was sent. Reading pauses while the share's budget is used up.

    Raises:
        HttpError: The body has more than `most` bytes, or did not arrive in time.
        DisconnectedError: The client is gone.
    """
    announced = headers.get("content-length", "")
    if announced.isdecimal() and float(announced) > most:
        raise BodyTooLargeError(most)
    parts, length = [], 0
    while True:
        message = await (receive_in_time(receive) if length > MAX_SMALL_BYTES else receive())
        if message["type"] == "http.disconnect":
            raise DisconnectedError
        parts.append(message.get("body", b""))
        length += len(parts[-1])
        if length > most:
            raise BodyTooLargeError(most)
        if length > MAX_SMALL_BYTES:
            await share.take(len(parts[-1]))
        if not message.get("more_body", False):
            return b"".join(parts)


async def receive_in_time(receive: Receive) -> Message:
    """Limit the wait, because a stalled upload holds memory that other requests need."""
    try:
        async with asyncio.timeout(STALL_SECONDS):
            return await receive()
    except TimeoutError:
        line = f"body: no data arrived for {STALL_SECONDS:g} s; send the request again"
        raise HttpError(HTTPStatus.REQUEST_TIMEOUT, line) from None


def decompress(body: bytes, encoding: str, most: int) -> bytes:
    """Decode a body, stopping as soon as the result exceeds `most` bytes.

    Raises:
        HttpError: The result is too large, or the encoding is unknown or does not match the body.
    """
    form = encoding.strip().lower()
    if form in {"", "identity"}:
        return body
    if form not in _ENCODINGS:
        raise HttpError(
            HTTPStatus.UNSUPPORTED_MEDIA_TYPE,
            f"content-encoding is {format_value(encoding)}; send one of {', '.join(_ENCODINGS)},"
            " or none",
        )
    text = bytearray()
    for _ in range(MAX_MEMBERS):
        unpacking = zlib.decompressobj(_ENCODINGS[form])
        try:
            text += unpacking.decompress(body, most - len(text) + 1)
        except zlib.error as error:
            raise HttpError(
                HTTPStatus.BAD_REQUEST, f"body: is not valid {form}: {error}"
            ) from error
        if len(text) > most:
            raise BodyTooLargeError(most)
        if not unpacking.eof:
            raise HttpError(HTTPStatus.BAD_REQUEST, f"body: the {form} data is truncated")
        if not (body := unpacking.unused_data).strip(b"\0\r\n"):
            return bytes(text)
    raise HttpError(
        HTTPStatus.BAD_REQUEST,
        f"body: the {form} data has more than {MAX_MEMBERS} members; compress it as one stream",
    )


async def require_client(receive: Receive) -> None:
    """Raise `DisconnectedError` if the client has left since it sent its body."""
    with suppress(TimeoutError):
        async with asyncio.timeout(0):
            if (await receive())["type"] == "http.disconnect":
                raise DisconnectedError
