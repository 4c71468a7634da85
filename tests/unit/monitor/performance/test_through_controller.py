"""From labels and events in a ledger to conditions and incidents."""

import time
from uuid import uuid4

import pytest
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.server.metrics import MonitorCollector
from sluice_operator.local_mode.home import Home
from sluice_package.holdout import HoldoutPerformance
from sluice_package.objective import Objective
from sluice_package.segments import SegmentPerformance
from support.ledger.rows import answered, happened, truth
from support.monitor.monitored_model import MonitoredModel


@pytest.fixture
def model(tmp_path):
    made = None

    def read_clock():
        return made.now.timestamp() if made else time.time()

    with SqliteLedger(tmp_path / "ledger.db", read_clock) as ledger:
        kpis = [{"name": "purchase", "maturity": "30s"}]
        made = MonitoredModel(Home(root=tmp_path).objects, ledger, kpis=kpis)
        holdout = HoldoutPerformance.from_accuracy(0.9, 5000, None)
        made.put_reference(made.reference.model_copy(update={"performance": holdout}))
        yield made


def serve(model, minutes, wrong=30, sales=150, labels=300, **shifts):
    """300 predictions a minute. A sale is worth 20."""
    for _ in range(minutes):
        ids, now = [uuid4().hex for _ in range(labels)], model.now.timestamp()
        model.ledger.append_predictions(answered(one, model.revision, at=now) for one in ids)
        model.ledger.append_labels(truth(one, str(int(k >= wrong))) for k, one in enumerate(ids))
        model.ledger.append_events(happened(one, one, 20) for one in ids[:sales])
        model.serve(1, rows=300, **shifts)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("signal", "fault"), [("Decay", {"wrong": 150}), ("KpiDecline", {"sales": 0})]
)
def test_labels_and_events_open_an_incident_and_close_it(model, signal, fault):
    serve(model, 5)
    assert (model.condition(signal).status, model.incidents) == ("False", [])
    serve(model, 3, **fault)
    assert model.condition(signal).status == "True"
    assert [one.status.signals for one in model.incidents] == [(signal,)]
    serve(model, 8)
    assert (model.condition(signal).status, model.endings) == ("False", ["Recovered"])
    assert (model.status.performance.measured[-1].value, model.status.kpis[0].expected) == (0.9, 10)


@pytest.mark.parametrize(("wrong", "state"), [(8, "Unverified"), (40, "Suspected")])
def test_a_few_labels_that_are_mostly_wrong_are_suspected(model, wrong, state):
    serve(model, 1, wrong=wrong, labels=60)
    assert (model.status.state, model.incidents) == (state, [])
    assert model.condition("Decay").status == "Unknown"


def test_the_state_is_plainly_ok_only_once_labels_verify_the_quality(model):
    serve(model, 2, labels=0)
    assert model.status.state == "Ok"
    assert "quality is not verified" in model.status.message
    serve(model, 1, wrong=6, labels=60)
    assert model.status.state == "Unverified"
    assert model.condition("Decay").message in model.status.message
    serve(model, 2)
    assert model.status.state == "Ok"
    assert "quality is not verified" not in model.status.message


@pytest.mark.slow
def test_an_error_that_a_bad_day_may_explain_is_suspected_until_it_ends(model):
    stormy = {"correlations": ((0.2,) * 5,) * 2, "periods": (40, 8)}
    holdout = model.reference.performance.model_copy(update=stormy)
    model.put_reference(model.reference.model_copy(update={"performance": holdout}))
    serve(model, 2, wrong=90)
    assert (model.status.state, model.incidents) == ("Suspected", [])
    assert model.status.message == model.condition("Decay").message
    serve(model, 11)
    assert model.status.state == "Ok"


