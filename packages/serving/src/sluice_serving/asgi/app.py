"""The V2 routes of one model, with the responses and HTTP metric names of MLServer 1.7."""

import re
import time
from collections import defaultdict
from functools import lru_cache, partial
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import quote

import orjson
from prometheus_client import Counter, Gauge, Histogram, Summary, make_asgi_app

from sluice_serving.errors import HttpError
from sluice_serving.http_response import JSON, Receive, Scope, Send
from sluice_serving.middleware import BODY, HEADERS, MODEL_PATH, handle_request
from sluice_serving.request_body import RequestBody
from sluice_serving.response import encode_response
from sluice_serving.scheduler import has_too_many_abandoned_threads
from sluice_serving.served_model import ServedModel
from sluice_serving.telemetry import describe_prediction, find_tracer
from sluice_serving.text import encode_header

PROTOCOL_VERSION = "2"
_MODEL_ROUTE = re.compile(
    rf"{MODEL_PATH}(?P<action>|/ready|/infer|/generate|/docs(/dataplane\.json)?)"
)
_SERVER_ROUTE = re.compile(r"/v2(|/health/live|/health/ready)")
_IS_JSON = ((b"content-type", JSON),)
_OK = int(HTTPStatus.OK)

APP_NAME = "mlserver"
MAX_WAITING = 128
_ROUTE = ("method", "path", "status_code", "app_name")
_MODEL = ("model", "version")
REQUESTS = Counter("rest_server_requests", "HTTP requests", _ROUTE)
SECONDS = Histogram("rest_server_request_duration_seconds", "Duration of HTTP requests", _ROUTE)
IN_PROGRESS = Gauge(
    "rest_server_requests_in_progress", "Open HTTP requests", ("method", "app_name")
)
SUCCESSES = Counter("model_infer_request_success", "Successful inference requests", _MODEL)
FAILURES = Counter("model_infer_request_failure", "Rejected or failed inference requests", _MODEL)
MODEL_SECONDS = Summary("model_infer_request_duration", "Duration of inference requests", _MODEL)


class _Route(NamedTuple):
    method: str
    template: str
    """The path with placeholders, as a label of metrics."""
    action: str
    name: str | None = None
    version: str | None = None


class _Reply(NamedTuple):
    status: int
    body: bytes = b""
    headers: tuple[tuple[bytes, bytes], ...] = ()


class ModelApp:
    """An ASGI application. Its owner loads and unloads the model."""

    prediction_path = "/infer"
    """How the paths of prediction requests end."""

    def __init__(self, model: ServedModel, server_name: str, version: str | None = None) -> None:
        """`version` is the only one that paths with `/versions/` can name."""
        self._model, self._server_name, self._version = model, server_name, version
        self._metrics = ServerMetrics(model.name)
        self._is_traced = find_tracer() is not None
        event = {
            b"ce-specversion": "0.3",
            b"ce-source": f"io.seldon.serving.deployment.{server_name}",
            b"ce-type": "io.seldon.serving.inference.response",
            b"ce-modelid": model.name,
            b"ce-inferenceservicename": server_name,
            b"ce-endpoint": model.name,
        }
        self._headers = (*_IS_JSON, *((k, encode_header(v).encode()) for k, v in event.items()))

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one HTTP request."""
        await handle_request(self._dispatch, scope, receive, send, self._find_model)

    async def export_metrics(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle a scrape. This is a second ASGI application, for another port."""
        self._metrics.flush()
        await make_asgi_app()(scope, receive, send)

    async def _find_model(self, name: str, version: str | None) -> ServedModel | None:
        return (
            self._model if name == self._model.name and version in {None, self._version} else None
        )

    async def _dispatch(self, scope: Scope, _: Receive, send: Send) -> None:
        route = _match_route(scope["path"])
        if route is None or scope["method"] != route.method:
            status, body, headers = _refuse_route(scope, route)
        elif route.action.startswith("/health/"):
            is_live = not (self._model.is_stuck or has_too_many_abandoned_threads())
            asks_live = route.action == "/health/live"
            status, body, headers = _report_health(is_live if asks_live else self._model.ready)
        else:
            status, body, headers = await self._answer_counted(route, scope)
        length = (b"content-length", b"%d" % len(body))
        await send({"type": "http.response.start", "status": status, "headers": [*headers, length]})
        await send({"type": "http.response.body", "body": body})

    async def _answer_counted(self, route: _Route, scope: Scope) -> _Reply:
        began, reply = self._metrics.begin_request(route.method), None
        try:
            if route.name and not await self._find_model(route.name, route.version):
                version = f" with version {route.version}" if route.version else ""
                reply = _to_json(
                    {"error": f"Model {route.name}{version} not found"}, HTTPStatus.NOT_FOUND
                )
            elif route.method == "POST":
                reply = await self._infer(scope[BODY], scope[HEADERS], route.version)
            else:
                reply = self._describe(route)
        except HttpError as error:
            reply = _to_json({"error": str(error)}, error.status)
        finally:
            status = reply.status if reply else int(HTTPStatus.INTERNAL_SERVER_ERROR)
            self._metrics.end_request(route.method, route.template, status, began)
        return reply

    async def _infer(
        self, body: RequestBody, headers: dict[str, str], version: str | None
    ) -> _Reply:
        model = self._model
        if not model.ready:
            raise HttpError(HTTPStatus.SERVICE_UNAVAILABLE, f"Model {model.name} is not ready yet")
        began, response = time.perf_counter(), None
        try:
            response = await model.predict(body.to_request(headers))
        finally:
            self._metrics.count_inference(version, began, succeeded=response is not None)
            if self._is_traced:
                describe_prediction(model, headers, response.id if response else None)
        request_id = encode_header(response.id).encode()
        sent = (*self._headers, (b"ce-id", request_id), (b"ce-requestid", request_id))
        return _Reply(_OK, encode_response(response, body.body_format, model.name), sent)

    def _describe(self, route: _Route) -> _Reply:
        model = self._model
        if route.name is None:
            return _to_json(
                {"name": self._server_name, "version": PROTOCOL_VERSION, "extensions": []}
            )
        if route.action == "/ready":
            return _report_health(model.ready)
        if route.action.startswith("/docs"):
            return _to_json(model.openapi or {})
        return _to_json(
            {
                "name": model.name,
                "versions": [],
                "platform": "",
                "inputs": model.inputs,
                "outputs": model.outputs,
                "parameters": model.describe(),
            }
        )


