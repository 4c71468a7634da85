"""Notifications about the end of a run: working and broken webhooks, and an Event."""

from datetime import UTC, datetime

import pytest
from sluice_components.notify.stage import (
    RunResult,
    build_event,
    notify_plain,
    parse_run_result,
    post_webhook,
)
from support.messages import assert_message
from support.servers.webhook import listener

FAILED = {
    "state": "FAILED",
    "error_message": "Task train failed.",
    "pipeline_job_resource_name": "run-7",
}


def test_a_webhook_receives_the_result_of_the_run(monkeypatch) -> None:
    with listener(204) as (address, heard):
        monkeypatch.setenv("SLUICE_WEBHOOK_URL", address)
        assert_message(notify_plain("train-tumours", FAILED, event=True), "HTTP 204")
    assert_message(heard[0].pop("text"), "train-tumours", "failed", "Task train failed.")
    assert heard == [
        {
            "pipeline": "train-tumours",
            "run": "run-7",
            "state": "FAILED",
            "message": "Task train failed.",
        }
    ]


def test_a_failed_webhook_request_is_retried() -> None:
    with listener(500, 200) as (address, heard):
        assert_message(post_webhook(address, parse_run_result("p", FAILED)), "HTTP 200")
    assert len(heard) == 2


def test_a_redirect_to_a_login_page_is_not_a_delivery() -> None:
    """`urllib` follows a redirected POST with a GET, which would succeed on a login page."""
    with listener(302) as (address, _):
        said = post_webhook(address, parse_run_result("p", FAILED), pause_seconds=0)
    assert_message(said, 302)


@pytest.mark.parametrize("address", ["http://127.0.0.1:1/s3cret", "file:///etc/s3cret", "s3cret:x"])
def test_a_broken_webhook_raises_no_error_and_its_url_stays_secret(address) -> None:
    said = post_webhook(address, parse_run_result("p", FAILED), pause_seconds=0)
    assert "SLUICE_WEBHOOK_URL" in said
    assert "s3cret" not in said


def test_no_notification_is_sent_unless_configured(monkeypatch) -> None:
    monkeypatch.delenv("SLUICE_WEBHOOK_URL", raising=False)
    assert_message(notify_plain("p", {"state": "SUCCEEDED"}, event=False))


def test_an_event_reports_the_outcome_of_the_run() -> None:
    now = datetime(2026, 1, 2, tzinfo=UTC)
    well = build_event(RunResult(pipeline="p", run="r", state="SUCCEEDED"), "ml", now)
    assert (well["reason"], well["type"]) == ("TrainingSucceeded", "Normal")
    assert_message(well["note"], "p", "succeeded", "r")
    long = build_event(
        RunResult(pipeline="p", run="r", state="FAILED", message="é" * 2000), "ml", now
    )
    assert len(long["note"].encode()) <= 1024


@pytest.mark.parametrize(
    ("told", "state", "reason"),
    [
        ("SUCCEEDED", "SUCCEEDED", "TrainingSucceeded"),
        ("COMPLETE", "SUCCEEDED", "TrainingSucceeded"),
        ("CACHED", "SUCCEEDED", "TrainingSucceeded"),
        ("FAILED", "FAILED", "TrainingFailed"),
        ("CANCELED", "CANCELLED", "TrainingFailed"),
        ("RUNNING", "STOPPED", "TrainingStopped"),
        ("", "UNKNOWN", "TrainingFailed"),
    ],
)
def test_backend_states_are_mapped_to_run_states(told, state, reason) -> None:
    ending = parse_run_result("p", {"state": told})
    assert ending.state == state
    event = build_event(ending, "ml", datetime(2026, 1, 2, tzinfo=UTC))
    assert event["reason"] == reason
    assert (event["type"] == "Normal") == (state == "SUCCEEDED")
