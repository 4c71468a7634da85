"""The events of incidents and retraining that the monitor records for receivers."""

from datetime import timedelta

import pytest
from sluice_core.api.incident import Incident
from sluice_core.api.modelmonitor import MAX_EVENTS
from sluice_kube.resources import MODEL_MONITOR
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.deployment import Deployment
from sluice_monitor.notifications import update_events
from support.kube.memory_api_server import MemoryApiServer
from support.monitor.monitored_model import NAME, MonitoredModel
from support.monitor.retraining_world import RetrainingWorld


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        yield MonitoredModel(MemoryApiServer(), ledger)


class Retrained(RetrainingWorld):
    events = ()

    def advance(self, **time):
        view, incidents = super().advance(**time), filter(None, [self.incident])
        deployment = Deployment.from_object(self.body)
        self.events = update_events(self.events, deployment, incidents, view.failures, self.now)
        return view

    def warn(self, **status):
        self.open_incident("InputDrift")
        plain = self.incident.to_dict()
        plain["status"] |= {"warnedAt": self.now, **status}
        self.incident = Incident.model_validate(plain)

    @property
    def reasons(self):
        return [one.reason for one in reversed(self.events)]


def test_an_incident_is_reported_once_when_it_opens_and_when_it_closes(model):
    model.serve(5, age=1)
    (opened,) = model.status.events
    assert (opened.type, opened.subject, opened.reason) == (
        "incident_opened",
        "churn-1",
        "InputDrift",
    )
    model.api.delete(MODEL_MONITOR, "default", NAME)
    model.monitors = [model.start_monitor()]
    model.serve(2, age=1)
    model.act("Close")
    closed, same = model.status.events
    assert (closed.type, closed.reason, same.id) == ("incident_closed", "Dismissed", opened.id)


def test_a_minor_incident_is_not_reported(model):
    model.apply(maxAge="1s")
    model.now += timedelta(days=400)
    model.serve(12)
    assert ([one.status.severity for one in model.incidents], model.status.events) == (["info"], ())


@pytest.mark.parametrize(
    ("own", "link"),
    [("", "docs/operations/runbook.md#inputdrift"), ("https://wiki.example/a",) * 2],
)
def test_an_incident_links_to_the_runbook(model, own, link):
    model.apply(runbook=own)
    model.serve(3, age=1)
    assert model.incidents[0].status.runbook == link


def test_decay_that_joins_an_incident_is_reported():
    world = Retrained(triggers=[])
    world.warn(decayJoinedAt=world.now + timedelta(seconds=1))
    world.advance()
    assert [one.type for one in world.events] == ["incident_worsened", "incident_opened"]


def test_an_incident_from_before_an_upgrade_is_not_reported():
    world = Retrained(triggers=[])
    world.warn()
    world.advance(days=2)
    assert world.events == ()


@pytest.mark.parametrize("state", ["Failed", "Refused", "Interrupted", "Succeeded"])
def test_a_run_without_a_model_is_reported_once(state):
    world = Retrained()
    world.ask("now")
    world.advance()
    world.end_training(state, version=2 * (state == "Succeeded"))
    world.advance(minutes=5)
    expected = [] if state == "Succeeded" else [("training_failed", "now", state)]
    assert [(one.type, one.subject, one.reason) for one in world.events] == expected


def test_unreadable_inputs_are_reported_once_although_they_are_checked_again():
    world = Retrained(triggers=["NewData"])
    world.launcher.inputs = None
    for _ in range(4):
        world.advance(minutes=20)
    assert world.reasons == ["InputsUnreadable"]
    assert "rows.csv" in world.events[0].message


def test_exhausted_retraining_is_reported_after_its_last_run():
    world = Retrained(maxRunsPerIncident=1)
    world.open_incident("Decay")
    world.advance()
    world.end_training("Failed")
    assert world.reasons == ["Failed", "RetrainingExhausted"]


def test_many_failures_do_not_report_the_open_incident_again():
    world = Retrained(triggers=[])
    world.warn()
    for number in range(MAX_EVENTS + 2):
        world.ask(f"run-{number}", force=True)
        world.advance()
        world.end_training("Failed")
    assert (len(world.events), world.events[-1].type) == (MAX_EVENTS, "incident_opened")
