"""The full validation of a V2 request, for the few that have parameters or unusual tensors."""

from collections.abc import Mapping, Sequence
from typing import Any

from pydantic import BaseModel, ValidationError

from sluice_serving.errors import MAX_PROBLEMS, RejectedRequestError, RequestProblem
from sluice_serving.plain_tensors import PlainTensor


class _Parameters(BaseModel):
    content_type: str | None = None
    headers: dict[str, Any] | None = None


class _Output(BaseModel):
    parameters: _Parameters | None = None


class _Input(BaseModel):
    name: str
    shape: list[int]
    datatype: str
    parameters: _Parameters | None = None
    data: Any


class _Request(BaseModel):
    parameters: _Parameters | None = None
    inputs: list[_Input]
    outputs: list[_Output] | None = None


def validate_v2(document: dict[str, Any]) -> list[PlainTensor]:
    """Return the inputs of a request, with their shapes as integers.

    Raises:
        RejectedRequestError: A field has the wrong type.
    """
    try:
        inputs = _Request.model_validate(document).inputs
    except ValidationError as error:
        raise RejectedRequestError(list_field_problems(error.errors(include_url=False))) from None
    return [PlainTensor(one.name, one.shape, one.datatype, one.data) for one in inputs]


def list_field_problems(errors: Sequence[Mapping[str, Any]]) -> list[RequestProblem]:
    """Convert the first of Pydantic's errors, without their inputs."""
    return [
        RequestProblem(
            field=".".join(str(part) for part in one["loc"] if part != "body") or "body",
            text=str(one["msg"]),
            code="InvalidField",
        )
        for one in errors[: MAX_PROBLEMS + 1]
    ]
