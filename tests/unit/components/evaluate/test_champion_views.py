"""A champion is compared with its own definition of a feature."""

from dataclasses import replace

import pandas as pd
import pytest
from sklearn.metrics import accuracy_score
from sluice_components.evaluate.champion import (
    Challenger,
    ChampionPackage,
    History,
    compare_with_champion,
)
from sluice_components.evaluation_report import ChampionResult
from sluice_components.holdout_predictions import class_texts
from sluice_components.model_inputs import select_inputs
from sluice_components.project.checks import Champion
from sluice_features.definition import identify_view
from sluice_package.seal import finish_package
from support.messages import assert_message
from support.models.packages import LOAN_COLUMNS, TARGET, loan_model, loans
from support.models.view_packages import DEBTS, change_window, debt_package

RULE = Champion(metric="accuracy", margin=0.05)
NAMES = [column.name for column in LOAN_COLUMNS.columns]
LOANS = loans(400, seed=8).assign(customer=range(400), asked_at=pd.Timestamp("2024-01-02"))
MODEL = loan_model()
ACCURACY = accuracy_score(LOANS[TARGET], MODEL.predict(LOANS[NAMES]))


@pytest.fixture
def champion(tmp_path):
    events = {"customer_id": LOANS["customer"], "at": "2024-01-01T12:00", "owed": LOANS["amount"]}
    pd.DataFrame(events).to_csv(tmp_path / "debts.csv", index=False)
    debt_package(tmp_path / "model")
    (tmp_path / "model" / "sluice/lineage.json").write_text("{}")
    finish_package(tmp_path / "model")
    return ChampionPackage(folder=tmp_path / "model", base=str(tmp_path))


def build_challenger(rows, *specs):
    return Challenger(
        model=MODEL,
        frame=rows,
        inputs=select_inputs(LOANS, NAMES),
        truth=class_texts(LOANS[TARGET].to_numpy()),
        views=tuple(identify_view(spec, "asked_at") for spec in specs),
    )


CHANGED = build_challenger(LOANS.assign(amount=1e6), change_window(hours=1))


@pytest.mark.parametrize(
    "challenger",
    [CHANGED, build_challenger(LOANS.drop(columns="amount"))],
    ids=["changed", "removed"],
)
def test_a_feature_that_the_new_model_defines_otherwise_is_computed_again(champion, challenger):
    assert compare_with_champion(champion, RULE, challenger, 7).champion_value == ACCURACY


@pytest.mark.slow
def test_a_champion_that_is_fitted_again_also_learns_its_own_feature(champion):
    history = History(train=CHANGED.frame, target=TARGET, holdout_digest="new", has_time=True)
    rule = Champion(metric="accuracy", reject="worse")
    found = compare_with_champion(champion, rule, replace(CHANGED, history=history), 7)
    assert found.basis is not None
    assert found.champion_value == pytest.approx(ACCURACY, abs=0.03)


def test_only_a_changed_view_needs_its_source(champion, tmp_path):
    (tmp_path / "debts.csv").unlink()
    same = build_challenger(LOANS, DEBTS)
    assert compare_with_champion(champion, RULE, same, 7).champion_value == ACCURACY
    found = compare_with_champion(champion, RULE, CHANGED, 7)
    assert found.standing is ChampionResult.NOT_COMPARABLE
    assert_message(found.reason, "debts.csv")


def test_a_champion_whose_key_is_gone_is_not_comparable(champion):
    challenger = build_challenger(LOANS.drop(columns="customer"))
    assert_message(compare_with_champion(champion, RULE, challenger, 7).reason, "customer")


def test_a_champion_that_reads_times_in_another_zone_is_not_comparable(champion):
    found = compare_with_champion(champion, RULE, replace(CHANGED, timezone="Asia/Tokyo"), 7)
    assert (found.standing, "Asia/Tokyo" in found.reason) == (ChampionResult.NOT_COMPARABLE, True)
