"""The class that `seldon-core-microservice` loads. It forwards every request to the worker."""

import logging
import os
from collections.abc import Mapping
from functools import cached_property

from flask import request

from sluice_serving_v1.die_with_parent import kill_children_with_parent
from sluice_serving_v1.errors import AnswerError
from sluice_serving_v1.request_guard import build_guard, build_status
from sluice_serving_v1.seldon_message import Message, to_seldon_message, to_v2_request
from sluice_serving_v1.seldon_patches import patch_seldon_core
from sluice_serving_v1.worker_client import WorkerClient

REQUEST_ID_HEADER = "x-request-id"
MIRROR_HEADER = "x-sluice-mirror"
USER_HEADER = "x-sluice-user"
SUBJECT_HEADERS = ("x-sluice-subject", "x-sluice-subject-column")
PUID_HEADER = "seldon-puid"
"""The ID that Seldon's executor assigns to requests without one. A mirrored copy gets its own."""


class SluiceComponent:
    """One revision of one deployment, behind Seldon's protocol."""

    def __init__(self) -> None:
        logging.getLogger("httpx").setLevel(logging.WARNING)  # avoid a log line per request
        self.model_error_handler = build_guard()
        """seldon-core looks up the error handlers under this attribute name."""
        self._worker = WorkerClient.from_environment(os.environ)
        patch_seldon_core(self._worker.metrics)
        kill_children_with_parent()

    def predict_raw(self, message: object) -> Message:
        """Handle a REST message. A failure is returned as a message with its HTTP status."""
        try:
            return self.answer(message, request.headers)
        except AnswerError as error:
            return {"status": build_status(error)}

    def answer(self, message: object, headers: Mapping[str, str]) -> Message:
        """Return the response to a REST or gRPC message.

        Raises:
            AnswerError: The request failed.
        """
        asked = to_v2_request(message, self._datatypes)
        assert isinstance(message, dict)
        return to_seldon_message(message, self._worker.infer(asked, _select_headers(headers)))

    def init_metadata(self) -> Message:
        """Return the model metadata that Seldon serves at `/metadata`."""
        model = self._worker.metadata()
        columns = [tensor["name"] for tensor in model["inputs"]]
        results = [tensor["name"] for tensor in model["outputs"]]
        return {
            "name": model["name"],
            "versions": [model["parameters"]["digest"]],
            "platform": "sluice",
            "inputs": [_describe_tensor(columns)],
            "outputs": [_describe_tensor(results)],
        }

    def health_status_raw(self) -> Message:
        """Return an empty message if the model is ready.

        Raises:
            WorkerAwayError: The model is not ready.
        """
        self._worker.require_ready()
        return {}

    @cached_property
    def _datatypes(self) -> dict[str, str]:
        return {tensor["name"]: tensor["datatype"] for tensor in self._worker.metadata()["inputs"]}


def _select_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the client headers to forward to the worker."""
    request_id = headers.get(REQUEST_ID_HEADER) or headers.get(PUID_HEADER)
    sent = {name: headers.get(name) for name in (MIRROR_HEADER, USER_HEADER, *SUBJECT_HEADERS)}
    sent[REQUEST_ID_HEADER] = request_id
    return {name: value for name, value in sent.items() if value}


def _describe_tensor(names: list[str]) -> Message:
    return {"messagetype": "ndarray", "schema": {"names": names, "shape": [len(names)]}}