@pytest.mark.slow
def test_decay_of_one_segment_opens_an_incident_although_overall_accuracy_has_improved(model):
    holdout = SegmentPerformance(rows=1000, loss=0.1, capped_loss=0.1, variance=0.09)
    segments = {"town": dict.fromkeys(("Ulm", "Hof", "Rom"), holdout)}
    model.put_reference(model.reference.model_copy(update={"segments": segments}))

    def serve_towns(minutes, wrong):
        for _ in range(minutes):
            rows = {uuid4().hex: town for town in ["Hof"] * 60 + ["Rom"] + ["Ulm"] * 300}
            model.ledger.append_predictions(
                answered(
                    one,
                    model.revision,
                    at=model.now.timestamp(),
                    segments={f"{model.revision}/town": town, "candidate/town": "Ulm"},
                )
                for one, town in rows.items()
            )
            model.ledger.append_labels(truth(r, str(int(k >= wrong))) for k, r in enumerate(rows))
            model.serve(1, rows=len(rows))
        return [(one.segment, one.state) for one in model.status.segments]

    assert serve_towns(4, wrong=30) == [("Hof", "Alarm"), ("Rom", "Unproven"), ("Ulm", "Ok")]
    assert (model.status.state, model.condition("Decay").reason) == ("Alarm", "SegmentDecayed")
    assert (model.status.segments[0].measured, model.status.segments[0].expected) == (0.5, 0.9)
    assert "town=Hof" in model.status.message
    assert [cause.name for one in model.incidents for cause in one.status.causes] == ["town=Hof"]

    assert serve_towns(10, wrong=6) == [("Rom", "Unproven"), ("Ulm", "Ok"), ("Hof", "Ok")]
    assert (model.status.state, model.endings) == ("Ok", ["Recovered"])
    assert "town=Rom" in model.status.message


def read_decay_label(model):
    families = MonitorCollector(get_controller=lambda: model.monitors[0]).collect()
    (sample,) = next(one for one in families if one.name.endswith("incident")).samples
    return sample.labels["decay_joined"]


@pytest.mark.slow
def test_decay_reopens_an_acknowledged_incident_and_alerts_once_more(model):
    serve(model, 2, age=1)
    model.act("Acknowledge")
    assert read_decay_label(model) == ""
    serve(model, 2, wrong=200, age=1)
    status, label = model.incidents[0].status, read_decay_label(model)
    assert (model.endings, status.signals) == (["Open"], ("InputDrift", "Decay"))
    assert label == f"{status.decay_joined_at:%Y-%m-%dT%H:%M:%SZ}"
    assert status.summary.index("Accuracy") < status.summary.index("age")
    model.act("Acknowledge")
    serve(model, 2, wrong=250, age=1)
    assert (model.endings, read_decay_label(model)) == (["Acknowledged"], label)


def test_an_incident_that_opens_with_decay_alerts_only_once(model):
    serve(model, 3, wrong=200, age=1)
    assert (model.incidents[0].status.signals[0], read_decay_label(model)) == ("Decay", "")


@pytest.mark.slow
def test_small_losses_over_revisions_open_an_incident_that_names_the_anchor(model):
    for number, wrong in enumerate([90, 98, 106, 115, 125], start=2):
        model.promote(f"v{number}")
        holdout = HoldoutPerformance.from_accuracy(1 - wrong / 300, 50_000, None)
        model.put_reference(model.reference.model_copy(update={"performance": holdout}))
        serve(model, 5, wrong=wrong, sales=0)
    (incident,) = model.incidents
    assert [one.name for one in incident.status.causes] == ["accuracy since v2"]
    assert all(figure in incident.status.summary for figure in ("58.33%", "70.00%"))


@pytest.mark.slow
def test_an_incident_of_a_weighted_objective_closes_without_a_claim_of_no_decay(model):
    holdout = HoldoutPerformance.from_accuracy(0.9, 5000, None)
    known = {"performance": holdout, "objective": Objective(goal="classify", weight="amount")}
    model.put_reference(model.reference.model_copy(update=known))
    serve(model, 3, wrong=150)
    assert model.condition("Decay").status == "True"
    serve(model, 8)
    assert (model.condition("Decay").reason, model.endings) == ("WeightsNotJudged", ["Recovered"])


def test_copies_of_a_few_unlucky_rows_raise_no_alarm(model):
    rows, now = [(uuid4().hex, k % 20) for k in range(2000)], model.now.timestamp()
    model.ledger.append_predictions(
        answered(one, model.revision, at=now, confidence=0.8 + k / 100) for one, k in rows
    )
    model.ledger.append_labels(truth(one, str(int(k >= 5))) for one, k in rows)
    model.serve(2, rows=1000)
    assert (model.condition("Decay").reason, model.incidents) == ("RepeatedRows", [])
