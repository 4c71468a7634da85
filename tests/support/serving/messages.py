"""Requests for a model service that runs without a server."""

from sluice_serving.messages import Request
from sluice_serving.tensors import validate_v2


def to_request(body) -> Request:
    """Convert a V2 body, whose `parameters.headers` stand for the HTTP headers."""
    return Request(validate_v2(body), body.get("parameters", {}).get("headers", {}), body.get("id"))
