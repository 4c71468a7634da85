"""Parses a request body, or reports its problem in one line.

Validation takes linear time, and an error never echoes the body.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple, TypeAlias

import orjson

from sluice_serving.errors import RejectedRequestError, RequestProblem
from sluice_serving.flat_records import PART_BYTES, PLACEHOLDER, FlatRecordReader, load_request
from sluice_serving.json_rows import (
    ENVELOPES,
    MAX_INPUTS,
    BodyFormat,
    detect_format,
    read_json_rows,
)
from sluice_serving.limits import check_json_size, check_values
from sluice_serving.messages import Request
from sluice_serving.request_parser import Inputs
from sluice_serving.response import PREDICTION
from sluice_serving.tensors import (
    BINARY_SIZE,
    DATATYPES,
    MAX_DIMENSIONS,
    InvalidBytesError,
    PlainTensors,
    count_values,
    read_plain_tensors,
    unpack_tensor,
    validate_v2,
)
from sluice_serving.text import format_value

JSON_LENGTH_HEADER = "inference-header-content-length"
"""The header that gives the length of the JSON part of the body. Binary tensors follow it."""
_JSON = "application/json"
_ACCEPTED_TYPES = frozenset({"", _JSON, "application/octet-stream"})
_NAN = re.compile(rb'(?:"(?:[^"\\]++|\\.)*+"?|[^"N]++){1,1000}+|(NaN)', re.DOTALL)
"""Matches either text to keep, including whole strings, or NaN outside a string."""
_NOT_MARKS = bytes(set(range(256)) - set(b'"\0'))

Document: TypeAlias = dict[str, Any]


class RequestBody(NamedTuple):
    """A parsed request."""

    document: Document
    """The V2 request. For other formats, it has no inputs."""
    tensors: Inputs
    body_format: BodyFormat = BodyFormat.V2

    def to_request(self, headers: Mapping[str, str]) -> Request:
        """Return the request for the model."""
        outputs = self.document.get("outputs")
        names = [one["name"] for one in outputs] if outputs else ()
        return Request(self.tensors, headers, self.document.get("id"), names)


class InvalidBodyError(RejectedRequestError):
    """The body does not have the structure of the format that it resembles."""

    def __init__(self, error: RejectedRequestError, body_format: BodyFormat) -> None:
        super().__init__(list(error.problems))
        self.body_format = body_format


def parse_body(
    body: bytes,
    headers: Mapping[str, str],
    reader: FlatRecordReader | None = None,
    *,
    only_v2: bool = False,
) -> RequestBody:
    """Parse a request in any format. Binary tensors are decoded into their `data` field.

    The reader of a model makes its records faster to parse, with the same result.

    Raises:
        InvalidBodyError: The body is not a valid request.
    """
    length = headers.get(JSON_LENGTH_HEADER)
    only_v2 = only_v2 or length is not None
    body_format = BodyFormat.V2 if only_v2 else BodyFormat.RECORD
    try:
        if length is None:
            _check_content_type(headers.get("content-type", ""))
        head = len(body) if length is None else _read_json_length(length, len(body))
        text = body[:head]
        is_large = len(text) > PART_BYTES  # flat records are shallow
        values = check_json_size(text, reader.inputs if reader else ()) if is_large else 0
        if reader and not only_v2 and (flat := _read_flat_records(text, reader)):
            return flat
        values = values or check_json_size(text)
        document = _parse_json(text, only_v2=only_v2)
        body_format = BodyFormat.V2 if only_v2 else detect_format(document)
        if body_format is BodyFormat.V2:
            return _read_v2(document, body[head:], values)
        return _read_plain_json(document, body_format)
    except RejectedRequestError as error:
        raise InvalidBodyError(error, body_format) from None


def _read_flat_records(text: bytes, reader: FlatRecordReader) -> RequestBody | None:
    """Return None unless the envelope is valid, and the records are where they belong."""
    if (split := reader.split(text)) is None:
        return None
    try:
        envelope = parse_body(split.envelope, {})
    except InvalidBodyError:
        return None
    return envelope._replace(tensors=split.records) if envelope.tensors == PLACEHOLDER else None


def _read_json_length(length: str, body_bytes: int) -> int:
    head = int(length) if re.fullmatch("[0-9]{1,20}", length) else -1
    if not 0 < head <= body_bytes:
        raise _rejected_error(
            JSON_LENGTH_HEADER,
            f"is {format_value(length)}, but the body has {body_bytes} bytes; set it to the"
            " length of the JSON part",
            code="InvalidJsonLength",
        )
    return head


def _read_plain_json(sent: Any, body_format: BodyFormat) -> RequestBody:
    """Only an envelope has an `id` and `outputs`. In a record, they may be columns."""
    rows = read_json_rows(sent, body_format)
    document: Document = {"inputs": []}
    if body_format in ENVELOPES and ("id" in sent or "outputs" in sent):
        document |= {key: sent[key] for key in ("id", "outputs") if key in sent}
        if problem := next(_find_problems(document), None):
            raise RejectedRequestError([problem])
        if outputs := document.get("outputs"):
            document["outputs"] = [{"name": PREDICTION}, *({"name": o["name"]} for o in outputs)]
    return RequestBody(document, rows, body_format)


def _read_v2(document: Any, raw: bytes, json_values: int) -> RequestBody:
    tensors = None if raw else _read_plain_tensors(document, has_binary_data=False)
    problem = next(_find_problems(document if tensors is None else document | {"inputs": []}), None)
    if problem is not None:
        raise RejectedRequestError([problem])
    if tensors is None:
        binary = (
            one
            for one in document["inputs"]
            if raw and BINARY_SIZE in (one.get("parameters") or ())
        )
        check_values(json_values + sum(count_values(one["shape"]) for one in binary))
        fill_binary_data(document["inputs"], raw)
        tensors = _read_plain_tensors(document, has_binary_data=True)
    if tensors is None:
        return RequestBody(document, validate_v2(document))
    if "parameters" in document or "outputs" in document:
        validate_v2(document | {"inputs": []})
    return RequestBody(document, tensors)


def _read_plain_tensors(document: Any, *, has_binary_data: bool) -> PlainTensors | None:
    inputs = document.get("inputs") if isinstance(document, dict) else None
    if type(inputs) is not list or len(inputs) > MAX_INPUTS:
        return None
    return read_plain_tensors(inputs, has_binary_data=has_binary_data)


def _check_content_type(content_type: str) -> None:
    media = content_type.partition(";")[0].strip().lower()
    if media not in _ACCEPTED_TYPES and not media.endswith("+json"):
        raise _rejected_error(
            "content-type", f"is {format_value(media)}; send {_JSON}", code="UnsupportedContentType"
        )


def _parse_json(text: bytes, *, only_v2: bool) -> Any:
    is_large_with_nan = len(text) > PART_BYTES and not only_v2 and _has_only_bare_nan(text)
    if (
        is_large_with_nan
        and (document := _load_unless_v2(text.replace(b"NaN", b"null"))) is not None
    ):
        return document
    try:
        return load_request(text)
    except orjson.JSONDecodeError as error:
        may_retry = error.doc.startswith("NaN", error.pos) and not (only_v2 or is_large_with_nan)
        if may_retry and (document := _load_unless_v2(_replace_nan(text))) is not None:
            return document
        binary = f"set {JSON_LENGTH_HEADER} to the length of the JSON if binary tensors follow it"
        advice = f"send JSON, or {binary}"
        if error.doc.startswith(("NaN", "Infinity", "-Infinity"), error.pos):
            advice = "JSON has no NaN or Infinity, so send null for a missing value"
        elif text.startswith(b"\x1f\x8b"):
            advice = "it looks like gzip, so send the header content-encoding: gzip"
        elif error.doc.startswith("\n{", error.pos - 1) and "after document" in error.msg:
            advice = "it looks like JSON Lines, so send the records in one list"
        elif "UTF-8" in error.msg:
            advice = f"send UTF-8 without a byte order mark, or {binary}"
        raise _rejected_error(
            "body", f"is not valid JSON: {error}; {advice}", code="InvalidJson"
        ) from error


def _has_only_bare_nan(text: bytes) -> bool:
    """Return whether the text has NaN, but none in a string. This is much faster than `_NAN`."""
    if b"N" not in text or b"NaN" not in text:  # the first search is many times faster
        return False
    marked = text.replace(b"\\\\", b"").replace(b'\\"', b"").replace(b"NaN", b"\0")
    return b'"' not in marked.translate(None, _NOT_MARKS).replace(b'""', b"")


def _replace_nan(text: bytes) -> bytes:
    """Replace NaN, which MLflow's client sends, with null."""
    return _NAN.sub(lambda found: b"null" if found[1] else found[0], text)


