"""Parses a copy of a forwarded body, within the limits that protect the relay's memory."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import unquote_plus

import orjson
from sluice_package.extraction import UnreadableBodyError, parse_form

from sluice_serving.errors import RejectedRequestError
from sluice_serving.http_body import MAX_SMALL_BYTES
from sluice_serving.limits import check_json_size, check_values
from sluice_serving.request_body import JSON_LENGTH_HEADER, fill_binary_data
from sluice_serving.tensors import count_values
from sluice_serving.text import format_value

_JSON_LENGTH = JSON_LENGTH_HEADER.encode()
_WORD = re.compile(r"\w+")


def parse_document(text: bytes, headers: Mapping[bytes, bytes]) -> Any:
    """Return the JSON of a decompressed body, with any binary V2 tensors decoded into `data`.

    Raises:
        UnreadableBodyError: It is not JSON, or has too many values.
    """
    try:
        if _JSON_LENGTH not in headers:
            return _parse_json(text)
        length = int(headers[_JSON_LENGTH])
        document = _parse_json(text[:length])
        _decode_tensors(document.get("inputs") or document["outputs"], text[length:])
    except RejectedRequestError as error:
        raise UnreadableBodyError(str(error), code=error.problems[0].code) from None
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        kind = format_value(headers.get(b"content-type", b"").decode("latin-1"))
        problem = f"the body is not JSON ({len(text)} bytes with the content type {kind})"
        raise UnreadableBodyError(problem, code="InvalidJson") from None
    return document


def parse_form_or_document(text: bytes, headers: Mapping[bytes, bytes]) -> Any:
    """Return the fields of a URL-encoded form, or else the result of `parse_document`."""
    return parse_form(text.decode(errors="replace")) or parse_document(text, headers)


def parse_text(text: bytes, _: Mapping[bytes, bytes]) -> str:
    """Return a body for expressions that use `text()`."""
    return text.decode("utf-8-sig", errors="replace")


def hide_values(text: str, request: bytes) -> str:
    """Mask the words of a request's values in an error, because FastAPI and MLflow repeat them."""
    try:
        document = parse_form_or_document(request, {})
    except UnreadableBodyError:  # such as the query of a GET request
        document = unquote_plus(request.decode())
    words = set(_WORD.findall(" ".join(_spell_values(document))))
    return _WORD.sub(lambda found: "*" if found[0] in words else found[0], text)


def _spell_values(value: Any) -> Iterator[str]:
    if type(value) in {list, dict}:
        for one in value.values() if type(value) is dict else value:
            yield from _spell_values(one)
    else:
        yield from (str(value), json.dumps(value))


def _parse_json(text: bytes) -> Any:
    if len(text) > MAX_SMALL_BYTES:
        check_json_size(text)
    try:
        return orjson.loads(text)
    except orjson.JSONDecodeError:  # NaN or a byte order mark, which many servers allow
        return json.loads(text.decode("utf-8-sig"))


def _decode_tensors(tensors: list[Any], raw: bytes) -> None:
    binary = [one for one in tensors if "data" not in one]
    check_values(sum(count_values(one["shape"]) for one in tensors))
    fill_binary_data(tensors, raw)
    for one in binary:
        if one["datatype"] == "BYTES":
            one["data"] = [value.decode(errors="replace") for value in one["data"]]
