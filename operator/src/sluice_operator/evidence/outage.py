"""Detects a revision that is ready, but rejects or fails nearly all requests."""

from collections.abc import Iterable
from typing import NamedTuple

from sluice_core.api.v1alpha1 import Metric
from sluice_core.types import Arm, Outage

MIN_REQUESTS = 20
OUTAGE_SHARE = 0.9
MAX_AGE_SECONDS = 300.0
"""The age after which requests are ignored."""


class RequestCounts(NamedTuple):
    """The requests to one revision in one interval."""

    total: int
    rejected: int
    failed: int

    def to_arm(self, metric: str) -> Arm:
        """Return the counts for a gate. A rejected request is no evidence about errors."""
        if metric == Metric.REJECTION_RATE:
            return Arm(total=self.total, bad=self.rejected)
        left_out = self.rejected if metric == Metric.ERROR_RATE else 0
        return Arm(total=self.total - left_out, bad=self.failed)


def detect_outage(newest_first: Iterable[RequestCounts]) -> Outage | None:
    """Check for an outage in the newest intervals that total at least `MIN_REQUESTS` requests."""
    total = rejected = failed = 0
    for counts in newest_first:
        total += counts.total
        rejected += counts.rejected
        failed += counts.failed
        if total >= MIN_REQUESTS:
            is_down = rejected + failed >= OUTAGE_SHARE * total
            return Outage(total=total, rejected=rejected, failed=failed) if is_down else None
    return None
