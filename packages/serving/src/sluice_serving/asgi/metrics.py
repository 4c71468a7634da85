"""The HTTP metrics of the server, with MLServer's names and labels."""

import time
from collections import defaultdict
from functools import partial

from prometheus_client import Counter, Gauge, Histogram, Summary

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
