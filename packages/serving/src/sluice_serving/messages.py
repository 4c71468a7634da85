"""Inference requests and responses, in any format. They are not frozen, for speed."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from sluice_serving.request_parser import Inputs


@dataclass(slots=True)
class Request:
    """A request whose values are not validated yet."""

    inputs: Inputs
    headers: Mapping[str, Any]
    """The HTTP headers or the gRPC metadata."""
    id: str | None = None
    outputs: Sequence[str] = ()
    """The names of the requested outputs."""


@dataclass(slots=True)
class Output:
    """One output, with its values in row-major order."""

    name: str
    shape: list[int]
    datatype: str
    data: list[Any]
    parameters: dict[str, str] | None = None

    def to_tensor(self) -> dict[str, Any]:
        """Return the output as the V2 protocol specifies it."""
        head = {"name": self.name, "shape": self.shape, "datatype": self.datatype}
        parameters = {"parameters": self.parameters} if self.parameters else {}
        return head | parameters | {"data": self.data}


@dataclass(slots=True)
class Response:
    """The outputs for a request, and facts about the revision that computed them."""

    id: str
    outputs: list[Output]
    parameters: dict[str, str]

    def to_v2(self, model_name: str) -> dict[str, Any]:
        """Return the response as the V2 protocol specifies it."""
        return {
            "model_name": model_name,
            "id": self.id,
            "parameters": self.parameters,
            "outputs": [output.to_tensor() for output in self.outputs],
        }
