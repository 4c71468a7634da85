"""Reports labels and events that may be too late, because not every sender reads the response."""

import logging
import math
import time

from sluice_ledger.batch import BatchResult, explain_expiry
from sluice_ledger.server.metrics import Metrics

LOG_SECONDS = 600.0
"""The shortest time between two warnings."""
logger = logging.getLogger(__name__)


class ExpiryReporter:
    """Counts and logs the records of one kind whose predictions may have expired."""

    def __init__(self, kind: str, metrics: Metrics) -> None:
        self._kind = kind
        self._metrics = metrics
        self._logged_at = -math.inf

    def report(self, result: BatchResult) -> None:
        """Report the unmatched records of a batch, if expiry can explain them."""
        if not result.retention_days:
            return
        self._metrics.possibly_expired.labels(self._kind).inc(result.unanswered)
        if (now := time.monotonic()) - self._logged_at >= LOG_SECONDS:
            self._logged_at, what = now, f"{self._kind}s"
            advice = explain_expiry(what, result.retention_days)
            logger.warning("Some %s matched no prediction: %s", what, advice)
