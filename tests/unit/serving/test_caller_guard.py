"""Which requests a model server rejects because of their sender."""

import asyncio

import pytest
from sluice_serving.middleware import handle_request

INFER, UNLOAD = "/v2/models/loans/infer", "/v2/repository/models/loans/unload"
BODY = b'{"inputs": [{"name": "x", "shape": [1], "datatype": "FP64", "data": [0.5]}]}'
PAGE = {b"origin": b"http://shop.example"}


def post(path, headers):
    """Return the status of a request to an application that accepts everything."""
    sent = []

    async def app(_scope, _receive, send):
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"{}"})

    async def receive():
        return {"type": "http.request", "body": BODY}

    async def send(message):
        sent.append(message)

    async def find_model(_name, _version):
        return None

    headers = {b"content-type": b"application/json", **headers}
    scope = {"type": "http", "method": "POST", "path": path, "headers": list(headers.items())}
    asyncio.run(handle_request(app, scope, receive, send, find_model))
    return sent[0]["status"]


@pytest.mark.parametrize(
    ("gateway_only", "path", "headers", "status"),
    [
        ("1", INFER, {}, 200),
        ("1", INFER, PAGE, 403),
        ("1", UNLOAD, {}, 403),
        ("", INFER, PAGE, 200),
        ("", UNLOAD, {}, 200),
        ("", UNLOAD, PAGE, 403),
    ],
)
def test_a_request_status_only_if_its_sender_needs_it(
    monkeypatch, gateway_only, path, headers, status
):
    monkeypatch.setenv("SLUICE_GATEWAY_ONLY", gateway_only)
    assert post(path, headers) == status
