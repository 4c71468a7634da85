"""From summaries in a ledger to conditions and incidents in a state directory."""

from datetime import timedelta

import numpy as np
import pytest
from sluice_core.api.incident import TimelineEntry
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, MODEL_MONITOR
from sluice_ledger.monitoring import DocumentKind
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.assessment import Assessment
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.deployment import Deployment
from sluice_monitor.incident import Observation, advance
from sluice_operator.local_mode.home import Home
from sluice_package.summary import summarize
from support.kube.memory_api_server import MemoryApiServer
from support.messages import assert_message
from support.monitor.monitored_model import NAME, MonitoredModel, draw_customers

KEPT_INCIDENTS = 20
DECIMAL = r"\d+\.\d+"


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        yield MonitoredModel(Home(root=tmp_path).objects, ledger)


@pytest.mark.smoke
def test_a_deployment_is_monitored_without_configuration(model):
    model.serve(1, rows=50)
    assert (model.status.state, model.condition("InputDrift").status) == ("Waiting", "Unknown")
    model.serve(6)
    assert (model.status.state, model.status.rows, model.incidents) == ("Ok", 3050, [])
    assert model.condition("Decay").status == "Unknown"
    assert sum(point.rows for point in model.status.history) == 3050


def test_deployments_with_one_name_in_two_namespaces_are_monitored_separately(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        api, settings = MemoryApiServer(), ControllerSettings(poll_seconds=60)
        shop, bank = (
            MonitoredModel(api, ledger.in_namespace(one), one) for one in ("shop", "bank")
        )
        shop.monitors = [MonitorController(api, ledger, settings, clock=lambda: shop.now)]
        for _ in range(4):
            bank.report(bank.summarize(300, age=1).model_dump_json())
            shop.serve(1)
        assert (shop.status.rows, bank.status.rows) == (2000, 1200)
        assert (len(shop.incidents), len(bank.incidents)) == (0, 1)


def test_drift_opens_one_incident_that_reports_what_changed(model):
    model.apply(owner="growth")
    model.serve(3)
    model.serve(10, age=1, spend=2)
    (incident,) = model.incidents
    assert (incident.status.owner, incident.status.severity) == ("growth", "warning")
    assert_message(incident.status.summary, "age", "spend", "71%", mask=[DECIMAL])
    assert [one.name for one in model.status.inputs] == ["age", "spend", "city"]
    assert model.monitors[0].snapshot()[0].incident == incident


@pytest.mark.slow
def test_the_summary_follows_the_columns_that_still_drift(model):
    model.serve(3, age=1, spend=2)
    first = model.incidents[0].status.summary
    model.serve(2, age=1, spend=2)
    assert model.incidents[0].status.summary == first
    model.serve(10, spend=2)
    status = model.incidents[0].status
    assert [one.name for one in model.status.inputs if one.alarm] == ["spend"]
    assert status.summary.startswith("spend ")
    assert status.summary.endswith(": age")
    assert first in {one.message for one in status.timeline}
    model.serve(2, spend=2)
    assert model.incidents[0].status == status
    model.serve(4, age=1, spend=2)
    assert model.endings == ["Open"]
    relapse = model.incidents[0].status.summary
    assert relapse.startswith("age ")
    assert not relapse.endswith(": age")


@pytest.mark.slow
def test_an_incident_closes_after_the_drift_and_the_same_fault_opens_the_next(model):
    model.serve(4, age=1)
    model.serve(8)
    assert (model.endings, model.status.state) == (["Recovered"], "Ok")
    model.serve(2, age=1)
    assert model.endings == ["Recovered", "Open"]


@pytest.mark.slow
def test_intermittent_drift_is_not_reported_repeatedly(model):
    for _ in range(6):
        model.serve(2, age=1)
        model.serve(6)
    _, second = model.incidents
    assert [one.reason for one in second.status.timeline] == ["InputDrift", "InputDriftEnded"] * 5


def test_an_acknowledged_minor_incident_reopens_when_it_becomes_severe(model):
    model.serve(9, spend=1)
    assert model.incidents == []
    model.serve(1, spend=1)
    model.act("Acknowledge", "a sale")
    assert (model.endings, model.incidents[0].status.severity) == (["Acknowledged"], "info")
    model.serve(2, spend=1, age=1)
    status = model.incidents[0].status
    assert (model.endings, status.severity) == (["Open"], "warning")
    assert [(one.reason, one.by) for one in status.timeline] == [
        ("InputDrift", ""),
        ("Acknowledge", "ann"),
        ("InputDrift", ""),
    ]


@pytest.mark.slow
@pytest.mark.parametrize("worse", [{"age": 3}, {"age": 0.5, "spend": 1}])
def test_what_was_dismissed_opens_nothing_until_it_gets_worse(model, worse):
    model.serve(4, age=0.5)
    model.act("Close")
    model.monitors = [model.start_monitor()]
    model.serve(4, age=0.5)
    assert (model.endings, model.status.state) == (["Dismissed"], "Alarm")
    model.serve(12, **worse)
    assert model.endings == ["Dismissed", "Open"]


def test_an_incident_ends_with_the_bake_of_another_revision(model):
    model.serve(2, age=1)
    model.promote("v2", previous="v1")
    model.serve(3)
    assert (model.endings, model.status.revision, model.status.rows) == (["Open"], "v2", 1500)
    model.promote("v2")
    model.wait(1)
    assert model.endings == ["Replaced"]


def test_a_rollback_in_the_bake_leaves_the_incident_open(model):
    model.serve(2, age=1)
    model.promote("v2", previous="v1")
    model.serve(3)
    model.promote("v1")
    model.wait(10)
    assert (model.endings, model.status.state) == (["Open"], "Alarm")


def test_an_alarm_ends_with_the_traffic_of_its_model_and_returns_with_it(model):
    model.serve(2, age=1)
    assert not model.incidents[0].status.has_subsided
    model.promote("v2", previous="v1")
    model.serve(3)
    assert (model.endings, model.incidents[0].status.has_subsided) == (["Open"], True)
    model.promote("v1")
    model.wait(10)
    assert not model.incidents[0].status.has_subsided


def test_an_alarm_continues_if_the_next_model_raises_it_too(model):
    model.serve(2, age=1)
    model.promote("v2", previous="v1")
    model.serve(3, age=2)
    assert (model.endings, model.incidents[0].status.has_subsided) == (["Open"], False)


def test_silence_is_an_alarm_and_makes_drift_unknown(model):
    model.apply(maxSilence="5m")
    model.serve(2)
    model.wait(6)
    assert model.incidents[0].status.signals == ("Silence",)
    assert model.condition("InputDrift").status == "Unknown"
    model.serve(3)
    assert model.endings == ["Recovered"]


def test_one_silence_has_one_incident_whatever_is_promoted_meanwhile(model):
    model.apply(maxSilence="5m")
    model.serve(2)
    model.wait(6)
    model.promote("v2")
    model.wait(2)
    assert model.endings == ["Open"]
    model.act("Close")
    model.promote("v3")
    model.wait(2)
    assert model.endings == ["Dismissed"]
    model.serve(3)
    model.wait(7)
    assert model.endings == ["Dismissed", "Open"]


def test_an_old_model_is_a_minor_alarm(model):
    model.apply(maxAge="3m")
    model.serve(14)
    assert (model.incidents[0].status.signals, model.incidents[0].status.severity) == (
        ("Stale",),
        "info",
    )


def test_rejected_rows_are_an_alarm_that_names_the_column(model):
    refused = {"refused": 100, "refused_columns": {"city": 100}}
    model.report(model.summarize().model_copy(update=refused).model_dump_json())
    model.wait(1)
    assert_message(model.incidents[0].status.summary, 100, 600, "city")


@pytest.mark.parametrize("days", [-90, 90])
def test_a_clock_that_jumps_neither_raises_nor_ends_an_alarm(model, days):
    model.serve(3)
    model.now += timedelta(days=days)
    model.wait(2)
    assert model.incidents == []
    model.serve(3, age=1)
    model.now -= timedelta(days=days)
    model.serve(3, rows=20, age=1)
    assert (model.endings, model.status.state) == (["Open"], "Alarm")


def test_a_monitor_that_is_killed_counts_no_row_twice_and_loses_none(model):
    for _ in range(3):
        model.serve(3)
        model.monitors = [model.start_monitor()]
    model.wait(1)
    assert model.status.rows == model.status.inputs[0].rows == 4500


def test_a_corrupt_checkpoint_is_rebuilt_from_the_ledger(model):
    model.serve(3, age=1)
    model.ledger.put_document(model.key(DocumentKind.STATE), '{"drift": 7}')
    model.monitors = [model.start_monitor()]
    model.wait(1)
    assert (model.status.rows, model.endings) == (1500, ["Open"])


def test_a_profile_without_the_column_makes_drift_unknown(model):
    inputs = {name: bins for name, bins in model.reference.inputs.items() if name != "age"}
    model.put_reference(model.reference.model_copy(update={"inputs": inputs}))
    model.serve(2, age=3)
    assert model.condition("InputDrift").status == "Unknown"
    assert_message(model.status.message, "age")


@pytest.mark.parametrize("body", ['{"rows": "many"}', '{"rows": 2, "inputs": {"age": [1, 1]}}'])
def test_unreadable_counts_are_not_reported_as_no_drift(model, body):
    model.serve(1)
    model.report(body)
    model.serve(1)
    assert model.condition("InputDrift").reason == "UnreadableSummary"
    model.wait(15)
    assert (model.status.state, model.status.rows) == ("Ok", 1000)


def test_an_ignored_column_is_shown_and_a_mistyped_one_is_named(model):
    model.apply(ignoreColumns=["age", "Spend"])
    model.serve(2, age=1)
    assert (model.incidents, model.status.inputs[0].ignored) == ([], True)
    assert_message(model.condition("InputDrift").message, "Spend", mask=[DECIMAL])


def test_disabling_the_monitor_ends_incident_findings_and_row_retention(model):
    model.apply(review={})
    model.serve(2, age=1)
    assert model.ledger.get_document(model.key(DocumentKind.REVIEW_POLICY))
    model.apply(review={}, enabled=False)
    model.wait(1)
    assert (model.endings, model.api.list(MODEL_MONITOR)) == (["Unwatched"], ())
    assert model.ledger.get_document(model.key(DocumentKind.REVIEW_POLICY)) is None


@pytest.mark.slow
def test_calm_traffic_is_checked_less_often_and_only_changes_are_written(model):
    model.serve(60, rows=5000)
    assert model.status.history[-1].rows >= 4 * model.status.history[0].rows
    model.wait(7)
    written = model.api.version
    model.wait(5)
    assert model.api.version == written


@pytest.mark.slow
def test_only_the_latest_incidents_are_kept(model):
    for number in range(2, KEPT_INCIDENTS + 4):
        model.serve(1, age=1)
        model.promote(f"v{number}")
    assert [one.spec.number for one in model.incidents] == [*range(3, KEPT_INCIDENTS + 3)]


def test_deleted_objects_are_recreated_and_a_deleted_deployment_is_forgotten(model):
    model.serve(2, age=1)
    model.api.delete(MODEL_MONITOR, "default", NAME)
    model.api.delete(INCIDENT, "default", f"{NAME}-1")
    model.serve(2, age=1)
    assert (model.status.incident, model.endings) == (f"{NAME}-2", ["Open"])
    model.api.delete(MODEL_DEPLOYMENT, "default", NAME)
    model.wait(1)
    assert model.monitors[0].snapshot() == ()


def test_a_deployment_is_monitored_only_once_its_restore_is_done(model):
    for annotations, watched in (({"sluice.dev/restoring": "nightly"}, 0), ({}, 1)):
        body = model.api.get(MODEL_DEPLOYMENT, "default", NAME)
        metadata = body["metadata"] | {"annotations": annotations}
        model.api.replace(MODEL_DEPLOYMENT, {**body, "metadata": metadata})
        model.serve(1)
        assert len(model.monitors[0].snapshot()) == watched


def test_a_note_on_an_earlier_incident_reaches_its_timeline(model):
    model.serve(1, age=1)
    model.promote("v2")
    model.serve(1, age=1)
    body = model.api.get(INCIDENT, "default", f"{NAME}-1")
    note = {"verb": "Note", "by": "ann", "reason": "it was the new form"}
    model.api.replace(INCIDENT, {**body, "spec": {**body["spec"], "actions": [note]}})
    model.wait(30)
    assert model.incidents[0].status.timeline[-1].message == note["reason"]


def test_findings_that_cannot_be_written_are_unknown_in_the_metrics(model):
    model.serve(1)
    (model.api.root / INCIDENT.plural).write_text("no folder")
    model.serve(1, age=1)
    assert model.monitors[0].snapshot()[0].status.state == "Unknown"


@pytest.mark.slow
def test_a_dismissal_outlasts_the_next_incident(model):
    model.serve(3, age=1.5)
    model.act("Close")
    model.serve(12, age=1.5, spend=2)
    model.serve(10, age=1.5)
    assert model.endings == ["Dismissed", "Recovered"]
    assert_message(model.incidents[1].status.summary, "spend", mask=[DECIMAL])
    model.serve(10, age=-9)
    assert model.endings[2:] == ["Open"]


@pytest.mark.slow
def test_an_old_incident_hides_no_new_fault(model):
    model.serve(3, age=0.5)
    model.now += timedelta(days=2)
    model.serve(3, age=0.5)
    assert model.endings == ["Open"]
    model.serve(5, age=4)
    assert model.endings == ["Superseded", "Open"]


@pytest.mark.slow
def test_an_incident_that_waits_for_a_relapse_hides_no_new_fault(model):
    model.serve(20, age=0.5)
    model.serve(6)
    assert model.incidents[0].status.quiet_since
    model.serve(2, age=-5)
    assert model.endings == ["Superseded", "Open"]


def test_a_larger_minimum_size_ends_the_alarm(model):
    model.serve(3, age=0.4)
    model.apply(minDrift="0.3")
    model.serve(4, age=0.4)
    assert model.endings == ["Recovered"]


def test_the_warm_up_does_not_begin_again_with_each_revision(model):
    model.apply(warmUp="5m")
    model.serve(1, age=1)
    assert model.condition("InputDrift").reason == "WarmingUp"
    model.serve(6)
    model.promote("v2")
    model.serve(1, age=1)
    assert model.endings == ["Open"]


def test_drift_that_ended_during_a_monitor_outage_is_in_the_history(model):
    for age in (0, 3, 0, 0):
        model.report(model.summarize(age=age).model_dump_json())
        model.now += timedelta(hours=1)
    model.wait(1)
    assert [point.alarm for point in model.status.history] == [False, True, False, False]


def test_only_the_latest_incident_restored_without_status_is_open(model):
    model.serve(1, age=1)
    model.promote("v2")
    model.serve(1, age=1)
    for body in model.api.list(INCIDENT):
        model.api.replace_status(INCIDENT, {**body, "status": {}})
    model.monitors = [model.start_monitor()]
    model.wait(1)
    assert model.endings == ["Superseded", "Open"]


def set_importances(model, **importances):
    model.put_reference(model.reference.model_copy(update={"importances": importances}))


@pytest.mark.slow
def test_drift_of_a_negligible_input_is_information_until_predictions_drift(model):
    set_importances(model, age=0.7, spend=0.002, city=0.298)
    model.serve(12, spend=9)
    status, column = model.status, model.status.inputs[0]
    assert (status.state, model.incidents, status.history[-1].alarm) == ("Ok", [], False)
    assert (column.name, column.alarm, column.informational) == ("spend", False, True)
    assert model.condition("InputDrift").reason == "Informational"
    assert_message(status.message, "spend")
    rows = draw_customers(model.rng, 2000, spend=9)
    period = (model.now.timestamp(),) * 2
    model.report(summarize(model.reference, rows, np.ones(2000), period=period).model_dump_json())
    model.wait(2)
    assert set(model.incidents[0].status.signals) == {"AnswerDrift", "InputDrift"}


def test_negligible_drift_does_not_hide_drift_that_matters(model):
    set_importances(model, age=0.7, spend=0, city=0.3)
    model.serve(2, age=1, spend=2)
    assert [one.name for one in model.incidents[0].status.causes] == ["age"]


@pytest.mark.parametrize("unknown", ["importances", "answers"])
def test_drift_stays_an_alarm_where_its_effect_is_unknown(model, unknown):
    set_importances(model, age=0.7, spend=0, city=0.3)
    model.put_reference(model.reference.model_copy(update={unknown: {}}))
    model.serve(2, spend=2)
    assert model.status.state == "Alarm"


def test_an_incident_records_each_retraining_event_once(model):
    model.serve(4, age=1)
    (incident,) = model.incidents
    started = TimelineEntry(at=model.now, reason="TrainingStarted", message="run 1")
    deployment = Deployment.from_object(model.api.get(MODEL_DEPLOYMENT, "default", NAME))
    seen = Observation(
        deployment=deployment, found=Assessment(findings=()), now=model.now, retraining=(started,)
    )
    for _ in range(2):
        incident = incident.model_copy(update={"status": advance(incident, None, seen)})
    assert incident.status.timeline.count(started) == 1