def _load_unless_v2(text: bytes) -> Any:
    """Return the document, or None for V2 and for invalid JSON."""
    try:
        document = load_request(text)
    except orjson.JSONDecodeError:
        return None
    return None if detect_format(document) is BodyFormat.V2 else document


def _find_problems(document: Any) -> Iterator[RequestProblem]:
    """Yield the problems in the structure of a V2 request."""
    if not isinstance(document, dict):
        yield RequestProblem(
            field="body", text='is not an object; send {"inputs": […]}', code="InvalidBody"
        )
        return
    if not isinstance(document.get("id"), str | None):
        yield RequestProblem(
            field="id",
            text=f"is {format_value(document['id'])}, not a string",
            code="InvalidRequestId",
        )
    yield from _find_parameter_problems("parameters", document)
    for name, required in (("inputs", True), ("outputs", False)):
        tensors = document.get(name)
        if tensors is None and not required:
            continue
        if not isinstance(tensors, list):
            yield RequestProblem(field=name, text="is not a list of tensors", code="InvalidField")
        elif len(tensors) > MAX_INPUTS:
            yield RequestProblem(
                field=name,
                text=f"has {len(tensors)} tensors; send at most {MAX_INPUTS}",
                code="TooManyTensors",
            )
        else:
            for place, tensor in enumerate(tensors):
                yield from _find_tensor_problems(f"{name}[{place}]", tensor, has_values=required)


