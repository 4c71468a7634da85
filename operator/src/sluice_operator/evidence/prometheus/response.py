"""Parses responses of the Prometheus HTTP API. Unexpected content raises a descriptive error.

Source: https://prometheus.io/docs/prometheus/latest/querying/api/
"""

import json
from array import array
from collections.abc import Callable, Iterable
from itertools import pairwise
from math import isfinite
from typing import Any

import orjson
from sluice_kube.errors import ExternalError

from sluice_operator.evidence.prometheus.counters import (
    NO_TIMES,
    Labels,
    Series,
    describe_invalid_value,
    format_labels,
    is_count,
)

NewestOf = Callable[[Labels], int]
"""Returns the time of a series' newest known sample in milliseconds, or 0 if there is none."""
_MAX_INTERNED = 100_000
"""The maximum number of cached label sets. Pod churn would otherwise grow them for months."""
_MAX_QUOTED = 200
"""The maximum number of response characters quoted in a message."""


class PrometheusError(ExternalError):
    """Prometheus is unavailable, rejected a query or returned an invalid response."""


class PrometheusAwayError(PrometheusError):
    """Prometheus is unavailable or started too recently, so nothing can be counted now."""


class NoRequestsError(PrometheusError):
    """A revision has no series, as is usual before its first request."""


