"""Reports why a relay's server fails, in the metadata, the metrics and the log."""

import logging
import time
from math import inf

from prometheus_client import Counter, Gauge

from sluice_serving.metrics import LABELS
from sluice_serving.relay.upstream import UpstreamError
from sluice_serving.settings import RuntimeSettings
from sluice_serving.text import escape_line

MAX_CAUSE_LENGTH = 500
REPEAT_SECONDS = 30.0
"""Each kind of problem is reported once in this time, which limits log lines and series."""
KEEP_SECONDS = 300.0
_CAUSE = (*LABELS, "cause")
WAITING = Gauge("sluice_relay_waiting", "Time since which the server is unavailable", _CAUSE)
PROBLEM = Gauge("sluice_relay_problem", "Time of a recent failure of the server", _CAUSE)
FAILURES = Counter("sluice_relay_failures", "Failed predictions by error code", (*LABELS, "code"))
STREAMS = Counter("sluice_relay_streams", "Streamed predictions by their end", (*LABELS, "end"))
UNREADABLE = Counter(
    "sluice_relay_unreadable_requests", "Served requests whose rows or ID were unreadable", LABELS
)
logger = logging.getLogger("mlserver.sluice")


class Problems:
    """The problems of the only revision in this process."""

    def __init__(self, settings: RuntimeSettings, url: str) -> None:
        self.waiting = f"{url} has not responded yet"
        """Why the server is not ready, or no longer accepts connections."""
        self.latest = ""
        """The cause of a recent failure."""
        self._labels, self._url = (settings.deployment, settings.revision), url
        self._unreadable = UNREADABLE.labels(*self._labels)
        self._reported: dict[str, float] = {}
        self._failed_at = -inf

    def set_waiting(self, problem: str) -> None:
        """Report why the server is unavailable, or with an empty string that it is available."""
        if (cause := problem and self._describe(problem)) != self.waiting:
            self.waiting = cause
            self._publish(WAITING, cause)

    def count_failure(self, error: UpstreamError) -> None:
        """Count a request for predictions that has none."""
        FAILURES.labels(*self._labels, error.code).inc()
        # The mistake of one caller must not hide why the server fails.
        if error.code != "UpstreamRejected" or not self.latest:
            self.report(error)

    def count_stream(self, end: str) -> None:
        """Count a streamed response that was `complete`, `failed` or `abandoned`."""
        STREAMS.labels(*self._labels, end).inc()

    def report(self, error: UpstreamError) -> None:
        """Publish the cause of a failure."""
        self._failed_at = time.monotonic()
        if self._is_due(error.code):
            self.latest = self._describe(str(error))
            self._publish(PROBLEM, self.latest)

    def count_unreadable_request(self, problem: str) -> None:
        """Count a request that was recorded without its inputs, subjects or own ID."""
        self._unreadable.inc()
        if self._is_due("request"):
            cause = escape_line(problem[:MAX_CAUSE_LENGTH])
            logger.warning("A request was served, but is partly unreadable: %s", cause)

    def expire(self) -> None:
        """Forget a failure that has not recurred."""
        if self.latest and time.monotonic() - self._failed_at > KEEP_SECONDS:
            self.latest = ""
            self._publish(PROBLEM, "")

    def _describe(self, problem: str) -> str:
        return escape_line(f"{self._url} {problem[:MAX_CAUSE_LENGTH]}")[:MAX_CAUSE_LENGTH]

    def _is_due(self, kind: str) -> bool:
        if is_due := time.monotonic() - self._reported.get(kind, -inf) > REPEAT_SECONDS:
            self._reported[kind] = time.monotonic()
        return is_due

    def _publish(self, gauge: Gauge, cause: str) -> None:
        gauge.clear()
        if cause:
            gauge.labels(*self._labels, cause).set_to_current_time()
            logger.warning("%s", cause)
