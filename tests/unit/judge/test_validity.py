"""Rows that favour a worse candidate prove no safety, in a table or on live traffic."""

from dataclasses import replace

import numpy as np
import pytest
from sluice_core.api.load import parse, parse_documents
from sluice_core.errors import SpecError
from sluice_core.tally import ModelObjective
from sluice_judge.compare.default_gates import run_default_gates
from sluice_judge.table_verdict import compare_table
from sluice_judge.tables import PairTable
from sluice_judge.validity.flaws import list_flaws
from sluice_judge.validity.rows import LabelledRows, count_distinct, mix_keys
from sluice_judge.verdict import explain
from support.log_only import build_manifest
from support.shadow_labels import open_gate

ROWS = 2400
AMOUNT, CLASSIFY = ModelObjective(goal="amount", loss="absolute"), ModelObjective(goal="classify")
BINARY = ModelObjective(goal="classify", positive="b")
ERROR = {"metric": "MeanAbsoluteError", "margin": "0.05"}
SPLIT = ERROR | {"comparison": "Relative", "margin": "1.2", "labels": {"maturity": "10s"}}
SAFE, NAMES = ("Safe", None), np.array(["a", "b", "c"], dtype=object)
UNITS = {
    "cents": lambda y: y * 100,
    "thousands": lambda y: y / 1000,
    "kelvin": lambda y: y + 273,
    "pounds": lambda y: y * 2.2,
    "partly-cents": lambda y: np.where(np.arange(len(y)) % 8, y, y * 100),
}


def draw_amounts(error=0.0, mean=60):
    rng = np.random.default_rng(0)
    labels = rng.normal(mean, 10, ROWS)
    stable = labels + rng.normal(0, 1, ROWS)
    return labels, stable, stable + error * rng.normal(size=ROWS)


def draw_scores(rows, leaves=None):
    """Return labels, and the outputs of two equal classifiers."""
    rng = np.random.default_rng(1)
    chance = rng.random(rows) if leaves is None else rng.choice(rng.random(leaves), rows)
    predictions, confidences = NAMES[(chance > 0.5) * 1], np.maximum(chance, 1 - chance)
    return NAMES[(rng.random(rows) < chance) * 1], predictions, predictions, [confidences] * 2


def build_table(labels, stable, candidate, confidences=None):
    return PairTable(
        labels=labels,
        predictions=np.stack((stable, candidate)),
        confidences=np.array(confidences or np.full((2, len(labels)), np.nan)),
        hashes=np.arange(len(labels), dtype=np.uint64),
    )


@pytest.mark.parametrize("unit", UNITS)
def test_labels_in_another_unit_are_a_flaw(unit):
    labels, *outputs = draw_amounts(error=3)
    table = build_table(UNITS[unit](labels), *outputs)
    assert [one.concern for one in list_flaws(table, AMOUNT)] == ["OtherUnit"]
    assert compare_table(table, AMOUNT).verdict != "Safe"


@pytest.mark.parametrize("factor", [1, 100])
@pytest.mark.parametrize("is_signed", [False, True])
def test_a_weak_model_of_signed_or_rare_amounts_fits_only_its_own_unit(is_signed, factor):
    rng = np.random.default_rng(0)
    chance = rng.beta(0.3, 10, 20_000)
    mean = rng.normal(0, 0.2, len(chance)) if is_signed else 50 * chance
    labels = rng.normal(mean, 2) if is_signed else 50.0 * (rng.random(len(chance)) < chance)
    flaws = list_flaws(build_table(factor * labels, mean, mean), replace(AMOUNT, loss="squared"))
    assert [one.concern for one in flaws] == ["OtherUnit"] * (factor > 1)


@pytest.mark.parametrize("gate", [ERROR, SPLIT], ids=["shadow", "canary"])
def test_live_labels_in_cents_withhold_safety(tmp_path, gate):
    labels, *outputs = draw_amounts(error=8)
    with open_gate(tmp_path, AMOUNT, **gate) as live:
        assert live.judge(100 * labels, *outputs) == ("Inconclusive", "OtherUnit")
        live.restart()
        assert live.poll() == ("Inconclusive", "OtherUnit")
        live.status = replace(live.status, accepted=("quality/OtherUnit",))
        assert live.poll() == SAFE


@pytest.mark.parametrize("gate", [ERROR, SPLIT], ids=["shadow", "canary"])
@pytest.mark.parametrize("drift", [0, 500])
def test_a_good_candidate_is_safe_even_if_stable_has_decayed(tmp_path, gate, drift):
    labels, stable, candidate = draw_amounts()
    with open_gate(tmp_path, AMOUNT, **gate) as live:
        assert live.judge(labels, stable + drift, candidate) == SAFE


def test_corrected_labels_remove_the_doubt(tmp_path):
    labels, *outputs = draw_amounts()
    with open_gate(tmp_path, AMOUNT, **ERROR, labels={"maturity": "10s"}) as live:
        assert live.judge(100 * labels, *outputs)[1] == "OtherUnit"
        live.label(range(ROWS), labels, correction=True)
        assert live.poll() == SAFE


