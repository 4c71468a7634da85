"""Comparison of a new model with the current champion."""

import pickle
from dataclasses import replace
from pathlib import Path

import pytest
from sluice_components.evaluate.champion import Challenger, ChampionPackage, compare_with_champion
from sluice_components.evaluation_report import ChampionResult
from sluice_components.holdout_predictions import class_texts
from sluice_components.model_inputs import select_inputs, select_target
from sluice_components.project.checks import Champion
from sluice_components.project.metrics import Metric
from sluice_package.contract import Contract
from sluice_package.objective import Objective
from sluice_package.package import ModelPackage
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_package.seal import seal
from support.data.training_rows import FEATURES, TARGET, estimator, fitted, trips
from support.messages import assert_message

DECIMAL = r"\d+\.\d+"
RULE = Champion(metric=Metric.ACCURACY, margin=0.05, confidence=0.95)
GUESS = estimator("dummy.DummyClassifier", strategy="prior")


def sealed(folder: Path, model: object, columns=("distance", "hour", "carrier")) -> Path:
    """Build a minimal package around a model that can be verified and loaded."""
    types = {"carrier": ColumnType.STRING}
    schema = Schema(
        columns=tuple(
            Column(name=name, type=types.get(name, ColumnType.FLOAT), nullable=True)
            for name in columns
        )
    )
    contract = Contract(input=schema, target=TARGET, classes=("0", "1"))
    folder.mkdir()
    (folder / "MLmodel").write_text("flavors: {}\n")
    (folder / "model.pkl").write_bytes(pickle.dumps(model))
    rows = trips().rename(columns={"id": "weight"})
    rows[TARGET] = rows[TARGET].astype("str")
    profile = profile_frame(rows, contract.profiled)
    seal(folder, contract=contract, profile=profile, lineage={}, metrics={}, card="card")
    return folder


def exam(learner=None) -> Challenger:
    """Train a challenger on some trips, with 2000 others as its hold-out."""
    frame = trips(2000, seed=9)
    return Challenger(
        model=fitted(trips(1500), learner).model,
        frame=frame,
        inputs=select_inputs(frame, FEATURES.names),
        truth=class_texts(select_target(frame, TARGET)),
    )


def test_without_a_rule_nothing_is_compared():
    assert compare_with_champion(None, None, exam(), 7).standing is ChampionResult.NOT_ASKED


def test_without_a_champion_the_comparison_passes():
    comparison = compare_with_champion(None, RULE, exam(), 7)
    assert comparison.standing is ChampionResult.NO_CHAMPION
    assert comparison.passed
    assert_message(comparison.reason)


# recall is excluded, because always predicting yes has unbeatable recall
@pytest.mark.parametrize("metric", [m for m in Metric if m is not Metric.RECALL], ids=str)
def test_a_model_that_beats_the_champion_passes_in_every_metric(tmp_path, metric):
    champion = sealed(tmp_path / "champion", fitted(trips(300), GUESS).model)
    rule = RULE.model_copy(update={"metric": metric})
    new = replace(exam(), objective=Objective(goal="classify", custom_loss="prediction != label"))
    comparison = compare_with_champion(ChampionPackage(folder=champion), rule, new, 7)
    assert comparison.standing is ChampionResult.NOT_WORSE
    assert comparison.difference > 0
    assert comparison.low > -rule.margin


def test_a_worse_model_is_not_proven_to_be_as_good(tmp_path):
    champion = sealed(tmp_path / "champion", fitted(trips(1500)).model)
    comparison = compare_with_champion(ChampionPackage(folder=champion), RULE, exam(GUESS), 7)
    assert comparison.standing is ChampionResult.NOT_PROVEN
    assert not comparison.passed
    assert comparison.low < -RULE.margin
    assert_message(comparison.reason, "champion.margin", mask=[DECIMAL])


def test_the_same_model_passes_with_a_margin_and_not_without(tmp_path):
    champion = sealed(tmp_path / "champion", fitted(trips(1500)).model)
    assert compare_with_champion(ChampionPackage(folder=champion), RULE, exam(), 7).passed
    strict = RULE.model_copy(update={"margin": 0.0})
    assert not compare_with_champion(ChampionPackage(folder=champion), strict, exam(), 7).passed


def test_a_champion_is_not_given_pseudonyms_instead_of_raw_values(tmp_path):
    champion = sealed(tmp_path / "champion", fitted(trips(300)).model)
    challenger = replace(exam(), replaced=("carrier",))
    comparison = compare_with_champion(ChampionPackage(folder=champion), RULE, challenger, 7)
    assert not comparison.passed
    assert "needs the raw values of 'carrier'" in comparison.reason


def test_a_champion_that_needs_another_column_is_not_comparable(tmp_path):
    champion = sealed(
        tmp_path / "champion", fitted(trips()).model, ("distance", "hour", "carrier", "weight")
    )
    comparison = compare_with_champion(ChampionPackage(folder=champion), RULE, exam(), 7)
    assert comparison.standing is ChampionResult.NOT_COMPARABLE
    assert not comparison.passed
    assert_message(comparison.reason, "'weight'")


def test_a_modified_champion_is_never_unpickled(tmp_path):
    champion = sealed(tmp_path / "champion", fitted(trips()).model)
    (champion / "model.pkl").write_bytes(b"cos\nsystem\n(S'false'\ntR.")
    comparison = compare_with_champion(ChampionPackage(folder=champion), RULE, exam(), 7)
    assert comparison.standing is ChampionResult.NOT_COMPARABLE
    assert "model.pkl" in comparison.reason


def test_a_substituted_champion_package_is_never_unpickled(tmp_path):
    registered = ModelPackage.open(sealed(tmp_path / "registered", fitted(trips()).model)).digest
    other = sealed(tmp_path / "other", Tripwire(tmp_path / "unpickled"))

    comparison = compare_with_champion(
        ChampionPackage(folder=other, digest=registered), RULE, exam(), 7
    )

    assert comparison.standing is ChampionResult.NOT_COMPARABLE
    assert_message(comparison.reason, registered, mask=[r"sha256:[0-9a-f]+"])
    assert not (tmp_path / "unpickled").exists()


class Tripwire:
    """Create a file when unpickled."""

    def __init__(self, file):
        self.file = file

    def __reduce__(self):
        return Path.touch, (self.file,)
