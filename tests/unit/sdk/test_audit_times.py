"""Times as people type them."""

from datetime import UTC, date, datetime, timedelta

import pytest
from sluice import InvalidInputError
from sluice.services.audit_trail.times import format_time, parse_period, parse_range, parse_zone

BERLIN = parse_zone("Europe/Berlin")
NOW = datetime(2026, 7, 1, 23, 30, tzinfo=UTC)
"""It is already July 2 in Berlin."""


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("2026-03-01 14:30", "2026-03-01T13:30:00"),
        ("2026-07-01T14:30:05.25", "2026-07-01T12:30:05.250000"),
        ("2026-03-01T14:30:00Z", "2026-03-01T14:30:00"),
        ("2026-03-01  14:30 utc", "2026-03-01T14:30:00"),
        ("2026-03-01 14:30:00 -05:00", "2026-03-01T19:30:00"),
        ("2026-03-01 9:30 Asia/Kolkata", "2026-03-01T04:00:00"),
        ("2026-10-25 02:30+01:00", "2026-10-25T01:30:00"),
        ("Yesterday 9:00", "2026-07-01T07:00:00"),
        ("0:15", "2026-07-01T22:15:00"),
        ("now", "2026-07-01T23:30:00"),
        ("3h ago", "2026-07-01T20:30:00"),
        ("1h30m", "2026-07-01T22:00:00"),
        ("2 days ago", "2026-06-29T23:30:00"),
        (NOW, "2026-07-01T23:30:00"),
    ],
)
def test_a_moment_is_parsed_in_its_own_zone_or_else_the_given_one(typed, expected):
    period = parse_period(typed, BERLIN, NOW)
    assert period.since == period.until == datetime.fromisoformat(f"{expected}Z")


@pytest.mark.parametrize("typed", ["2026-03-29", date(2026, 3, 29)])
def test_a_date_is_the_whole_local_day_even_if_it_has_23_hours(typed):
    period = parse_period(typed, BERLIN, NOW)
    assert period.since == datetime(2026, 3, 28, 23, tzinfo=UTC)
    assert period.until - period.since == timedelta(hours=23, microseconds=-1)


@pytest.mark.parametrize("zone", [None, UTC, BERLIN, parse_zone("-03:30")])
def test_a_printed_time_can_be_typed_again(zone):
    assert parse_period(format_time(NOW, zone)).since == NOW


@pytest.mark.parametrize(
    ("typed", "cause"),
    [
        *(
            (text, "is not a time;")
            for text in ("", "03/04/2026", "2026-02-30", "25:00", "3 months")
        ),
        ("999999999 weeks ago", "is not a time;"),
        ("2026-03-01 9:00 CST", "is not a time zone"),
        ("2026-03-01 9:00 pm", "is not a time zone"),
        ("2026-03-01 9:00 Mars/Olympus", "is not a time zone"),
        ("2026-10-25 02:30", "clocks were changed"),
        ("2026-03-29 02:30", "clocks were changed"),
    ],
)
def test_an_invalid_or_ambiguous_time_is_rejected(typed, cause):
    with pytest.raises(InvalidInputError, match=cause):
        parse_period(typed, BERLIN, NOW)


def test_a_range_includes_its_last_day_and_must_be_in_order():
    since, until = parse_range("2026-03-01", "2026-03-01", UTC)
    assert (since.hour, until.hour) == (0, 23)
    with pytest.raises(InvalidInputError, match="swap"):
        parse_range("2026-03-02", "2026-03-01")
