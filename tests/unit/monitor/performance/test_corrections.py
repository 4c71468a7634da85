"""Provisional and corrected labels, from a ledger to the monitor's state."""

import time
from dataclasses import replace
from datetime import timedelta

import numpy as np
import pytest
from sluice_ledger.records import ArmOutcomes
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.performance.check import PerformanceState
from sluice_monitor.performance.corrections import Corrections
from sluice_operator.local_mode.home import Home
from support.ledger.rows import answered, truth
from support.monitor.labelled_traffic import START, build_reference, classify, draw_numbers
from support.monitor.monitored_model import MonitoredModel

ROWS = 300
SWAP = {"0": "1", "1": "0"}


@pytest.fixture
def model(tmp_path):
    made = None

    def read_clock():
        return made.now.timestamp() if made else time.time()

    with SqliteLedger(tmp_path / "ledger.db", read_clock) as ledger:
        made = MonitoredModel(Home(root=tmp_path).objects, ledger)
        said, true = draw(made.rng, 5000, 0.1)
        holdout = build_reference(classify(0.1 + 0.8 * said, true), np.full(5000, START))
        made.put_reference(made.reference.model_copy(update={"performance": holdout.performance}))
        yield made


def draw(rng, rows, error):
    said = rng.random(rows) < 0.5
    return said, said ^ (rng.random(rows) < error)


def serve(model, first=lambda one: one, error=0.1):
    """Serve one minute, submit the `first` version of each label, and return the true labels."""
    said, true = draw(model.rng, ROWS, error)
    now = model.now.timestamp()
    ids = [f"{now}-{k}" for k in range(ROWS)]
    model.ledger.append_predictions(
        answered(one, model.revision, str(int(value)), at=now)
        for one, value in zip(ids, said, strict=True)
    )
    labels = [truth(one, str(int(value))) for one, value in zip(ids, true, strict=True)]
    model.ledger.append_labels(map(first, labels))
    model.serve(1, rows=ROWS)
    return labels


def correct(model, labels):
    model.ledger.append_labels(replace(one, correction=True) for one in labels)


def deny(label):
    return replace(label, label="0")


def swap(label):
    return replace(label, label=SWAP[label.label])


def describe(model):
    return model.status.state, model.condition("Decay").reason


@pytest.mark.parametrize("final_minutes", [0, 2])
def test_provisional_labels_are_unverified_before_and_after_their_correction(model, final_minutes):
    for _ in range(final_minutes):
        serve(model)
    labels = []
    for _ in range(4):
        correct(model, labels)
        labels = serve(model, deny)
        assert (describe(model), model.incidents) == (("Unverified", "ProvisionalLabels"), [])
    assert "once it is final" in model.status.message


def test_final_labels_are_evaluated_without_the_provisional_ones_before_them(model):
    correct(model, serve(model, deny))
    serve(model)
    assert (describe(model), model.incidents) == (("Unverified", "ProvisionalLabels"), [])
    model.now += timedelta(days=2)
    serve(model)
    assert model.condition("Decay").status == "False"


def test_correcting_wrong_labels_withdraws_their_alarm_after_a_restart(model):
    labels = serve(model, swap)
    assert model.condition("Decay").status == "True"
    correct(model, labels)
    model.monitors = [model.start_monitor()]
    model.serve(1)
    assert describe(model) == ("Unverified", "ProvisionalLabels")


def test_decay_with_a_few_corrections_is_an_alarm(model):
    for error in (0.1, 0.1, 0.4, 0.4, 0.4):
        correct(model, map(swap, serve(model, error=error)[:6]))
    assert describe(model) == ("Alarm", "Decayed")


@pytest.mark.parametrize(
    ("total", "wrong", "change"),
    [(1000, 150, -50), (1000, 250, 50), (900, 100, 0), (980, 150, -30), (1100, 300, 0)],
    ids=["removed", "added", "expired", "expired and removed", "unknown labels"],
)
def test_only_errors_that_missing_labels_cannot_explain_count_as_corrected(total, wrong, change):
    known = Corrections().add("v1", ArmOutcomes(total=1000, wrong=200, cursor=1))
    assert known.compare("v1", ArmOutcomes(total=total, wrong=wrong, cursor=2)).change == change


def test_a_state_of_an_earlier_release_has_no_corrections():
    saved = PerformanceState().model_dump_json(exclude={"corrections"})
    assert PerformanceState.model_validate_json(saved).corrections == Corrections()


def test_a_corrected_number_replaces_its_error_without_further_traffic(model):
    model.put_reference(build_reference(draw_numbers(model.rng, 5000), np.full(5000, START)))
    ids, now = [f"r{k}" for k in range(4)], model.now.timestamp()
    model.ledger.append_predictions(answered(one, model.revision, "20", at=now) for one in ids)
    model.ledger.append_labels(map(truth, ids, ("22", "22", "22", "2550")))
    model.wait(2)
    assert model.status.performance.measured[-1].value == 634
    correct(model, [truth(ids[-1], "25.50")])
    model.wait(15)
    assert [(one.rows, one.value) for one in model.status.performance.measured] == [(4, 2.875)]


def test_one_corrected_class_changes_the_accuracy(model):
    labels = serve(model, error=0)
    correct(model, map(swap, labels[:3]))
    model.wait(15)
    assert [(one.rows, one.value) for one in model.status.performance.measured] == [(ROWS, 0.99)]


def test_correcting_numbers_in_another_unit_ends_their_alarm(model):
    model.put_reference(build_reference(draw_numbers(model.rng, 5000), np.full(5000, START)))
    rows, now = draw_numbers(model.rng, 1000), model.now.timestamp()
    ids = [f"r{k}" for k in range(1000)]
    model.ledger.append_predictions(
        answered(one, model.revision, str(said), at=now)
        for one, said in zip(ids, rows.predicted, strict=True)
    )
    model.ledger.append_labels(map(truth, ids, map(str, 100 * rows.truth)))
    model.wait(2)
    assert model.condition("Decay").status == "True"
    correct(model, map(truth, ids, map(str, rows.truth)))
    model.wait(15)
    assert model.condition("Decay").status != "True"
