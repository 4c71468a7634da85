import pickle
from datetime import UTC, datetime, timedelta, timezone

import pytest
from sluice.services.messages.durations import parse_option
from sluice.services.messages.errors import format_error
from sluice_base.backoff import compute_backoff
from sluice_base.errors import CodedError, InvalidValueError
from sluice_base.masking import hide_passwords
from sluice_base.times import (
    format_micro_timestamp,
    format_timestamp,
    parse_duration,
    parse_timestamp,
)
from sluice_components.project import field_types
from sluice_ledger.errors import LedgerError
from sluice_ledger.url import open_ledger
from sluice_package.errors import DifferentContentError
from sluice_pipelines.errors import PipelineFailedError


@pytest.mark.parametrize(
    ("failures", "seconds"), [(0, 0), (1, 0.5), (2, 1), (4, 4), (7, 30), (10**6, 30)]
)
def test_the_backoff_doubles_up_to_its_limit_however_long_the_outage(failures, seconds):
    assert compute_backoff(failures, first=0.5, longest=30) == seconds


@pytest.mark.parametrize("parse", [parse_duration, parse_option, field_types.parse_duration])
@pytest.mark.parametrize(
    ("text", "seconds"),
    [("0s", 0), ("1.5h", 5400), ("2000ms", 2), ("12h1d", 129_600), ("2w", 1_209_600)],
)
def test_options_and_project_files_accept_the_same_durations(parse, text, seconds):
    assert parse(text) == timedelta(seconds=seconds)


@pytest.mark.parametrize(
    ("parse", "text", "code"),
    [
        *((parse_duration, text, "InvalidDuration") for text in ("", "5", "-1s", "1s ", "1y")),
        (parse_duration, f"{10**400}w", "DurationTooLong"),
        (parse_option, "366d", "DurationTooLong"),
        (field_types.parse_duration, "500ms", "InvalidDuration"),
    ],
)
def test_an_invalid_duration_is_rejected(parse, text, code):
    with pytest.raises(InvalidValueError) as raised:
        parse(text)
    assert raised.value.code == code


def test_timestamps_are_written_in_utc():
    moment = datetime(2026, 1, 1, 0, 30, 0, 5, timezone(timedelta(hours=2)))
    assert format_timestamp(moment) == "2025-12-31T22:30:00Z"
    assert format_micro_timestamp(moment) == "2025-12-31T22:30:00.000005Z"
    assert parse_timestamp(format_micro_timestamp(moment)) == moment.astimezone(UTC)


@pytest.mark.parametrize("text", ["", "soon", "2026-01-01T00:00:00"])
def test_a_text_without_a_zone_is_not_a_timestamp(text):
    assert parse_timestamp(text) is None


def test_a_short_key_in_an_address_is_hidden():
    assert hide_passwords("https://api.example/t?key=abc") == "https://api.example/t?key=***"


@pytest.mark.parametrize(
    "url",
    [
        "postgresql+psycopg//ann:sesame@db:5432/x",
        "postgresql:///ann:sesame@db/x",
        "pg://ann:12/sesame@db/x",
        "ann:sesame@ledger",
        "sesame@ledger:8080",
        "pg://db/x?password=sesame",
    ],
)
def test_the_error_about_a_malformed_ledger_url_has_no_password(url):
    with pytest.raises(LedgerError) as raised:
        open_ledger(url)
    assert raised.value.code == "InvalidLedgerUrl"
    assert "sesame" not in str(raised.value)


def test_another_hint_keeps_the_rest_of_an_error():
    first = DifferentContentError("a; b", hint="c; d", code="ContentMismatch", params={"f": "g"})
    second = first.with_hint("e")
    assert (str(first), str(second)) == ("a; b; c; d", "a; b; e")
    assert (type(second), second.code, second.params) == (type(first), first.code, {"f": "g"})


def test_an_error_with_its_own_constructor_crosses_processes():
    sent = PipelineFailedError(
        "validate", "80%", "a.log", code="Contract", cause=CodedError(code="TooMany")
    )
    received = pickle.loads(pickle.dumps(sent))
    assert (type(received), vars(received)) == (PipelineFailedError, vars(sent))
    assert format_error(received) == "validate: 80% (log: a.log) [TooMany] [Contract]"


def test_an_error_without_another_cause_has_one_code():
    assert format_error(DifferentContentError("changed")) == "changed [DifferentContent]"
