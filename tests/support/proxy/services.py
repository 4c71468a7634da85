"""The same service in FastAPI and Flask. It imports nothing of Sluice, so an image can run it."""

import hashlib
import io
import json

import fastapi
import flask
import flask_cors
from fastapi import responses
from fastapi.middleware.cors import CORSMiddleware
from fastapi.middleware.gzip import GZipMiddleware

TOKEN, PAGE = "invented", "https://shop.example"
METHODS = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "PURGE"]
FILE = bytes(range(256)) * 4096
_OF_PROXIES = ("host", "connection", "expect", "x-forwarded-", "x-request-id")
_FRAMING = ("content-length", "transfer-encoding")


def describe(method, path, query, headers, body):
    kept = sorted(
        (name.lower(), value)
        for name, value in headers
        if not name.lower().startswith(_OF_PROXIES + _FRAMING)
    )
    return [method, path, query.decode(), kept, hashlib.sha256(body).hexdigest()]


def generate(*, breaks=False):
    yield from (f'data: {{"token": "é{number}"}}\n\n' for number in range(3))
    if breaks:
        raise RuntimeError("out of memory")


def predict(body, authorization):
    """Return the content, the status and the headers that the request chooses."""
    if authorization != f"Bearer {TOKEN}":
        return "sign in", 401, {"www-authenticate": "Bearer"}
    if body.get("stream"):
        return generate(breaks="breaks" in body), 200, {"content-type": body["type"]}
    found = {"prediction": "yes" if body["x"] > 0.5 else "no", "why": "x" * body.get("pad", 0)}
    headers = {"content-type": "application/json"} | body.get("headers", {})
    return body.get("text", json.dumps(found)), body.get("status", 200), headers


def build_fastapi():
    app = fastapi.FastAPI()
    app.add_middleware(GZipMiddleware)
    everything = {"allow_methods": ["*"], "allow_headers": ["*"], "allow_credentials": True}
    app.add_middleware(CORSMiddleware, allow_origins=[PAGE], **everything)

    @app.post("/predict")
    @app.post("/explain")
    def answer(body: dict, request: fastapi.Request):
        content, *rest = predict(body, request.headers.get("authorization"))
        kind = responses.Response if isinstance(content, str) else responses.StreamingResponse
        return kind(content, *rest)

    @app.api_route("/echo/{path:path}", methods=METHODS)
    async def echo(path: str, request: fastapi.Request):
        query, body = request.scope["query_string"], await request.body()
        return describe(request.method, path, query, request.headers.items(), body)

    @app.get("/login")
    def login():
        response = responses.RedirectResponse("/echo/home", 303)
        response.set_cookie("session", "a b", httponly=True)
        response.set_cookie("narrow", "1", path="/echo")
        return response

    app.get("/events")(lambda: responses.StreamingResponse(generate()))
    app.get("/file")(lambda: responses.FileResponse(fastapi.applications.__file__))
    return app


def build_flask():
    app, request = flask.Flask(__name__), flask.request
    flask_cors.CORS(app, origins=[PAGE], supports_credentials=True)

    @app.post("/predict")
    @app.post("/explain")
    def answer():
        return predict(request.json, request.headers.get("authorization"))

    @app.route("/echo/", methods=METHODS)
    @app.route("/echo/<path:path>", methods=METHODS)
    def echo(path=""):
        body = request.get_data()
        return describe(request.method, path, request.query_string, request.headers, body)

    @app.get("/login")
    def login():
        response = flask.redirect("/echo/home", 303)
        response.set_cookie("session", "a b", httponly=True)
        response.set_cookie("narrow", "1", path="/echo")
        return response

    app.get("/events")(generate)
    app.get("/file")(lambda: flask.send_file(io.BytesIO(FILE), "image/png", etag="one"))
    return app
