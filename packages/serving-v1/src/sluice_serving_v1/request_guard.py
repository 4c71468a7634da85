"""Returns 4xx with a one-line message for client errors that occur before the model is called.

An invalid request must never look like a model failure. Seldon's executor counts 5xx responses, and
seldon-core returns one for anything that it cannot parse.
"""

import os
from http import HTTPStatus
from json import JSONDecodeError
from typing import Any

from flask import Blueprint, Response, jsonify, request
from werkzeug.exceptions import HTTPException

from sluice_serving_v1.errors import AnswerError, RejectedRequestError

BODY_BYTES = "SLUICE_BODY_BYTES"
"""Environment variable for the maximum request body size. The worker also reads it."""
MAX_BODY_BYTES = 64 * 1024 * 1024
_PIECE = 1024 * 1024


def build_guard() -> Blueprint:
    """Build the Flask blueprint that seldon-core registers for the component."""
    guard = Blueprint("sluice", __name__)
    guard.before_app_request(check_length)
    guard.app_errorhandler(AnswerError)(answer_failure)
    guard.app_errorhandler(HTTPException)(answer_unknown_path)
    for kind in (JSONDecodeError, UnicodeError, RecursionError):
        guard.app_errorhandler(kind)(answer_unreadable)
    return guard


def check_length() -> None:
    """Reject a body whose declared length exceeds the limit.

    The body is read and discarded, because Seldon's executor treats a closed connection as a
    failure.

    Raises:
        RejectedRequestError: The body is too large.
    """
    most = int(os.environ.get(BODY_BYTES) or MAX_BODY_BYTES)
    if (request.content_length or 0) > most:
        while request.stream.read(_PIECE):
            pass
        raise RejectedRequestError(
            f"The body exceeds the limit of {most} bytes; send fewer rows per request, or increase"
            f" {BODY_BYTES}",
            code="BodyTooLarge",
        )


def build_status(refused: AnswerError) -> dict[str, Any]:
    """Return the error as a Seldon status object."""
    return {
        "code": refused.http_status,
        "status": "FAILURE",
        "reason": refused.reason,
        "info": str(refused),
    }


def answer_failure(refused: AnswerError) -> tuple[Response, int]:
    """Return the response to a request that failed before it reached the component."""
    return jsonify({"status": build_status(refused)}), refused.http_status


def answer_unknown_path(wrong: HTTPException) -> tuple[Response, int]:
    """Return the response for an unknown path or method."""
    code = wrong.code or HTTPStatus.INTERNAL_SERVER_ERROR
    status = {"code": code, "status": "FAILURE", "reason": "NO_SUCH_PATH", "info": str(wrong)}
    return jsonify({"status": status}), code


def answer_unreadable(wrong: Exception) -> tuple[Response, int]:
    """Return the response to a body that is invalid JSON or nested too deeply."""
    return answer_failure(
        RejectedRequestError(f"The body is not valid JSON: {wrong}", code="InvalidJson")
    )
