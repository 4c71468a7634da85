"""Identifies a request, and detects mirrored and fallback requests."""

from collections.abc import Mapping
from dataclasses import dataclass
from math import isfinite
from typing import Any
from uuid import uuid4

from sluice_ledger.batch import digest_user

from sluice_serving.errors import RejectedRequestError, RequestProblem

REQUEST_ID_HEADER = "x-request-id"
MIRROR_HEADER = "x-sluice-mirror"
MODEL_HEADER = "seldon-internal-model"
"""The Model to which Seldon Core 2 has routed a request, as `NAME_VERSION`."""
FALLBACK_HEADER = "x-sluice-fallback"
PREVIEW = "preview"
"""Marks a tester's request in that header, so that it is neither counted nor recorded."""
DEADLINE_HEADER = "x-sluice-deadline"
RECORDS_HEADER = "x-sluice-records"
"""Marks a micro-batch from the stream scorer."""
USER_HEADER = "x-sluice-user"
SUBJECT_HEADER = "x-sluice-subject"
SUBJECT_COLUMN_HEADER = "x-sluice-subject-column"
MAX_ID_LENGTH = 256
_ROUTING_HEADERS = frozenset(
    {
        MIRROR_HEADER,
        FALLBACK_HEADER,
        DEADLINE_HEADER,
        USER_HEADER,
        SUBJECT_HEADER,
        SUBJECT_COLUMN_HEADER,
    }
)


class GeneratedRequestId(str):
    """An ID that the client did not send. A request ID header takes precedence over it."""

    __slots__ = ()


def generate_request_id() -> GeneratedRequestId:
    """Return a new random ID that is marked as generated."""
    return GeneratedRequestId(uuid4())


@dataclass(slots=True, kw_only=True)
class RequestIdentity:
    """The ID and routing metadata of a request. Not frozen, for speed."""

    request_id: str
    mirrored: bool
    fallback: str = ""
    """Why the gateway fell back to this revision, or `PREVIEW`. Empty for regular requests."""
    deadline: float | None = None
    """When the gateway times out, in seconds since the epoch."""
    subject: str | None = None
    """The digest of the request's user ID."""
    row_subject: str | None = None
    """The digest of the person that all rows are about."""
    subject_column: str = ""
    """The input that names the person whom each row is about. It takes precedence."""


def identify_request(body_id: str | None, headers: Mapping[str, Any]) -> RequestIdentity:
    """Return the request's identity. The ID comes from the body or header, or is generated.

    Raises:
        RejectedRequestError: The ID is too long.
    """
    sent = body_id if not isinstance(body_id, GeneratedRequestId) else None
    request_id = sent or decode_header(
        str(headers.get(REQUEST_ID_HEADER) or body_id or generate_request_id())
    )
    if len(request_id) > MAX_ID_LENGTH:
        text = f"has {len(request_id)} characters; send at most {MAX_ID_LENGTH}"
        raise RejectedRequestError(
            [
                RequestProblem(
                    field="id" if sent else REQUEST_ID_HEADER, text=text, code="RequestIdTooLong"
                )
            ]
        )
    if _ROUTING_HEADERS.isdisjoint(headers):
        return RequestIdentity(request_id=request_id, mirrored=False)
    user = str(headers.get(USER_HEADER, "")).strip()
    subject = str(headers.get(SUBJECT_HEADER, "")).strip()
    return RequestIdentity(
        request_id=request_id,
        mirrored=is_mirrored(headers),
        fallback=str(headers.get(FALLBACK_HEADER, "")),
        deadline=_read_deadline(headers),
        subject=digest_user(decode_header(user)) if user else None,
        row_subject=digest_user(decode_header(subject)) if subject else None,
        subject_column=decode_header(str(headers.get(SUBJECT_COLUMN_HEADER, "")).strip()),
    )


def decode_header(text: str) -> str:
    """Return the UTF-8 text of a header, which HTTP servers read as Latin-1."""
    try:
        return text if text.isascii() else text.encode("latin-1").decode()
    except UnicodeError:
        return text


def _read_deadline(headers: Mapping[str, Any]) -> float | None:
    try:
        milliseconds = float(headers.get(DEADLINE_HEADER, "inf"))
    except ValueError:
        return None
    return milliseconds / 1000 if isfinite(milliseconds) else None


def is_mirrored(headers: Mapping[str, Any]) -> bool:
    """Return whether a Sluice router marked the request as a mirrored copy.

    The host header is ignored, because clients control it. Seldon Core 2 copies a request with the
    same headers, so there the gateway names the revision that receives only copies.
    """
    revision = str(headers.get(MODEL_HEADER, "")).rpartition("_")[0]
    return str(headers.get(MIRROR_HEADER, "")) in {"1", revision or "1"}
