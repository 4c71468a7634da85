"""Measures a day of the serving revision's requests, errors and slow responses in Prometheus."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta

from sluice_base.text import Text
from sluice_core.api.v1alpha1 import Comparison, Metric, ModelDeployment
from sluice_core.errors import SpecError
from sluice_core.types import Arm, GateQuery
from sluice_operator.controller.engines import ENGINES
from sluice_operator.controller.settings import prometheus_settings
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.queries import MetricNames
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence

PERIODS = (timedelta(days=1), timedelta(hours=6), timedelta(hours=1))
"""The lookback periods. Shorter ones are tried if Prometheus has less history."""
_MAX_WINDOWS = 40
"""An upper bound on the windows in a day, at six hours per window."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BaselineTraffic:
    """The traffic of the serving revision."""

    revision: str
    per_second: float
    error_rate: float
    slow: float | None
    """The share of responses over the first latency gate's threshold, or None without such a
    gate."""
    span: timedelta
    """The period that was measured."""


def measure_baseline(
    url: str, deployment: ModelDeployment, revision: str = "", labels: Mapping[str, str] = {}
) -> BaselineTraffic:
    """Measure the last day of the given revision, or of the one with the most requests.

    Only series with the given labels count.

    Raises:
        SpecError: Prometheus has no requests for any revision of the deployment.
        PrometheusError: Prometheus is unreachable or rejects the credentials.
    """
    settings = prometheus_settings(os.environ, url)
    access = settings.access(30.0)
    prometheus = PrometheusCache(PrometheusClient(access), labels={**labels, **settings.matchers})
    try:
        found = (
            _measure_busiest(period, names, deployment)
            for period, names in _list_periods(prometheus, deployment, revision)
        )
        if (busiest := next(filter(None, found), None)) is not None:
            return busiest
    finally:
        prometheus.close()
    who = revision or f"any revision of {deployment.metadata.name}"
    where = access.url_without_password
    raise SpecError(
        f"Prometheus at {where} has no requests for {who} in the last day",
        hint=Text("pass {--rate} instead of {--prometheus}"),
        code="NoBaselineTraffic",
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class _Period:
    """The data source, metric names and lookback period of a measurement."""

    prometheus: PrometheusCache
    dialect: MetricNames
    span: timedelta


def _list_periods(
    prometheus: PrometheusCache, deployment: ModelDeployment, revision: str
) -> Iterator[tuple[_Period, Sequence[str]]]:
    """Yield each combination of metric names and period, with the revisions found for it."""
    series = ENGINES[deployment.spec.backend.type].series
    for dialect in (names for choice, names in series.items() if choice != "OwnServers"):
        names = (revision,) if revision else _list_revisions(prometheus, dialect, deployment)
        for span in PERIODS if names else ():
            yield _Period(prometheus=prometheus, dialect=dialect, span=span), names


def _measure_busiest(
    period: _Period, names: Sequence[str], deployment: ModelDeployment
) -> BaselineTraffic | None:
    """Measure the revision with the most requests, or return None if there are no requests."""
    found = [(name, _count_requests(period, _build_question(name))) for name in names]
    name, requests = max(found, key=lambda one: one[1].total)
    if not requests.total:
        return None
    return BaselineTraffic(
        revision=name,
        per_second=requests.total / period.span.total_seconds(),
        error_rate=requests.bad / requests.total,
        slow=_measure_slow_share(period, deployment, name),
        span=period.span,
    )


def _list_revisions(
    prometheus: PrometheusCache, dialect: MetricNames, deployment: ModelDeployment
) -> tuple[str, ...]:
    """Return the deployment's revisions that have samples in the last few minutes."""
    family = dialect.requests
    selector = family.selector((), prometheus.labels)
    api = prometheus.api
    values = api.label_values(selector, family.revision, api.now())
    named = re.compile(rf"({re.escape(deployment.metadata.name)}-[0-9a-f]{{8}})(_[0-9]+)?")
    found = (named.fullmatch(value) for value in values)
    return tuple(dict.fromkeys(match[1] for match in found if match))


def _build_question(revision: str, threshold: timedelta | None = None) -> GateQuery:
    metric = Metric.ERROR_RATE if threshold is None else Metric.LATENCY_EXCEEDANCE
    return GateQuery(
        gate="day",
        metric=metric,
        comparison=Comparison.ABSOLUTE,
        stable=revision,
        candidate=revision,
        threshold=threshold,
    )


def _count_requests(period: _Period, question: GateQuery) -> Arm:
    """Count the requests in a period, window by window as a gate would.

    Raises:
        SpecError: The Prometheus query failed.
    """
    evidence = PrometheusEvidence(period.prometheus, period.dialect)
    cursor = str(period.prometheus.api.now() - round(period.span.total_seconds() * 1000))
    total = bad = 0
    for _ in range(_MAX_WINDOWS):
        asked = replace(question, cursor=cursor)
        (window,) = evidence.windows("", (asked,))
        if window.error or window.candidate is None:
            raise SpecError(
                f"the Prometheus query failed: {window.error}",
                hint=Text("pass {--rate} and {--error-rate} instead of {--prometheus}"),
                code="PrometheusQueryFailed",
            )
        total, bad = total + window.candidate.total, bad + window.candidate.bad
        if window.cursor == cursor:
            break
        cursor = window.cursor
    return Arm(total=total, bad=bad)


def _measure_slow_share(
    period: _Period, deployment: ModelDeployment, revision: str
) -> float | None:
    thresholds = (gate.threshold for gate in deployment.spec.gates if gate.threshold)
    threshold = next(thresholds, None)
    if threshold is None:
        return None
    try:
        arm = _count_requests(period, _build_question(revision, threshold))
    except SpecError:
        return None  # latency may not be recorded, so fall back to --slow-rate
    return arm.bad / arm.total if arm.total else None
