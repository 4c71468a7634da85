"""MLServer's route `infer` without FastAPI's validation of each tensor and of the answer.

Its middleware and its data plane still see the request, so headers, metrics and errors are theirs.
A request of any unusual form, or for another runtime, takes the usual way.
"""

from collections.abc import Mapping
from typing import Any

from mlserver.errors import ModelNotFound
from mlserver.types import InferenceRequest
from mlserver.utils import extract_headers, insert_headers
from pydantic import ValidationError
from starlette.responses import Response

from sluice_serving.middleware import BODY
from sluice_serving.request_body import RequestBody


async def answer_directly(data_plane: Any, scope: Mapping[str, Any]) -> Response | None:
    """The answer, or None where the request is left to MLServer's route.

    Raises:
        MLServerError: As that route does.
    """
    name, version = scope["path_params"]["model_name"], scope["path_params"].get("model_version")
    if scope["query_string"] or not await _takes_plain_tensors(data_plane, name, version):
        return None
    request = _build_request(scope[BODY])
    if request is None:
        return None
    sent = reversed(scope["headers"])  # the first of a name counts
    insert_headers(request, {key.decode("latin-1"): one.decode("latin-1") for key, one in sent})
    answer = await data_plane.infer(request, name, version)
    headers = extract_headers(answer)
    return Response(answer.model_dump_json(), headers=headers, media_type="application/json")


async def _takes_plain_tensors(data_plane: Any, name: str, version: str | None) -> bool:
    try:
        model = await data_plane._model_registry.get_model(name, version)  # noqa: SLF001
    except ModelNotFound:
        return False
    caches = data_plane._response_cache is not None  # noqa: SLF001
    return getattr(model, "takes_plain_tensors", False) and not caches


def _build_request(body: RequestBody) -> InferenceRequest | None:
    if body.tensors is None:
        return None
    try:
        request = InferenceRequest.model_validate(body.document | {"inputs": []})
    except ValidationError:
        return None
    request.inputs = body.tensors
    return request
