"""Durations and decimals round-trip through formatting and parsing."""

from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sluice_core.api.scalars import (
    format_decimal,
    format_duration,
    format_with_days,
    parse_duration,
)
from sluice_core.api.v1alpha1 import Gate, Metric
from support.messages import raises

LONGEST = timedelta(days=365)
MILLIS = st.integers(0, int(LONGEST / timedelta(milliseconds=1)))


@given(MILLIS)
def test_every_duration_round_trips(millis: int) -> None:
    span = timedelta(milliseconds=millis)
    assert parse_duration(format_duration(span)) == span
    assert parse_duration(format_with_days(span)) == span


@given(st.integers(0, 99_999_999_999))
def test_every_decimal_round_trips(millionths: int) -> None:
    gate = Gate(name="a", metric=Metric.ERROR_RATE, margin=millionths / 1e6)
    assert Gate.model_validate(gate.to_dict()) == gate
    assert float(format_decimal(gate.margin)) == gate.margin


@pytest.mark.parametrize(
    "text", ["", "5", "1 h", "-1s", "1us", "1h\n", "1.2345s", "0.5ms", "9999999s", "1d1d", "d"]
)
def test_an_invalid_duration_is_reported_with_a_valid_example(text: str) -> None:
    with raises(ValueError, "InvalidDuration", "30s"):
        parse_duration(text)


def test_a_duration_is_limited_to_one_year() -> None:
    assert parse_duration("8760h") == LONGEST
    with raises(ValueError, "DurationTooLong", "365d"):
        parse_duration("8760h1ms")


@pytest.mark.parametrize(
    ("text", "stored"), [("90d", "2160h"), ("1.5d", "36h"), ("2w1d30m", "360h30m")]
)
def test_days_and_weeks_are_stored_as_hours_so_that_digests_stay(text: str, stored: str) -> None:
    assert format_duration(parse_duration(text)) == stored
