"""Reads why a relay's server fails, so that the operator needs no connection to the Pod."""

from collections.abc import Mapping
from datetime import datetime
from functools import lru_cache
from math import isfinite

from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.counters import Labels
from sluice_operator.evidence.prometheus.metric_names import MetricFamily
from sluice_operator.evidence.prometheus.response import PrometheusError

REFRESH_SECONDS = 2


def read_cause(
    api: PrometheusClient, labels: Mapping[str, str], metric: str, revision: str, since: datetime
) -> str:
    """Return the latest cause that a revision's relays have reported since a time, or ""."""
    selector = MetricFamily(metric=metric, revision="revision").selector((revision,), labels)
    series = _query(api, selector, api.monotonic() // REFRESH_SECONDS)
    at, newest = max(((at, one) for one, at in series.items()), default=(0, ()))
    return dict(newest).get("cause", "") if at >= since.timestamp() else ""


@lru_cache(maxsize=256)
def _query(api: PrometheusClient, selector: str, _period: float) -> Mapping[Labels, float]:
    try:
        return api.last(selector, api.now(), isfinite)
    except PrometheusError:  # the status then has no cause
        return {}
