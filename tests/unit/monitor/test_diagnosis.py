"""Why an incident reports that the model got worse, with faults planted in its traffic."""

import numpy as np
import pytest
from sluice_core.api.modelmonitor import ColumnStatus
from sluice_ledger.errors import LedgerError
from sluice_ledger.monitoring import DocumentKind, LabelledAnswer
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.diagnosis import Diagnosis
from sluice_monitor.revision_reader import FAILED, NOT_ALLOWED, NOT_RECORDED
from support.kube.memory_api_server import MemoryApiServer
from support.monitor.recorded_traffic import Traffic, build_reference, draw, healthy

MARKUP = "<b>[red]Rio"


@pytest.fixture
def model(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        yield Traffic(MemoryApiServer(), ledger)


def new_city(frame, draws):
    frame["year"] += 15
    frame.loc[draws < 0.3, ["city", "flipped"]] = MARKUP, True


def harder_mix(frame, draws):
    frame.loc[draws < 0.9, "city"] = "Pune"


def other_outcomes(frame, _draws):
    frame["flipped"] = frame.city == "Lima"


def test_the_input_with_the_greatest_effect_is_first_and_not_the_one_that_moved_most(model):
    first, *_, advice = model.run(new_city)

    assert "of the added error comes from a changed mix of city" in first
    assert MARKUP in first
    assert advice.startswith("Retraining on recent rows is likely to help")
    assert model.status.inputs[0].name == model.incidents[-1].status.evidence[0].name == "city"
    assert model.condition("InputDrift").message.startswith("city has drifted")
    assert any(advice in one.message for one in model.status.events)


def test_retraining_does_not_help_with_more_of_the_rows_that_were_always_difficult(model):
    cause, advice = model.run(harder_mix)

    assert "changed mix of city" in cause
    assert advice.startswith("Retraining is unlikely to help")


def test_changed_outcomes_are_located_in_a_segment(model):
    cause, segment, _ = model.run(other_outcomes)

    assert cause.startswith("About 100% of the added error comes from changed outcomes: for")
    assert 'where city = "Lima":' in segment


def test_missing_values_are_to_be_fixed_at_their_source(model):
    def lose_spend(frame, draws):
        frame.loc[draws < 0.3, ["spend", "flipped"]] = np.nan, True

    assert model.run(lose_spend)[-1].endswith("Find out why spend is missing more often.")


def test_new_classes_are_named_without_recorded_inputs(model):
    def split_class(frame, draws):
        frame.loc[draws < 0.25, "label"] = "paused"

    cause, _, note = model.run(split_class, recorded=False)

    assert "comes from new classes" in cause
    assert ("'paused'" in cause, note) == (True, NOT_RECORDED)


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        (new_city, "changed outcomes or from the drift of year, city"),
        (harder_mix, "comes from a changed mix of inputs"),
        (other_outcomes, "changed outcomes: no checked input has drifted"),
    ],
)
def test_without_recording_the_predictions_separate_what_they_can(model, fault, expected):
    diagnosis = model.run(fault, recorded=False)

    assert [expected in one for one in diagnosis if one.startswith("About")] == [True]
    assert diagnosis[-1] == NOT_RECORDED


@pytest.mark.parametrize(
    ("code", "note"), [("Forbidden", NOT_ALLOWED), ("RejectedRequest", FAILED)]
)
def test_inputs_that_cannot_be_read_do_not_hide_the_alarm(tmp_path, code, note):
    class Restricted(SqliteLedger):
        def find_inputs(self, _deployment, _keys):
            raise LedgerError("refused", code=code)

    with Restricted(tmp_path / "ledger.db") as ledger:
        assert Traffic(MemoryApiServer(), ledger).run(other_outcomes, minutes=1)[-1] == note


def test_drift_without_decay_has_no_cause(model):
    def later(frame, _draws):
        frame["year"] += 15

    assert model.run(healthy) == ()
    assert model.run(later) == (
        "The labels so far prove no decay, so they give no reason to retrain.",
    )


@pytest.mark.parametrize("rows", [50, 1000])
def test_errors_that_are_spread_evenly_blame_no_input(model, rows):
    def flip(frame, draws):
        frame["flipped"] = draws < 0.6
        frame["spend"] *= 1.5

    text = " ".join(model.run(flip, rows=rows))

    assert ("comes from changed outcomes" in text) == (rows > 50)
    assert not any(word in text for word in ("changed mix", "concentrated", "ticket", "plan"))


def test_nothing_stored_names_a_personal_input_or_a_value_of_one_person(model):
    def plant(frame, draws):
        frame["income"] += 3 * (draws < 0.4)
        frame["flipped"] = draws < 0.4
        frame.loc[draws < 0.02, ["user", "city", "spend"]] = "ann", "Planted", 7.654321
        frame.loc[draws < 0.01, "label"] = "planted-label"

    diagnosis = model.run(plant)
    state = model.ledger.get_document(model.key(DocumentKind.STATE))
    stored = f"{model.incidents} {model.status} {state}"

    assert "new classes" in " ".join(diagnosis)
    assert "income" not in " ".join(diagnosis)
    assert not any(value in stored for value in ("Planted", "planted-label", "7.6543"))


def test_few_rows_of_a_harder_mix_are_not_called_changed_outcomes():
    reference, rng = build_reference(), np.random.default_rng(1)
    for _ in range(10):
        frame, said = draw(rng, 200, harder_mix)
        rows = zip(said.predicted, said.probability.max(axis=1), frame.label, strict=True)
        texts, _ = Diagnosis(
            reference=reference,
            holdout=reference.performance,
            answers=[
                LabelledAnswer(
                    prediction=str(one), confidence=sure, label=label, at=1, key=("r", 0)
                )
                for one, sure, label in rows
            ],
            columns=[ColumnStatus(name="city")],
            recorded={"city": frame.city.tolist()},
            new_categories={},
        ).explain()
        assert "of city" in texts[0]


def test_a_restarted_monitor_gives_the_same_diagnosis(model):
    before = model.run(other_outcomes, minutes=1)
    model.monitors = [model.start_monitor()]
    model.wait(2)

    assert model.incidents[-1].status.diagnosis == before != ()
