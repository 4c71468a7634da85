"""Labels that arrive after later releases."""

import json
from datetime import timedelta
from uuid import uuid4

import numpy as np
import pytest
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_package.holdout import HoldoutPerformance
from support.kube.memory_api_server import MemoryApiServer
from support.ledger.rows import answered, truth
from support.monitor.labelled_traffic import Watch, build_reference, draw_classes
from support.monitor.monitored_model import NAME, MonitoredModel

DAY = 86_400.0


class Releases(MonitoredModel):
    """Each release serves 400 rows, whose labels are submitted separately."""

    def __init__(self, ledger):
        super().__init__(MemoryApiServer(), ledger, maxAge="0s")
        self.served = {}

    def release(self, *revisions, accuracy=0.9, suffix=""):
        for revision in revisions:
            self.promote(revision)
            holdout = HoldoutPerformance.from_accuracy(accuracy, 5000, None)
            self.put_reference(self.reference.model_copy(update={"performance": holdout}))
            ids, now = [uuid4().hex for _ in range(400)], self.now.timestamp()
            self.ledger.append_predictions(answered(one, revision + suffix, at=now) for one in ids)
            self.served[revision] = ids
            self.serve(1, rows=400)

    def label(self, revision, wrong, rows=400):
        ids, self.served[revision] = self.served[revision][:rows], self.served[revision][rows:]
        self.ledger.append_labels(truth(one, str(int(k >= wrong))) for k, one in enumerate(ids))
        self.wait(3)

    @property
    def earlier(self):
        return [(one.revision, one.state, one.labels) for one in self.status.earlier_revisions]


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        yield Releases(ledger)


@pytest.mark.parametrize("suffix", ["", ".batch"])
def test_decay_is_found_after_several_releases_and_names_both_models(model, suffix):
    model.release("v1", "v2", "v3", suffix=suffix)
    model.label("v1", wrong=200)
    (incident,) = model.incidents
    assert (incident.spec.revision, incident.status.severity) == ("v3", "warning")
    assert model.condition("Decay").reason == "EarlierRevisionDecayed"
    assert all(one in model.status.message for one in ("of churn/1", "churn/3 may", "50.00%"))
    assert (model.earlier, model.status.performance.measured) == ([("v1", "Alarm", 400)], ())


def test_each_revision_is_compared_with_its_own_holdout(model):
    model.release("v1", accuracy=0.5)
    model.release("v2")
    model.label("v1", wrong=200)
    assert (model.status.state, model.earlier, model.incidents) == ("Ok", [("v1", "Ok", 400)], [])
    assert "not verified" in model.status.message


@pytest.mark.parametrize("healthy", ["v2", "v3"])
def test_enough_good_labels_of_a_later_revision_end_the_incident(model, healthy):
    model.release("v1", "v2", "v3")
    model.label("v1", wrong=200)
    model.label(healthy, wrong=10, rows=100)
    assert model.status.state == "Alarm"
    model.label(healthy, wrong=30)
    model.wait(5)
    assert (model.status.state, model.endings) == ("Ok", ["Recovered"])
    assert model.earlier[-1] == ("v1", "Alarm", 400)


def test_a_decay_is_reported_once_unless_the_model_that_followed_it_decays_too(model):
    model.release("v1", "v2")
    model.label("v1", wrong=200)
    model.release("v3", "v4")
    model.label("v2", wrong=200)
    assert (model.status.state, model.endings) == ("Unverified", ["Replaced"])
    model.label("v3", wrong=200)
    assert (model.status.state, model.endings) == ("Alarm", ["Replaced", "Open"])


def test_the_replacement_of_a_decayed_model_opens_no_incident(model):
    model.release("v1")
    model.label("v1", wrong=200)
    model.release("v2")
    assert (model.status.state, model.endings) == ("Unverified", ["Replaced"])


def test_an_undone_revision_is_listed_but_says_nothing_about_others(model):
    model.release("v1", "v2", "v1", "v3")
    model.label("v2", wrong=200)
    assert (model.status.state, model.earlier) == ("Ok", [("v2", "Alarm", 400)])


def test_closing_the_incident_does_not_hide_the_stable_revisions_own_decay(model):
    model.release("v1", "v2")
    model.label("v1", wrong=200)
    model.act("Close")
    model.label("v2", wrong=200)
    assert model.endings == ["Dismissed", "Open"]


def test_restarted_and_concurrent_monitors_count_each_label_once(model):
    model.release("v1", "v2")
    for _ in range(4):
        model.monitors = [model.monitors[-1], model.start_monitor()]
        model.label("v1", wrong=60, rows=100)
    assert (model.earlier, model.endings) == ([("v1", "Alarm", 400)], ["Open"])


def test_late_labels_establish_the_anchor_of_later_revisions(model):
    model.release("v1")
    model.release("v2", "v3", accuracy=0.6)
    model.label("v1", wrong=40)
    model.label("v2", wrong=160)
    assert model.status.state == "Alarm"
    assert "90.00% on the hold-out of v1" in model.status.message


def test_a_checkpoint_without_earlier_revisions_gets_them_from_the_history(model):
    model.monitors = []
    model.release("v1", "v2", "v3")
    body, at = model.api.get(MODEL_DEPLOYMENT, "default", NAME), f"{model.now:%FT%TZ}"
    history = [
        {"revision": {"name": r}, "outcome": "Promoted", "endedAt": at} for r in model.served
    ]
    status = body["status"] | {"history": history}
    model.api.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})
    old = {"uid": body["metadata"]["uid"], "revision": "v3", "since": at}
    model.ledger.put_document(model.key(DocumentKind.STATE), json.dumps(old))
    model.monitors = [model.start_monitor()]
    model.label("v1", wrong=200)
    assert (model.earlier, model.endings) == ([("v1", "Alarm", 400)], ["Open"])


def test_the_checkpoint_of_a_long_replaced_revision_is_deleted(model):
    model.release("v1", "v2")
    key = DocumentKey(kind=DocumentKind.STATE, deployment=NAME, name="default.v1")
    assert model.ledger.get_document(key)
    model.now += timedelta(days=401)
    model.serve(1)
    assert model.ledger.get_document(key) is None


def test_labels_that_wait_for_slow_outcomes_are_evaluated_as_successors_get_theirs(model):
    model.release("v1")
    early = model.served["v1"]
    model.now += timedelta(hours=1)
    model.release("v1", "v2")
    model.ledger.append_labels(truth(one, "0") for one in early[:200])
    model.label("v1", wrong=200, rows=200)
    model.ledger.append_labels(truth(one, "1") for one in early[200:])
    model.label("v1", wrong=0, rows=190)
    assert model.earlier == [("v1", "Unproven", 790)]
    model.now += timedelta(hours=6)
    model.release("v3")
    model.label("v3", wrong=1, rows=10)
    model.serve(3)
    assert model.earlier == [("v1", "Alarm", 790)]


def test_a_decay_is_not_mistaken_for_errors_that_are_reported_sooner():
    rng = np.random.default_rng(0)
    watch, due = Watch(build_reference(draw_classes(rng, 5000))), [[] for _ in range(50)]
    for week in range(14):
        for one in watch.answer(draw_classes(rng, 1500, flipped=0.6 * (week >= 6)), 7 * DAY):
            due[week + rng.integers(4, 13)].append(one)
        watch.label(due[week])
    assert watch.state.labels.wait == 0
    assert watch.report().findings[0].reason == "Decayed"
