"""Parses the records of a request body incrementally, and stops at the record limit."""

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from sluice_ledger.api_types import CLOUD_EVENTS, MAX_RECORDS
from sluice_ledger.server.errors import HttpError

_MAX_VALUES = 10 * MAX_RECORDS
"""Maximum number of objects and lists in one body, including those inside records."""
_COMMA = re.compile(r"\s*,\s*")
_DECODER = json.JSONDecoder()


class BodyFormat(NamedTuple):
    """The JSON that surrounds the records in a body."""

    opening: re.Pattern[str]
    closing: re.Pattern[str]
    form: str
    """A description of the format for error messages."""


RECORDS = BodyFormat(
    re.compile(r'\s*\{\s*"records"\s*:\s*\[\s*'),
    re.compile(r"\s*\]\s*\}\s*"),
    'of the form {"records": […]}',
)
EVENTS = BodyFormat(re.compile(r"\s*\[\s*"), re.compile(r"\s*\]\s*"), "with a list of CloudEvents")
EVENT = BodyFormat(
    re.compile(r"\s*(?=\{)"),
    re.compile(r"\s*"),
    f"with one CloudEvent; send a list of them as {CLOUD_EVENTS}",
)


def parse_items(body: bytes, body_format: BodyFormat) -> list[Any]:
    """Return every record in the body as plain Python values.

    Raises:
        HttpError: The body is malformed or has too many records.
    """
    if body.count(b"{") + body.count(b"[") > _MAX_VALUES:
        raise HttpError(
            413, f"body: more than {_MAX_VALUES} objects; {_SIZE_ADVICE}", code="TooManyRecords"
        )
    items: list[Any] = []
    try:
        text = body.decode(json.detect_encoding(body), "surrogatepass")
        for item in _iterate_items(text, body_format):
            items.append(item)
            if len(items) > MAX_RECORDS:
                raise HttpError(
                    413,
                    f"body: more than {MAX_RECORDS} records; {_SIZE_ADVICE}",
                    code="TooManyRecords",
                )
    except (ValueError, RecursionError) as error:
        raise HttpError(
            400, f"body: expected UTF-8 JSON {body_format.form}", code="InvalidBody"
        ) from error
    return items


_SIZE_ADVICE = f"send at most {MAX_RECORDS} records per request"


def _iterate_items(text: str, body_format: BodyFormat) -> Iterator[Any]:
    place = _skip(body_format.opening, text, 0)
    end = body_format.closing.match(text, place)
    if end and end.end() > place:
        _require_end(text, end.end())
        return
    while True:
        item, place = _DECODER.raw_decode(text, place)
        yield item
        if end := body_format.closing.match(text, place):
            _require_end(text, end.end())
            return
        place = _skip(_COMMA, text, place)


def _skip(wanted: re.Pattern[str], text: str, place: int) -> int:
    found = wanted.match(text, place)
    if found is None:
        raise ValueError(f"unexpected text at position {place}")
    return found.end()


def _require_end(text: str, place: int) -> None:
    if place < len(text):
        raise ValueError(f"extra text at position {place}")
