"""Reads the request ID, user and fields of a message, or the reason why it cannot be scored."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any
from uuid import UUID

import orjson
from sluice_core.api.serving import Stream
from sluice_ledger.batch import digest_user
from sluice_topics.formats import BadRecord, Decoder
from sluice_topics.metadata import KEY, OFFSET, PARTITION, TIMESTAMP, format_key, read_timestamp

from sluice_streams.reader import read_fields

REQUEST_ID_HEADER, USER_HEADER = "x-request-id", "x-sluice-user"
SUBJECT_HEADER = "x-sluice-subject"
MAX_ID_LENGTH, MAX_ID_BYTES = 256, 512
"""The limits of the model servers and the ledger."""
MAX_KEY_BYTES = 64 << 10
_MAX_TOPIC_LENGTH = 200
_UNSAFE = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")
_NAME_TYPES = frozenset({str, int, UUID})
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(slots=True)
class Record:
    """A message that can be sent to a model."""

    message: Any
    request_id: str
    body: bytes
    """Its fields and metadata as a JSON object."""
    user: str = ""
    subject: str | None = None
    """The digest of the user, which is all that the ledger receives."""
    row_subject: str | None = None
    """The digest of the person that the record is about."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rejection:
    """A message without a prediction."""

    message: Any
    request_id: str
    code: str
    reason: str
    revision: str | None = None


class _InvalidRecordError(Exception):
    def __init__(self, reason: str, *, code: str) -> None:
        super().__init__(reason)
        self.code = code


class RecordParser:
    """Parses the messages of one input topic."""

    def __init__(self, stream: Stream, decoder: Decoder) -> None:
        self._decoder = decoder
        self._id_field, self._user_field = stream.id_field, stream.user_field
        self._subject_field = stream.subject_field
        self._topic = (stream.input or "")[:_MAX_TOPIC_LENGTH]

    def parse(self, messages: Iterable[Any]) -> tuple[list[Record], list[Rejection]]:
        """Return each message in one of the two lists.

        Raises:
            TopicError: The schema registry is unavailable.
        """
        records, rejections = [], []
        for message in messages:
            headers = _read_headers(message)
            try:
                records.append(self._parse(message, headers))
            except _InvalidRecordError as error:
                sent = headers.get(REQUEST_ID_HEADER, "")
                name = sent if sent and _is_valid_id(sent) else self._locate(message)
                rejections.append(
                    Rejection(message=message, request_id=name, code=error.code, reason=str(error))
                )
        return records, rejections

    def _parse(self, message: Any, headers: dict[str, str]) -> Record:
        fields = read_fields(message, self._decoder, keep_envelope=True)
        if isinstance(fields, BadRecord):
            raise _InvalidRecordError(fields.reason, code=fields.code)
        key = message.key()
        if len(key or b"") > MAX_KEY_BYTES:
            reason = f"The key has more than {MAX_KEY_BYTES:,} bytes"
            raise _InvalidRecordError(reason, code="KeyTooLarge")
        fields[KEY], fields[TIMESTAMP] = format_key(key), _format_time(read_timestamp(message))
        fields[PARTITION], fields[OFFSET] = message.partition(), message.offset()
        try:
            body = orjson.dumps(fields, default=_to_json)
        except orjson.JSONEncodeError as error:
            reason = f"The value cannot be sent to a model as JSON ({error})"
            raise _InvalidRecordError(reason, code="UnsupportedValue") from None
        user = headers.get(USER_HEADER, "")
        user = (_read_name(fields, self._user_field) or user if self._user_field else user).strip()
        request_id = self._find_id(message, fields, headers)
        record = Record(message, request_id, body, user, digest_user(user) if user else None)
        named = self._subject_field and _read_name(fields, self._subject_field)
        if subject := (named or headers.get(SUBJECT_HEADER, "")).strip():
            record.row_subject = digest_user(subject)
        return record

    def _find_id(self, message: Any, fields: dict[str, Any], headers: dict[str, str]) -> str:
        sent = _read_name(fields, self._id_field) if self._id_field else ""
        sent = sent or headers.get(REQUEST_ID_HEADER, "")
        if not sent and self._id_field:  # with a generated ID, no label would ever match
            reason = f"{self._id_field}: is missing or empty, but it is the idField"
            raise _InvalidRecordError(reason, code="MissingRequestId")
        if sent and not _is_valid_id(sent):
            raise _InvalidRecordError(
                f"{self._id_field or REQUEST_ID_HEADER}: a request ID must be text without control"
                f" characters, of at most {MAX_ID_LENGTH} characters and {MAX_ID_BYTES} bytes",
                code="InvalidRequestId",
            )
        return sent or self._locate(message)

    def _locate(self, message: Any) -> str:
        return f"{self._topic}-{message.partition()}-{message.offset()}"


def _read_headers(message: Any) -> dict[str, str]:
    """Return Sluice's headers. The first of a name counts, as it does in the gateway."""
    try:
        headers = message.headers()
    except (UnicodeDecodeError, SystemError):  # the client fails on a name that is not UTF-8
        return {}
    if not headers:
        return {}
    return {
        lower: value.decode(errors="surrogateescape")
        for name, value in reversed(headers)
        if value and (lower := name.lower()) in {REQUEST_ID_HEADER, USER_HEADER, SUBJECT_HEADER}
    }


@lru_cache(maxsize=64)
def _format_time(milliseconds: int | None) -> str | None:
    if milliseconds is None:
        return None
    return (_EPOCH + timedelta(milliseconds=milliseconds)).isoformat()


def _read_name(fields: dict[str, Any], field: str) -> str:
    value = fields.get(field)
    if value is None and "." in field:
        value = fields
        for part in field.split("."):
            value = value.get(part) if isinstance(value, dict) else None
    if type(value) in _NAME_TYPES:
        return str(value)
    if value is None:
        return ""
    reason = f"{field}: must be a string or an integer, because it identifies a request or user"
    raise _InvalidRecordError(reason, code="InvalidIdentifier")


def _is_valid_id(text: str) -> bool:
    if len(text) > MAX_ID_LENGTH or _UNSAFE.search(text):
        return False
    return text.isascii() or len(text.encode()) <= MAX_ID_BYTES


def _to_json(value: object) -> float | str:
    """Convert the Avro types that JSON lacks, as training does."""
    if isinstance(value, Decimal):
        return int(value) if value == value.to_integral_value() else float(value)
    if isinstance(value, bytes):
        return value.hex()
    raise TypeError