class LabelInterner:
    """Caches the sorted form of each label set in a response.

    Sorting the labels in every response would be half of the parsing work.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[tuple[str, Any], ...], Labels] = {}

    def labels(self, item: dict[str, Any]) -> Labels:
        """Return the sorted labels of one series.

        Raises:
            PrometheusError: The labels are missing or invalid.
        """
        metric = item.get("metric")
        if not isinstance(metric, dict):
            raise PrometheusError(
                f"Prometheus returned a series without labels: {_quote(item)}",
                code="MissingSeriesLabels",
            )
        try:
            written = tuple(metric.items())
            known = self._known.get(written)
        except TypeError:
            known = None
        if known is None:
            known = _parse_labels(item)
            if len(self._known) >= _MAX_INTERNED:
                self._known.clear()
            self._known[written] = known
        return known


def no_previous_sample(labels: Labels) -> int:
    """Return 0 for any series. This is the `NewestOf` for a first poll."""
    return 0


def parse_series(
    body: bytes, names: LabelInterner, newest_of: NewestOf = no_previous_sample
) -> tuple[Series, ...]:
    """Parse a range-vector response, and return the series that have new samples.

    Raises:
        PrometheusError: The response is invalid or may be incomplete. A value that is not a count
            raises no error and only invalidates its scrape.
    """
    every = [(names.labels(item), item) for item in _parse_result(body, "matrix")]
    _require_unique_series(labels for labels, _ in every)
    news = ((labels, item) for labels, item in every if _has_news(item, newest_of(labels)))
    return tuple(_parse_one_series(labels, item) for labels, item in news)


def is_fraction(value: float) -> bool:
    """Return whether a value is between 0 and 1."""
    return 0 <= value <= 1


def parse_values(body: bytes, fits: Callable[[float], bool] = is_count) -> dict[Labels, float]:
    """Parse an instant-vector response into one value per series.

    Raises:
        PrometheusError: The response is invalid or may be incomplete.
    """
    found = []
    for item in _parse_result(body, "vector"):
        labels, sample = _parse_labels(item), item.get("value")
        if sample is None:
            raise PrometheusError(
                _describe_non_counter(labels, item),
                code="NotACounter",
            )
        _, value = _parse_sample(sample)
        if not fits(value):
            raise PrometheusError(
                f"{format_labels(labels)} {describe_invalid_value(value)}", code="InvalidSample"
            )
        found.append((labels, value))
    _require_unique_series(labels for labels, _ in found)
    return dict(found)


def parse_scalar(body: bytes) -> float:
    """Parse a scalar response.

    Raises:
        PrometheusError: The response is invalid.
    """
    time, value = _parse_sample(_parse_data(body, "scalar"))
    if not isfinite(value):
        raise PrometheusError(
            f"Prometheus returned an invalid server time: {value} at {time}",
            code="InvalidServerTime",
        )
    return value


def format_error(body: bytes) -> str:
    """Return the error in an HTTP error response, or the start of its body."""
    try:
        answer = orjson.loads(body)
        return f"{answer['errorType']}: {answer['error']}"
    except (ValueError, TypeError, KeyError):
        return repr(body[:_MAX_QUOTED].decode("utf-8", "replace"))


def _parse_result(body: bytes, kind: str) -> list[dict[str, Any]]:
    result = _parse_data(body, kind)
    if not isinstance(result, list) or not all(isinstance(item, dict) for item in result):
        raise PrometheusError(
            f"Prometheus returned a {kind} that is not a list of series", code="UnexpectedResponse"
        )
    return result


def _parse_data(body: bytes, kind: str) -> Any:
    try:
        answer = orjson.loads(body)
    except ValueError as error:
        raise PrometheusError(
            f"Prometheus did not return JSON ({error}): {format_error(body)}; check its URL",
            code="InvalidJson",
        ) from None
    if not isinstance(answer, dict) or answer.get("status") != "success":
        raise PrometheusError(
            f"the Prometheus query failed: {format_error(body)}", code="QueryFailed"
        )
    if warnings := answer.get("warnings"):
        raise PrometheusError(
            f"Prometheus warns that data may be missing: {_quote(warnings)}", code="PartialResponse"
        )
    data = answer.get("data")
    if not isinstance(data, dict) or data.get("resultType") != kind or "result" not in data:
        raise PrometheusError(
            f"expected a {kind} from Prometheus, but got {_quote(data)}",
            code="UnexpectedResponse",
        )
    return data["result"]


def _has_news(item: dict[str, Any], newest: int) -> bool:
    """Return whether a series has new samples. Most of a response repeats the previous one."""
    samples = item.get("values")
    if not newest or not isinstance(samples, list) or not samples:
        return True
    return _parse_sample(samples[-1])[0] > newest


def _parse_one_series(labels: Labels, item: dict[str, Any]) -> Series:
    samples = item.get("values")
    if not isinstance(samples, list) or not samples or "histograms" in item:
        raise PrometheusError(_describe_non_counter(labels, item), code="NotACounter")
    pairs = [_parse_sample(sample) for sample in samples]
    times, values = zip(*pairs, strict=True)
    if any(later <= earlier for earlier, later in pairwise(times)):
        raise PrometheusError(
            f"Prometheus returned the samples of {format_labels(labels)} out of order:"
            f" {_quote(samples)}",
            code="SamplesOutOfOrder",
        )
    invalid = [time for time, value in pairs if not is_count(value)]
    return Series(
        labels=labels,
        times=array("q", times),
        values=array("d", values),
        invalid=frozenset(invalid) if invalid else NO_TIMES,
    )


def _parse_sample(sample: Any) -> tuple[int, float]:
    try:
        time, text = sample
        if type(text) is str and type(time) in {int, float}:
            return round(time * 1000), float(text)
    except (TypeError, ValueError, OverflowError):
        pass
    raise PrometheusError(
        f"Prometheus returned an invalid sample: {_quote(sample)}", code="InvalidSample"
    )


def _parse_labels(item: dict[str, Any]) -> Labels:
    metric = item.get("metric")
    if not isinstance(metric, dict) or not all(isinstance(v, str) for v in metric.values()):
        raise PrometheusError(
            f"Prometheus returned a series without labels: {_quote(item)}",
            code="MissingSeriesLabels",
        )
    return tuple(sorted(pair for pair in metric.items() if pair[0] != "__name__"))


def _require_unique_series(every: Iterable[Labels]) -> None:
    seen: set[Labels] = set()
    for labels in every:
        if labels in seen:
            raise PrometheusError(
                f"Prometheus returned the series {format_labels(labels)} twice",
                code="DuplicateSeries",
            )
        seen.add(labels)


def _describe_non_counter(labels: Labels, item: dict[str, Any]) -> str:
    return (
        f"Prometheus returned no samples or a native histogram for {format_labels(labels)}; check"
        f" that this series is exported as a counter (response: {_quote(item)})"
    )


def _quote(value: Any) -> str:
    text = json.dumps(value, default=str)
    return text if len(text) <= _MAX_QUOTED else f"{text[:_MAX_QUOTED]}…"
