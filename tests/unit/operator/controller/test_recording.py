"""The operator copies `spec.recording` to the ledger, and reports what is stored."""

import time
from dataclasses import replace
from datetime import timedelta

import pytest
from prometheus_client import CollectorRegistry
from sluice.services.installation.target import Target
from sluice.services.monitor.view import read_views
from sluice_core.api.serving import Recording
from sluice_ledger.dropped import Drop, report_drop
from sluice_ledger.errors import StoreError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.label_sync import LabelSync
from sluice_operator.controller.recording import RecordingSync, describe_recording
from sluice_operator.local_mode import controller
from support.eventually import eventually
from support.ledger.inputs import POLICY, record_inputs
from support.ledger.rows import answered, queued, truth
from support.local.audited import AuditedLaptop
from support.local.simulated import wanted

KEY = ("shop", "churn")


@pytest.fixture
def sync(tmp_path):
    sync = RecordingSync(lambda _: SqliteLedger(tmp_path / "ledger.db"), seconds=0.01)
    with sync.run():
        yield sync


def wait_for(sync, wanted, reason):
    eventually(lambda: [one.reason for one in sync.observe(KEY, wanted)] == [reason], within=10)
    return sync.observe(KEY, wanted)[0].message


def test_condition_follows_the_setting_and_the_dropped_rows(sync, tmp_path):
    wait_for(sync, Recording(), "Recording")
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        assert ledger.read_recording("churn").policy == POLICY
        record_inputs(ledger, "churn", {"age": [1, 2]}, ids="ab", withheld=["email"])
        ledger.report_dropped_inputs("churn", 3, "the disk is full")
    message = wait_for(sync, Recording(), "RowsDropped")
    assert all(part in message for part in ("2 rows", "3 rows dropped", "disk", "email"))
    assert "2 rows" in wait_for(sync, None, "Stopped")


@pytest.mark.parametrize(("days", "status"), [(6, False), (8, True)])
def test_dropped_predictions_are_reported_without_any_setting(sync, tmp_path, days, status):
    at = time.time() - timedelta(days=days).total_seconds()
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        for source in "ab":
            report_drop(ledger, Drop(source=source, deployment="churn", rows=1700, at=at))
    (found,) = eventually(lambda: sync.observe(KEY, None), within=10)
    assert (found.type, found.status) == ("PredictionsRecorded", status)
    assert "3,400 predictions" in found.message


def test_setting_applies_after_an_outage_and_ends_with_the_deployment(sync, tmp_path):
    (tmp_path / "ledger.db").mkdir()
    wait_for(sync, Recording(), "LedgerUnavailable")
    (tmp_path / "ledger.db").rmdir()
    wait_for(sync, Recording(), "Recording")
    sync.forget(KEY)
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        eventually(lambda: ledger.read_recording("churn").policy is None, within=10)


@pytest.mark.parametrize(
    ("invalid", "cause"),
    [('{"location": "lake", "rate": 0.5}', "rate: Extra inputs"), ('{"location"', "Invalid JSON")],
)
def test_invalid_archive_settings_are_reported_and_recording_continues(
    sync, tmp_path, invalid, cause
):
    (tmp_path / "lake").mkdir()
    (file := tmp_path / "archive.json").write_text(invalid)

    assert cause in wait_for(sync, None, "ArchiveUnavailable")

    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        assert ledger.append_predictions(map(answered, "abc")) == 3
        assert ledger.append_reviews([queued("a")]) == ledger.append_labels([truth("a")]) == 1
        record_inputs(ledger, "fraud", {"age": [1, 2]}, ids="de")
        file.write_text('{"location": "lake", "sample_rate": 0.5}')
        ledger.flush_archive()
        assert ledger.read_archive().archived == 3
    wait_for(sync, None, "Archiving")


def test_a_failed_check_of_the_labels_does_not_hide_the_archive(sync, tmp_path, monkeypatch):
    def fail(*_):
        raise StoreError("the service is too old")

    monkeypatch.setattr(LabelSync, "sync", fail)
    (tmp_path / "archive.json").write_text('{"location": "lake"}')

    wait_for(sync, None, "Archiving")


def test_unmonitored_deployment_shows_its_current_counts(tmp_path, monkeypatch):
    monkeypatch.setattr(controller, "LOCAL_REFRESH_SECONDS", 0.01)
    laptop = AuditedLaptop.at(tmp_path)
    laptop.wants("v1").home.apply(wanted("v1", recording={}, monitor={"enabled": False}))
    laptop.run(9)

    def show():
        return read_views(Target(home=laptop.run(1).home.root), "churn")[0].recording

    with laptop.controller.recording.run(), SqliteLedger(laptop.ledger_file) as ledger:
        eventually(lambda: "no rows" in show(), within=10)
        record_inputs(ledger, "churn", {"age": [1, 2]}, ids="ab")
        eventually(lambda: "2 rows" in show(), within=10)


def test_condition_reports_thinning_and_a_retention_below_the_maturity(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ids, small = list(map(str, range(100))), replace(POLICY, max_bytes=6000)
        record_inputs(ledger, "churn", {"age": ids}, ids=ids, policy=small)
        status = ledger.read_recording("churn")
    (kept,), (lost,) = (describe_recording(status, timedelta(days)) for days in (60, 90))
    assert (kept.status, lost.status, lost.reason) == (True, False, "ExpiresBeforeLabels")
    assert "keeps about 1 in 2 of the rows" in kept.message
    assert "retention to 135d" in lost.message


def test_a_first_model_reports_a_period_below_its_maturity_until_it_is_raised(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(controller, "LOCAL_REFRESH_SECONDS", 0.01)
    laptop, registry = AuditedLaptop.at(tmp_path), CollectorRegistry()
    gate = {"name": "errors", "metric": "Accuracy", "labels": {"maturity": "1440h"}}
    laptop.wants("v1").home.apply(wanted("v1", gates=[gate | {"comparison": "Relative"}]))
    laptop.home.write_retention(30)
    for collector in laptop.controller.collectors:
        registry.register(collector)

    def is_reported():
        laptop.run(1)
        labels = {"namespace": "default", "deployment": "churn", "reason": "MaturityAboveRetention"}
        return registry.get_sample_value("sluice_deployment_labels_late", labels)

    with laptop.controller.recording.run():
        eventually(is_reported, within=10)
        laptop.home.write_retention(90)
        eventually(lambda: not is_reported(), within=10)
