"""Answers of Prometheus' HTTP API as values; whatever is not as documented is an error in words.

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
"""Time of the newest sample that is known of a series, in milliseconds; 0 for none."""
_MAX_INTERNED = 100_000
"""Names that are remembered; pods come and go for months."""
_MAX_QUOTED = 200
"""Characters of an answer that a message quotes."""


class PrometheusError(ExternalError):
    """Prometheus is away, refuses, or answers nonsense."""


class PrometheusAwayError(PrometheusError):
    """It does not answer, or has begun too short a time ago: nothing can be counted now."""


class LabelInterner:
    """Labels of series as they are written in answers, to the same labels in order.

    Sorting them anew in each answer would be half of the work of reading it.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[tuple[str, Any], ...], Labels] = {}

    def labels(self, item: dict[str, Any]) -> Labels:
        """The labels of one series.

        Raises:
            PrometheusError: They are none.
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
    """A `NewestOf` for a first poll."""
    return 0


def parse_series(
    body: bytes, names: LabelInterner, newest_of: NewestOf = no_previous_sample
) -> tuple[Series, ...]:
    """Samples of each series that has new ones, of an instant query with a range.

    Raises:
        PrometheusError: It is no such answer, or one that may be incomplete. A number that is no
            count is not one of these: it spoils its scrape alone.
    """
    every = [(names.labels(item), item) for item in _parse_result(body, "matrix")]
    _require_unique_series(labels for labels, _ in every)
    news = ((labels, item) for labels, item in every if _has_news(item, newest_of(labels)))
    return tuple(_parse_one_series(labels, item) for labels, item in news)


def is_fraction(value: float) -> bool:
    """Whether it is a part of a whole."""
    return 0 <= value <= 1


def parse_values(body: bytes, fits: Callable[[float], bool] = is_count) -> dict[Labels, float]:
    """One value for each series, of an instant query.

    Raises:
        PrometheusError: It is no such answer, or one that may be incomplete.
    """
    found = []
    for item in _parse_result(body, "vector"):
        labels, sample = _parse_labels(item), item.get("value")
        if sample is None:
            raise PrometheusError(
                f"{format_labels(labels)} is not a plain counter: {_quote(item)}",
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
    """The one number of a query for a scalar.

    Raises:
        PrometheusError: It is no such answer.
    """
    time, value = _parse_sample(_parse_data(body, "scalar"))
    if not isfinite(value):
        raise PrometheusError(
            f"Prometheus says that its time is {value} at {time}", code="InvalidServerTime"
        )
    return value


def format_error(body: bytes) -> str:
    """What an answer with an HTTP error says, or how it begins."""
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
    except ValueError as broken:
        raise PrometheusError(
            f"Prometheus did not return JSON ({broken}): {format_error(body)}; is that its URL?",
            code="InvalidJson",
        ) from None
    if not isinstance(answer, dict) or answer.get("status") != "success":
        raise PrometheusError(f"Prometheus reports {format_error(body)}", code="QueryFailed")
    if warnings := answer.get("warnings"):
        raise PrometheusError(
            f"Prometheus warns that data may be missing: {_quote(warnings)}", code="PartialResponse"
        )
    data = answer.get("data")
    if not isinstance(data, dict) or data.get("resultType") != kind or "result" not in data:
        raise PrometheusError(
            f"Prometheus was asked for a {kind} and answers {_quote(data)}",
            code="UnexpectedResponse",
        )
    return data["result"]


def _has_news(item: dict[str, Any], newest: int) -> bool:
    """Whether it is worth reading; most of an answer is what the one before has told."""
    samples = item.get("values")
    if not newest or not isinstance(samples, list) or not samples:
        return True
    return _parse_sample(samples[-1])[0] > newest


def _parse_one_series(labels: Labels, item: dict[str, Any]) -> Series:
    samples = item.get("values")
    if not isinstance(samples, list) or not samples or "histograms" in item:
        raise PrometheusError(
            f"{format_labels(labels)} is not a plain counter: {_quote(item)}", code="NotACounter"
        )
    pairs = [_parse_sample(sample) for sample in samples]
    times, values = zip(*pairs, strict=True)
    if any(later <= earlier for earlier, later in pairwise(times)):
        raise PrometheusError(
            f"{format_labels(labels)} goes back in time: {_quote(samples)}",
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
                f"Prometheus answers {format_labels(labels)} twice", code="DuplicateSeries"
            )
        seen.add(labels)


def _quote(value: Any) -> str:
    text = json.dumps(value, default=str)
    return text if len(text) <= _MAX_QUOTED else f"{text[:_MAX_QUOTED]}…"
