"""A lapsed approval and an emergency override open incidents."""

from datetime import timedelta

import pytest
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.api.trainingrun import TrainingRunStatus
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.retraining.runs import find_verdict
from sluice_operator.local_mode.home import Home
from support.monitor.monitored_model import NAME, MonitoredModel
from support.rollout.specs import NOW

PICKUP_LIMIT = timedelta(minutes=15)
OVERRIDE = {"name": "urgent", "by": "owner@example.com", "reason": "outage"}


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        yield MonitoredModel(Home(root=tmp_path).objects, ledger)


def report(model: MonitoredModel, state: str, **more) -> None:
    body = model.api.get(MODEL_DEPLOYMENT, model.namespace, NAME)
    status = body["status"] | {"governance": {"stable": {"state": state}, **more}}
    model.api.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})
    model.wait(3)


def test_a_lapsed_approval_opens_an_incident_until_it_is_renewed(model):
    report(model, "Unapproved")
    assert model.incidents == []
    report(model, "Lapsed")
    (incident,) = model.incidents
    assert (incident.status.signals, incident.status.severity) == (("ApprovalLapsed",), "warning")
    report(model, "Approved")
    assert model.endings == ["Recovered"]


def test_an_override_opens_an_incident_even_if_monitoring_is_disabled(model):
    model.apply(enabled=False)
    report(model, "Approved", override=OVERRIDE)
    assert model.endings == ["Open"]
    assert "owner@example.com has overridden" in model.incidents[0].status.summary


def test_each_override_opens_its_own_incident_while_another_is_open(model):
    report(model, "Lapsed")
    model.act("Acknowledge")
    for name in ("first", "second"):
        report(model, "Lapsed", override=OVERRIDE | {"name": name, "by": name})
        status = model.incidents[-1].status
        assert status.summary.startswith(f"{name} has overridden")
        assert set(status.signals) == {"Override", "ApprovalLapsed"}
    assert model.endings == ["Superseded", "Superseded", "Open"]


def test_the_summary_names_an_override_that_begins_with_another_alarm(model):
    report(model, "Lapsed", override=OVERRIDE)
    (incident,) = model.incidents
    assert "no longer approved" in incident.status.summary
    assert "has overridden" in incident.status.summary


def test_the_summary_drops_an_alarm_that_ends_before_another(model):
    report(model, "Lapsed", override=OVERRIDE)
    report(model, "Approved", override=OVERRIDE)
    (incident,) = model.incidents
    assert "no longer approved" not in incident.status.summary
    assert "has overridden" in incident.status.summary


def test_an_overturned_promotion_opens_an_incident_until_it_is_accepted(model):
    for follow_up, ending in (
        ({"overturned": "run `sluice rollout undo`"}, "Open"),
        ({}, "Recovered"),
    ):
        body = model.api.get(MODEL_DEPLOYMENT, model.namespace, NAME)
        status = body["status"] | {"followUp": follow_up}
        model.api.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})
        model.wait(3)
        assert model.endings == [ending]
    assert "sluice rollout undo" in model.incidents[0].status.summary


def promote_under_override(model: MonitoredModel) -> None:
    model.promote("r2")
    report(model, "Overridden", override=OVERRIDE)


@pytest.mark.parametrize(
    ("state", "endings"), [("Approved", ["Recovered"]), ("Lapsed", ["Replaced", "Open"])]
)
def test_an_override_keeps_its_incident_when_its_model_is_promoted(model, state, endings):
    report(model, "Approved", override=OVERRIDE)
    promote_under_override(model)
    assert model.endings == ["Open"]
    report(model, state)
    model.wait(5)
    assert model.endings == endings


def test_a_dismissed_override_opens_no_incident_when_its_model_is_promoted(model):
    report(model, "Approved", override=OVERRIDE)
    model.act("Close")
    model.wait(1)
    promote_under_override(model)
    assert model.endings == ["Dismissed"]
    report(model, "Overridden", override=OVERRIDE | {"name": "another"})
    assert model.endings == ["Dismissed", "Open"]


@pytest.mark.parametrize(
    ("unmet", "verdict"), [("TwoPeople", None), ("NoRejection", ("NotRolledOut", "why"))]
)
def test_a_retrained_model_has_no_verdict_while_it_waits_for_approval(unmet, verdict):
    run = TrainingRunStatus(model="models:/churn/2", finished_at=NOW)
    governance = {
        "waiting": {"revision": {"uri": run.model}},
        "requirements": [{"name": unmet, "message": "why"}],
    }
    rollout = ModelDeploymentStatus.model_validate({"phase": "Healthy", "governance": governance})
    assert find_verdict(run, rollout, NOW + 2 * PICKUP_LIMIT) == verdict
