"""The HTTP metrics of the server, with MLServer's names and labels."""

import time
from functools import cache, partial

from prometheus_client import Counter, Gauge, Histogram, Summary

APP_NAME = "mlserver"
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
    """Counts the requests for one model. Use it only from the event loop."""

    def __init__(self, model: str) -> None:
        self._model = model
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
        count, seconds = _bind_route(method, path, status)
        count.inc()
        seconds.observe(time.perf_counter() - began)

    def count_inference(self, version: str | None, began: float, *, succeeded: bool) -> None:
        """Count a call of the model."""
        successes, failures, seconds = _bind_model(self._model, str(version))
        (successes if succeeded else failures).inc()
        seconds.observe(time.perf_counter() - began)


@cache
def _bind_route(method: str, path: str, status: int) -> tuple[Counter, Histogram]:
    labels = (method, path, status, APP_NAME)
    return REQUESTS.labels(*labels), SECONDS.labels(*labels)


@cache
def _bind_model(*labels: str) -> tuple[Counter, Counter, Summary]:
    return SUCCESSES.labels(*labels), FAILURES.labels(*labels), MODEL_SECONDS.labels(*labels)