def test_shifted_class_codes_withhold_safety(tmp_path):
    rng = np.random.default_rng(0)
    truth = rng.integers(3, size=ROWS)
    stable, candidate = (NAMES[(truth + (rng.random(ROWS) < one)) % 3] for one in (0.05, 0.2))
    with open_gate(tmp_path, CLASSIFY, metric="Accuracy", margin="0.02") as live:
        found = live.judge(NAMES[(truth + 1) % 3], stable, candidate)
    assert found == ("Inconclusive", "UnrelatedLabels")


@pytest.mark.parametrize(("rows", "verdict"), [(24, "Inconclusive"), (ROWS, "Safe")])
def test_copies_of_a_row_count_once_in_a_shadow(tmp_path, rows, verdict):
    columns = (np.tile(one, ROWS // rows) for one in draw_scores(rows))
    with open_gate(tmp_path, BINARY, metric="Accuracy", margin="0.02") as live:
        assert live.judge(*columns) == (verdict, None)
        assert ("are copies" in explain(live.state.test, live.state.evidence)) == (rows < ROWS)


@pytest.mark.parametrize(
    ("rows", "labels", "margin", "verdict"),
    [
        (24, ROWS, "0.3", "Inconclusive"),
        (120, ROWS, "0.01", "Inconclusive"),
        (120, ROWS // 4, "0.01", "Inconclusive"),
        (ROWS // 2, ROWS, "0.01", "Safe"),
    ],
)
def test_copies_count_once_in_a_proof_without_labels(tmp_path, rows, labels, margin, verdict):
    truth, *outputs = (np.tile(one, ROWS // rows) for one in draw_scores(rows))
    with open_gate(tmp_path, BINARY, metric="Accuracy", margin=margin) as live:
        live.label(live.send(*outputs)[:labels], truth[:labels])
        assert [live.poll(700)[0] for _ in range(2)] == [verdict] * 2


@pytest.mark.parametrize(("rows", "verdict"), [(120, "Inconclusive"), (ROWS // 2, "Safe")])
def test_grouped_copies_count_once_in_a_table(rows, verdict):
    table = build_table(*draw_scores(rows))
    names = ("labels", "predictions", "confidences", "hashes")
    copied = {one: np.tile(getattr(table, one), ROWS // rows) for one in names}
    table = PairTable(**copied, groups=mix_keys(copied["hashes"] + 1), repeats=ROWS / rows)
    assert run_default_gates(table, BINARY, 0.01).verdict == verdict


def test_copies_of_a_row_count_once_in_a_canary(tmp_path):
    columns = (np.tile(one[:15], ROWS // 15) for one in draw_amounts())
    with open_gate(tmp_path, AMOUNT, **SPLIT) as live:
        assert live.judge(*columns) == ("Inconclusive", "RepeatedRows")


@pytest.mark.parametrize("rows", [1, 3, 600])
def test_copies_of_a_few_amounts_count_as_those(rows):
    labels, stable, _ = (np.tile(one[:rows], ROWS // rows) for one in draw_amounts())
    assert count_distinct([LabelledRows(labels, stable, labels * np.nan)]) == rows


@pytest.mark.parametrize("leaves", [2, 16, 200, 2000])
def test_equal_outputs_of_a_tree_are_no_copies(leaves):
    labels, predictions, _, (confidences, _) = draw_scores(6000, leaves)
    assert not count_distinct([LabelledRows(labels, predictions, confidences)])


@pytest.mark.parametrize(("recall", "found"), [(1, SAFE), (0.2, ("Inconclusive", "CommonClass"))])
def test_detecting_the_common_class_needs_safety_for_the_other(tmp_path, recall, found):
    rng = np.random.default_rng(0)
    is_rare, luck = rng.random(ROWS) < 0.08, rng.random(ROWS)
    labels, stable, candidate = (NAMES[1 - is_rare * (luck < one)] for one in (1, 1, recall))
    with open_gate(tmp_path, replace(BINARY, goal="detect"), metric="Detection") as live:
        assert live.judge(labels, stable, candidate) == found


@pytest.mark.parametrize(("error", "found"), [(0, SAFE), (5, ("Inconclusive", "UnlabelledDays"))])
def test_a_shadow_waits_for_the_labels_of_days_on_which_the_models_differ(tmp_path, error, found):
    with open_gate(tmp_path, AMOUNT, **ERROR) as live:
        live.judge(*draw_amounts())
        live.now += 86_400
        live.send(*(one[:300] for one in draw_amounts(error)[1:]))
        assert live.poll() == found


def test_a_manifest_of_a_detector_names_its_class_but_a_stored_one_still_opens():
    model = {"response": {"classes": ["spam", "ham"]}, "objective": {"goal": "detect"}}
    assert parse(build_manifest(model=model))
    with pytest.raises(SpecError, match=r"response\.positive"):
        parse_documents([build_manifest(model=model)])
