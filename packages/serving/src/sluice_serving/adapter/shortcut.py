"""A fast path to `infer_route` that bypasses Starlette's middleware and router.

These take a third of the time of a small request. Like them, the fast path updates their metrics,
converts MLServer's errors to responses, and compresses. It is disabled if the application has other
middleware, such as CORS or tracing.
"""

import time
from collections.abc import Iterator
from functools import cache
from http import HTTPStatus
from typing import Any

from mlserver.errors import MLServerError
from mlserver.rest.errors import handle_mlserver_error
from starlette.middleware.gzip import GZipMiddleware
from starlette.routing import Match

from sluice_serving.adapter.infer_route import answer_request, read_request
from sluice_serving.http_response import Receive, Scope, Send
from sluice_serving.middleware import BODY

GZIP_LEVEL = 1
"""Starlette's level 9 takes several times as long as a linear model does for the same rows."""
_EXPORTER, _GZIP = "PrometheusMiddleware", "GZipMiddleware"
_KNOWN = frozenset({"ServerErrorMiddleware", _EXPORTER, _GZIP, "ExceptionMiddleware"})


class Shortcut:
    """The fast path of one application."""

    def __init__(self, app: Any) -> None:
        app.middleware_stack = app.middleware_stack or app.build_middleware_stack()
        layers = {type(one).__name__: one for one in _list_middleware(app)}
        is_plain = _EXPORTER in layers and _KNOWN.issuperset(layers)
        self._routes = [one for one in app.routes if is_plain and one.path.endswith("/infer")]
        self._exporter: Any = layers.get(_EXPORTER)
        self._compresses = _GZIP in layers
        self._find_metrics = cache(self._bind_metrics)

    async def answer(self, scope: Scope, receive: Receive, send: Send) -> bool:
        """Handle the request if possible. Return False, with no side effects, otherwise."""
        if BODY not in scope or scope.get("root_path"):
            return False
        for route in self._routes:
            match, found = route.matches(scope)
            if match is Match.FULL:
                return await self._answer(route, scope | found, receive, send)
        return False

    async def _answer(self, route: Any, scope: Scope, receive: Receive, send: Send) -> bool:
        data_plane, began = route.endpoint.__self__._data_plane, time.perf_counter()  # noqa: SLF001
        request = await read_request(data_plane, scope)
        if request is None:
            return False
        status = int(HTTPStatus.INTERNAL_SERVER_ERROR)
        in_progress = self._exporter.requests_in_progress.labels("POST", self._exporter.app_name)
        in_progress.inc()
        try:
            try:
                response = await answer_request(data_plane, scope, request)
            except MLServerError as error:
                response = await handle_mlserver_error(None, error)
            status = response.status_code
            packing = GZipMiddleware(response, compresslevel=GZIP_LEVEL)
            await (packing if self._compresses else response)(scope, receive, send)  # type: ignore[arg-type]
        finally:
            in_progress.dec()
            count, seconds = self._find_metrics(route.path, status)
            count.inc()
            seconds.observe(time.perf_counter() - began)
        return True

    def _bind_metrics(self, path: str, status: int) -> tuple[Any, Any]:
        exporter = self._exporter
        labels = ("POST", path, status, exporter.app_name)
        return exporter.request_count.labels(*labels), exporter.request_time.labels(*labels)


def _list_middleware(app: Any) -> Iterator[Any]:
    """Yield the middleware layers, stopping at one that has no `app` attribute."""
    layer = app.middleware_stack
    while layer is not None and layer is not app.router:
        yield layer
        layer = getattr(layer, "app", None)
