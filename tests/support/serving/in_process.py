"""Sluice's ASGI application, called without a socket."""

from sluice_serving.asgi.app import ModelApp


async def post(app: ModelApp, body: bytes, headers=(), model="loans") -> tuple[int, bytes]:
    """Return the status and the body of the response."""
    sent = []

    async def receive():
        return {"type": "http.request", "body": body}

    async def send(message):
        sent.append(message)

    scope = {
        "type": "http",
        "method": "POST",
        "path": f"/v2/models/{model}/infer",
        "headers": list(headers),
    }
    await app(scope, receive, send)
    return sent[0]["status"], sent[1]["body"]
