"""A version of MLServer's `infer` route that skips FastAPI's tensor and response validation.

Requests still pass through MLServer's data plane, so headers, metrics and errors are unchanged.
Requests with a query string or for other runtimes use the standard route. It cannot read plain
JSON, so those requests always use this one.
"""

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

from mlserver.errors import MLServerError, ModelNotFound
from mlserver.types import InferenceRequest
from mlserver.utils import extract_headers, insert_headers
from starlette.responses import Response

from sluice_serving.adapter.messages import to_response
from sluice_serving.json_rows import BodyFormat
from sluice_serving.middleware import BODY, HEADERS
from sluice_serving.response import encode_response
from sluice_serving.served_model import ServedModel


async def read_request(data_plane: Any, scope: Mapping[str, Any]) -> InferenceRequest | None:
    """Return the inference request, or None if MLServer's route must handle it."""
    if scope[BODY].body_format is BodyFormat.V2 and (
        scope["query_string"] or not await _takes_plain_tensors(data_plane, scope)
    ):
        return None
    request = InferenceRequest.model_validate(scope[BODY].document | {"inputs": []})
    request.inputs = scope[BODY].tensors
    return insert_headers(request, scope[HEADERS])


async def answer_request(
    data_plane: Any, scope: Mapping[str, Any], request: InferenceRequest
) -> Response:
    """Return the response that MLServer's route would return.

    Raises:
        MLServerError: In the same cases as that route, or the model cannot read plain JSON.
    """
    body_format = scope[BODY].body_format
    is_v2 = body_format is BodyFormat.V2
    if not (is_v2 or await _takes_plain_tensors(data_plane, scope, if_unknown=True)):
        raise MLServerError(
            'body: this model accepts only the V2 protocol; send {"inputs": […]}',
            HTTPStatus.UNPROCESSABLE_ENTITY,
        )
    answer = await data_plane.infer(request, *_read_model(scope))
    headers = extract_headers(answer)
    content = (
        answer.model_dump_json()
        if is_v2
        else encode_response(to_response(answer), body_format, answer.model_name)
    )
    return Response(content, headers=headers, media_type="application/json")


def _read_model(scope: Mapping[str, Any]) -> tuple[str, str | None]:
    return scope["path_params"]["model_name"], scope["path_params"].get("model_version")


async def find_model(data_plane: Any, name: str, version: str | None) -> Any:
    """Return the model with this name and version, or None if the server does not have it."""
    try:
        return await data_plane._model_registry.get_model(name, version)  # noqa: SLF001
    except ModelNotFound:
        return None


def find_served(model: Any) -> ServedModel | None:
    """Return the model inside a `SluiceModel`, or None for any other runtime."""
    served = getattr(model, "served", None)
    return served if isinstance(served, ServedModel) else None


async def _takes_plain_tensors(
    data_plane: Any, scope: Mapping[str, Any], *, if_unknown: bool = False
) -> bool:
    if (model := await find_model(data_plane, *_read_model(scope))) is None:
        return if_unknown
    caches = data_plane._response_cache is not None  # noqa: SLF001
    return getattr(model, "takes_plain_tensors", False) and not caches