@lru_cache(maxsize=64)
def _match_route(path: str) -> _Route | None:
    if found := _MODEL_ROUTE.fullmatch(path):
        name, version, action = found.group("name", "version", "action")
        template = "/v2/models/{model_name}" + "/versions/{model_version}" * bool(version) + action
        method = "POST" if action in {"/infer", "/generate"} else "GET"
        return _Route(method, template, action, name, version)
    found = _SERVER_ROUTE.fullmatch(path)
    return _Route("GET", path, found[1]) if found else None


def _refuse_route(scope: Scope, route: _Route | None) -> _Reply:
    if route is not None:
        reply = _to_json({"detail": "Method Not Allowed"}, HTTPStatus.METHOD_NOT_ALLOWED)
        return reply._replace(headers=(*reply.headers, (b"allow", route.method.encode())))
    if _match_route(path := scope["path"].rstrip("/")):
        return _Reply(HTTPStatus.TEMPORARY_REDIRECT, b"", ((b"location", quote(path).encode()),))
    return _to_json({"detail": "Not Found"}, HTTPStatus.NOT_FOUND)


def _report_health(is_healthy: bool) -> _Reply:
    return _Reply(_OK if is_healthy else int(HTTPStatus.BAD_REQUEST))


def _to_json(document: Any, status: int = _OK) -> _Reply:
    return _Reply(int(status), orjson.dumps(document), _IS_JSON)


class ServerMetrics:
    """Counts the requests for one model. Use it only from the event loop.

    Durations are collected in lists, because adding them to the metrics together is much cheaper.
    """

    def __init__(self, model: str) -> None:
        self._model = model
        self._routes = defaultdict[tuple[str, str, int], list[float]](list)
        self._inferences = defaultdict[tuple[str | None, bool], list[float]](list)
        self._open = {"GET": 0, "POST": 0}
        for method in self._open:
            IN_PROGRESS.labels(method, APP_NAME).set_function(
                partial(self._open.__getitem__, method)
            )

    def begin_request(self, method: str) -> float:
        """Count a request as open, and return the time."""
        self._open[method] += 1
        return time.perf_counter()

    def end_request(self, method: str, path: str, status: int, began: float) -> None:
        """Count a response."""
        self._open[method] -= 1
        durations = self._routes[method, path, status]
        durations.append(time.perf_counter() - began)
        if len(durations) >= MAX_WAITING:
            self.flush()

    def count_inference(self, version: str | None, began: float, *, succeeded: bool) -> None:
        """Count a call of the model."""
        self._inferences[version, succeeded].append(time.perf_counter() - began)

    def flush(self) -> None:
        """Bring the metrics up to date. Call this before each scrape."""
        while self._routes:
            route, durations = self._routes.popitem()
            REQUESTS.labels(*route, APP_NAME).inc(len(durations))
            _observe(SECONDS.labels(*route, APP_NAME), durations)
        while self._inferences:
            (version, succeeded), durations = self._inferences.popitem()
            SUCCESSES.labels(self._model, version).inc(len(durations) if succeeded else 0)
            FAILURES.labels(self._model, version).inc(0 if succeeded else len(durations))
            _observe(MODEL_SECONDS.labels(self._model, version), durations)


def _observe(metric: Histogram | Summary, durations: list[float]) -> None:
    for seconds in durations:
        metric.observe(seconds)
