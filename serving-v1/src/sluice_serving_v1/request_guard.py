"""What a request is at fault for is answered with 4xx and one line, also before the model is asked.

Its law: nothing that a caller sends may look like a failure of the model. Seldon's executor counts
answers of 5xx, and seldon-core gives one to whatever it cannot read.
"""

import os
from http import HTTPStatus
from json import JSONDecodeError
from typing import Any

from flask import Blueprint, Response, jsonify, request
from werkzeug.exceptions import HTTPException

from sluice_serving_v1.errors import AnswerError, RejectedRequestError

BODY_BYTES = "SLUICE_BODY_BYTES"
"""Environment variable: the longest body of a request; the worker reads it, too."""
MAX_BODY_BYTES = 64 * 1024 * 1024
_PIECE = 1024 * 1024


def build_guard() -> Blueprint:
    """What seldon-core adds to its application, where a component has it."""
    guard = Blueprint("sluice", __name__)
    guard.before_app_request(check_length)
    guard.app_errorhandler(AnswerError)(answer_failure)
    guard.app_errorhandler(HTTPException)(answer_unknown_path)
    for kind in (JSONDecodeError, UnicodeError, RecursionError):
        guard.app_errorhandler(kind)(answer_unreadable)
    return guard


def check_length() -> None:
    """Refuse a body by the length that it announces; it is received, but not kept.

    Seldon's executor would take a connection that is closed meanwhile for a failure.

    Raises:
        RejectedRequestError: It is too long.
    """
    most = int(os.environ.get(BODY_BYTES) or MAX_BODY_BYTES)
    if (request.content_length or 0) > most:
        while request.stream.read(_PIECE):
            pass
        raise RejectedRequestError(
            f"The body has more than {most} bytes; send fewer rows at once, or set {BODY_BYTES}",
            code="BodyTooLarge",
        )


def build_status(refused: AnswerError) -> dict[str, Any]:
    """A failure as Seldon tells it."""
    return {
        "code": refused.http_status,
        "status": "FAILURE",
        "reason": refused.reason,
        "info": str(refused),
    }


def answer_failure(refused: AnswerError) -> tuple[Response, int]:
    """The answer to a request that did not come as far as the component."""
    return jsonify({"status": build_status(refused)}), refused.http_status


def answer_unknown_path(wrong: HTTPException) -> tuple[Response, int]:
    """The answer to a path or method that is not there."""
    code = wrong.code or HTTPStatus.INTERNAL_SERVER_ERROR
    status = {"code": code, "status": "FAILURE", "reason": "NO_SUCH_PATH", "info": str(wrong)}
    return jsonify({"status": status}), code


def answer_unreadable(wrong: Exception) -> tuple[Response, int]:
    """The answer to a body that is no JSON, or nested without end."""
    return answer_failure(
        RejectedRequestError(f"The body is no JSON that can be read: {wrong}", code="InvalidJson")
    )
