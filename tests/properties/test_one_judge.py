"""On the same rows, no caller of the judge reports Safe where another reports Harm."""

import pickle
from contextlib import closing

import numpy as np
import pandas as pd
import pytest
import yaml
from scipy.special import expit
from sluice.services.policy.default_policy import build_quality_gate
from sluice_components.evaluate.champion import (
    Challenger,
    ChampionPackage,
    compare_import,
    compare_with_champion,
)
from sluice_components.project.checks import Champion
from sluice_judge.table_verdict import compare_table
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_operator.rollout.model_interface import ObjectiveInterface
from sluice_operator.rollout.objective import convert_objective
from sluice_package.objective import read_objective
from support.models.stages import build_project, run_stages
from support.rollout.backtests import BacktestRollout, build_rows

INPUTS = ["a", "b"]


def draw(goal, count, random):
    rows = pd.DataFrame(random.normal(size=(count, 2)), columns=INPUTS)
    if goal == "amount":
        return rows.assign(y=rows["a"] + random.normal(size=count))
    odds = 3 * rows["a"] - 3 * (goal == "detect")
    return rows.assign(y=np.where(random.random(count) < expit(odds), "late", "early"))


def judge_everywhere(package, damage, table, ledger):
    """Return each caller's verdict on a copy of the model that relies on a useless input."""
    models = [pickle.loads(package.read("model.pkl")) for _ in range(2)]
    weights = models[1][-1].coef_.reshape(-1)
    weights[:] = weights[0] * np.cos(damage), weights[0] * np.sin(damage)
    inputs, truth = table[INPUTS], table["y"].to_numpy()
    scores = [m.predict_proba(inputs).max(axis=1) for m in models if package.contract.classes]
    rows = build_rows(truth, *(one.predict(inputs) for one in models), scores=scores or None)
    new = Challenger(model=models[1], frame=table, inputs=inputs, truth=truth)
    objective = convert_objective(ObjectiveInterface(**read_objective(package).model_dump()))
    gate = yaml.safe_load(f"{{{build_quality_gate(package).fields}}}")
    backtest = BacktestRollout(ledger, gate, objective)
    backtest.begin(rows)
    shadow = BacktestRollout(ledger, gate, objective, source=None)
    shadow.begin(rows, delay=0)
    for _ in range(4):
        shadow.advance(len(table) // 4)
    seen = {
        state.evidence.verdict.value
        for one in shadow.passes
        if (state := one.decision.status.gates.get("quality"))
    }
    return {
        "training": compare_with_champion(
            ChampionPackage(folder=package.folder), Champion(), new, 0
        ).verdict,
        "import": compare_import(new, package).verdict,
        "backtest": backtest.submit(rows).verdict,
        "shadow": min(seen - {"Inconclusive"}, default="Inconclusive"),
        "compare": compare_table(rows.build_table(rows.stable), objective).verdict,
    }


@pytest.mark.parametrize("goal", ["classify", "detect", "score", "amount"])
def test_no_caller_reports_safe_where_another_reports_harm(tmp_path, goal):
    random = np.random.default_rng(0)
    past, kind = draw(goal, 3000, random), "Ridge" if goal == "amount" else "LogisticRegression"
    sections = {"objective": {"goal": goal}, "estimator": {"class": f"sklearn.linear_model.{kind}"}}
    package = run_stages(build_project(past, "y", **sections), past, tmp_path)
    found = []
    for damage in (0.02, *random.uniform(0.1, 0.45, 6), 1):
        with closing(open_ledger(sqlite_url(tmp_path / f"{damage}.db"))) as ledger:
            found.append(judge_everywhere(package, damage, draw(goal, 3500, random), ledger))

    assert [one for one in found if {"Safe", "Harm"} <= set(one.values())] == []
    assert found[0] == dict.fromkeys(found[0], "Safe")
    assert found[-1] == dict.fromkeys(found[0], "Harm")
