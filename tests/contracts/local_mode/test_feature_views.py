"""A model with a feature view, from training to a rolled-back change of the view."""

import json
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import sluice
import yaml
from sklearn.metrics import roc_auc_score
from sluice_client import Predictor
from sluice_components.project.load import load_project
from sluice_package.package import ModelPackage
from sluice_pipelines.runner import run_local
from support.eventually import eventually
from support.forking.steps import PreloadedRunner
from support.local.world import NAME, WATCHED_HALF, is_analysing_half, laptop_in

NOW = pd.Timestamp(datetime.now(UTC)).tz_localize(None).floor("s")
PROJECT = """\
name: loans
source: {path: orders.csv}
time: ordered_at
views:
- name: spending
  source: {path: payments.csv}
  key: {customer: customer_id}
  time: paid_at
  max_lag: 2h
  aggregates: [{name: spent, sum: amount, over: WINDOW}]
schema:
- {name: customer, type: string}
- {name: ordered_at, type: timestamp}
- {name: price, type: float}
- {name: spent, type: float}
- {name: late, type: integer}
target: {column: late}
features: {numeric: [price, spent]}
split: {method: stratified, holdout: 0.3}
estimator: {class: sklearn.linear_model.LogisticRegression}
acceptance: [{metric: roc_auc, minimum: 0.6}]
"""


def write_tables(folder):
    """An order is late if its customer spent much in the week before."""
    rng = np.random.default_rng(0)

    def draw(rows):
        ago = pd.to_timedelta(rng.integers(3600, 60 * 86_400, rows), unit="s")
        return [f"c{n}" for n in rng.integers(0, 30, rows)], NOW - ago, rng.integers(1, 100, rows)

    payments = pd.DataFrame(dict(zip(("customer_id", "paid_at", "amount"), draw(900), strict=True)))
    orders = pd.DataFrame(dict(zip(("customer", "ordered_at", "price"), draw(400), strict=True)))
    pairs = orders.reset_index().merge(payments, left_on="customer", right_on="customer_id")
    age = pairs["ordered_at"] - pairs["paid_at"]
    is_recent = (age > pd.Timedelta(0)) & (age <= pd.Timedelta("7D"))
    spent = pairs["amount"].where(is_recent, 0).groupby(pairs["index"]).sum()
    orders["late"] = (spent + rng.normal(0, 30, len(orders)) > spent.median()).astype(int)
    payments.to_csv(folder / "payments.csv", index=False)
    orders.to_csv(folder / "orders.csv", index=False)


def train(laptop, runner, window, **sections):
    base = laptop.folder / "project"
    text = PROJECT.replace("WINDOW", window) + yaml.safe_dump(sections)
    (base / "sluice.yaml").write_text(text)
    project, workspace = load_project(base / "sluice.yaml"), laptop.folder / "workspace"
    return run_local(project, base=base, workspace=workspace, runner=runner)


def predict_offline(laptop, result, row):
    """Return the confidence that batch prediction computes from the view's source."""
    rows, out = laptop.folder / "rows.csv", laptop.folder / "out.csv"
    pd.DataFrame([row]).to_csv(rows, index=False)
    words = (result.source, rows, "--output", out, "--base", laptop.folder / "project")
    laptop.sluice("predict", *map(str, words))
    return pytest.approx(pd.read_csv(out)["confidence"][0], rel=1e-5)


def score_on_holdout(laptop, champion, challenger):
    """Return the champion's AUC on the challenger's hold-out, with the champion's own features."""
    rows = pd.read_parquet(challenger.artifacts["holdout"])
    model = sluice.load_model(Path(champion.source), base=laptop.folder / "project")
    return roc_auc_score(rows["late"], model.predict(rows, probabilities=True)["probability_1"])


def test_a_changed_window_is_a_new_revision_that_can_be_rolled_back(tmp_path):
    (tmp_path / "project").mkdir()
    write_tables(tmp_path / "project")
    runner, row = PreloadedRunner(), {"customer": "c3", "price": 10.0}
    with laptop_in(tmp_path, in_process=True) as laptop:
        first = train(laptop, runner, "7d", serving_test={"duration": "1s"})
        document = laptop.document(tmp_path, **WATCHED_HALF)
        document["spec"]["model"] = {"uri": f"models:/{NAME}@challenger"}
        laptop.sluice("apply", "-f", laptop.write(document))
        stable = laptop.until_phase("Healthy")["stable"]
        expected = {stable: predict_offline(laptop, first, row)}

        typed = (f"--input={name}={value}" for name, value in row.items())
        (asked,) = json.loads(laptop.sluice("ask", NAME, *typed, "-o", "json"))
        assert (asked["confidence"], asked["unknown_entity"]) == (expected[stable], False)
        assert "(unknown entity)" in laptop.sluice("ask", NAME, "--input", "customer=new")
        assert "[UnknownField]" in laptop.run("ask", NAME, "--input", "spent=1").err
        replay = laptop.run("ask", NAME, str(tmp_path / "project" / "orders.csv"), "--rows", "1")
        assert (replay.code, "`sluice predict`" in replay.err) == (0, True)

        second = train(laptop, runner, "14d", champion={"metric": "roc_auc", "margin": 1})
        compared = ModelPackage.open(second.source).metrics["champion"]
        assert compared["champion_value"] == pytest.approx(score_on_holdout(laptop, first, second))
        views = [ModelPackage.open(one.source).views.views[0] for one in (first, second)]
        assert views[0].digest != views[1].digest
        candidate = laptop.until(is_analysing_half)["candidate"]
        expected[candidate] = predict_offline(laptop, second, row)
        assert expected[candidate] != expected[stable].expected

        with Predictor(f"http://127.0.0.1:{laptop.port}", NAME) as client:
            served = {}

            def serve():
                found = client.predict(row)
                served[found.revision] = found.confidence
                return len(served) == 2

            eventually(serve, within=30)
            assert served == expected

            laptop.sluice("rollout", "abort", NAME)
            laptop.until_phase("RolledBack")
            found = client.predict(row | {"spent": 1e6})
            assert (found.revision, found.confidence) == (stable, expected[stable])
        laptop.sluice("rollout", "explain", NAME)