def _find_tensor_problems(field: str, tensor: Any, *, has_values: bool) -> Iterator[RequestProblem]:
    if not isinstance(tensor, dict):
        yield RequestProblem(
            field=field,
            text="is not an object with name, shape, datatype and data",
            code="InvalidField",
        )
        return
    yield from _find_parameter_problems(f"{field}.parameters", tensor)
    if not isinstance(tensor.get("name"), str):
        yield RequestProblem(
            field=f"{field}.name", text="is missing, or not a string", code="InvalidField"
        )
    if not has_values:
        return
    shape = tensor.get("shape")
    if not isinstance(shape, list) or len(shape) > MAX_DIMENSIONS:
        yield RequestProblem(
            field=f"{field}.shape", text="is missing or invalid; send [rows]", code="InvalidShape"
        )
    datatype = tensor.get("datatype")
    if not isinstance(datatype, str) or datatype not in DATATYPES:
        known = ", ".join(DATATYPES)
        yield RequestProblem(
            field=f"{field}.datatype",
            text=f"is {format_value(datatype)}, not one of {known}",
            code="InvalidDatatype",
        )
    if "data" not in tensor and BINARY_SIZE not in (tensor.get("parameters") or {}):
        yield RequestProblem(
            field=f"{field}.data", text="is missing; send the values as a list", code="MissingField"
        )


def _find_parameter_problems(field: str, owner: Document) -> Iterator[RequestProblem]:
    if not isinstance(owner.get("parameters"), dict | None):
        yield RequestProblem(field=field, text="is not an object", code="InvalidField")


def fill_binary_data(tensors: list[Document], raw: bytes) -> None:
    """Decode the binary data after the JSON into the tensors that declare it, in order."""
    place = 0
    for tensor in tensors:
        size = (tensor.get("parameters") or {}).get(BINARY_SIZE)
        if size is None:
            continue
        if type(size) is not int or not 0 <= size <= len(raw) - place:
            left = len(raw) - place
            text = f"{BINARY_SIZE} is {format_value(size)}, but {left} bytes remain after the JSON"
            raise _rejected_error(tensor["name"], text, code="InvalidBinaryData")
        try:
            values = unpack_tensor(tensor["datatype"], tensor["shape"], raw[place : place + size])
        except InvalidBytesError as error:
            raise _rejected_error(tensor["name"], str(error), code="InvalidBinaryData") from error
        tensor["data"] = values
        place += size
    if place != len(raw):
        raise _rejected_error(
            "body",
            f"{len(raw) - place} bytes after the JSON do not belong to any input",
            code="InvalidBinaryData",
        )


def _rejected_error(field: str, text: str, *, code: str) -> RejectedRequestError:
    return RejectedRequestError([RequestProblem(field=field, text=text, code=code)])
