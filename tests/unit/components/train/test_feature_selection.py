"""Training drops uninformative columns with a reason. Package and comparison use the rest."""

import pickle
from html import unescape

import numpy as np
import pandas as pd
import pytest
from sluice_components.dataset import write_frame
from sluice_components.errors import TrainingError
from sluice_components.evaluate.stage import evaluate_plain
from sluice_components.evaluation_report import ChampionResult, FeatureSelection
from sluice_components.package.stage import package_plain
from sluice_components.parameter import unpack
from sluice_components.project.config import as_parameter
from sluice_components.project.features import Features, OwnFunction
from sluice_components.train.stage import drop_features, train_plain
from sluice_package.package import ModelPackage
from sluice_pipelines.arguments import build_arguments
from support.data.training_rows import TARGET, estimator, trips
from support.messages import assert_message, raises
from support.models.package_making import RAW, trip_project

SCORE = r"[-+]?\d+(\.\d+)?(e-\d+)?"
LINEAR = estimator(max_iter=300)
NUMBERS = ("distance", "miles", "hour", "noise", "empty")
CATEGORIES = ("carrier", "airline", "country", "side")


def wide_trips(rows=1500, seed=5):
    """Return trips with extra columns that add no information."""
    frame, random = trips(rows, seed), np.random.default_rng(seed + 1)
    names = {"AA": "American", "BB": "Blue", "CC": "Condor"}
    return frame.assign(
        miles=(frame["distance"] / 1.609344).round(9),
        noise=random.normal(size=rows),
        empty=np.nan,
        airline=frame["carrier"].map(names),
        country="US",
        side=random.choice(["left", "right", "middle"], rows),
    )


def choose(frame, features, learner=LINEAR, target=TARGET, **more):
    """Return the reason for each feature's selection result, and the names of the kept ones."""
    plan = {"features": as_parameter(features), "estimator": as_parameter(learner)}
    plan, facts = drop_features(frame, {**plan, "target": target, "seed": 7, **more})
    found = FeatureSelection.model_validate_json(unpack(facts["selection"])["text"])
    reasons = {one.column: one.reason for one in found.columns}
    return reasons, Features.model_validate(plan["features"]).names


@pytest.mark.slow
def test_constants_copies_and_noise_are_dropped_each_with_its_reason():
    frame = wide_trips().assign(code=lambda rows: np.where(rows["id"] % 7, "- 1", "- 2"))
    wanted = Features(numeric=NUMBERS, categorical=CATEGORIES, text=("code",), select=True)

    reasons, left = choose(frame, wanted)

    assert left == ("distance", "hour", "carrier")
    assert_message(reasons["empty"], "1,500")
    assert_message(reasons["country"], "1,500")
    assert_message(reasons["miles"], "'distance'", "1,500")
    assert_message(reasons["airline"], "'carrier'", "1,500")
    for name in ("noise", "side", "code", "hour"):
        assert_message(reasons[name], mask=[SCORE])


def test_columns_that_only_look_alike_are_not_copies():
    random, rows = np.random.default_rng(6), 90
    is_gap = np.arange(rows) % 9 == 0
    days = random.permutation(rows)
    frame = pd.DataFrame(
        {
            "inner": np.where(is_gap, 1e9, random.normal(size=rows)),
            "outer": np.where(is_gap, 1e9, random.normal(size=rows)),
            "days": days,
            "fee": np.where(is_gap, np.nan, 5.0),
            "day": pd.Timestamp("2024-01-01") + pd.to_timedelta(days, "D"),
            "plan": np.where(is_gap, "none", "paid"),
            TARGET: days % 2,
        }
    )
    wanted = Features(
        numeric=("inner", "outer", "days", "fee"),
        dates=("day",),
        categorical=("plan",),
        select=True,
    )

    _, left = choose(frame, wanted)

    assert left == wanted.names


@pytest.mark.slow
def test_interchangeable_columns_are_not_all_dropped():
    random = np.random.default_rng(3)
    size = random.gamma(2.0, 50.0, 1200)
    near = {f"size {n}": size + random.normal(0, 0.01, 1200) for n in range(4)}
    frame = pd.DataFrame({**near, "noise": random.random(1200), "price": size**2})

    names = tuple(name for name in frame if name != "price")
    wanted = Features(numeric=names, select=True)
    _, left = choose(frame, wanted, estimator("linear_model.Ridge"), "price")

    assert left
    assert "noise" not in left


@pytest.mark.slow
def test_dates_texts_and_many_categories_are_judged_as_whole_columns():
    random = np.random.default_rng(4)
    rows = 900
    month, word = random.integers(1, 13, rows), random.choice(["late", "fine", "lost"], rows)
    frame = pd.DataFrame(
        {
            "day": pd.to_datetime({"year": 2024, "month": month, "day": 5}),
            "other day": pd.Timestamp("2024-01-01")
            + pd.to_timedelta(random.permutation(rows), "D"),
            "remark": [f"it was {one} again" for one in word],
            "shop": random.integers(0, 200, rows).astype(str),
            "complaint": ((month > 6) | (word == "lost")).astype(int),
        }
    )
    wanted = Features(
        dates=("day", "other day"), text=("remark",), categorical=("shop",), many=50, select=True
    )

    _, left = choose(frame, wanted, target="complaint")

    assert left == ("day", "remark")


@pytest.mark.slow
def test_columns_that_the_custom_function_needs_are_kept():
    source = "def add(frame):\n    return frame.assign(late=frame['hour'] + 0 * frame['noise'])\n"
    wanted = Features(
        numeric=("hour", "noise", "distance", "miles"),
        function=OwnFunction(name="my_features.add", source=source),
        select=True,
    )

    reasons, left = choose(wide_trips(), wanted)

    assert left == ("hour", "noise", "distance")
    assert_message(reasons["noise"], "my_features.add")


def test_features_are_kept_when_there_are_too_few_rows():
    reasons, left = choose(wide_trips(80), Features(numeric=("hour", "noise"), select=True))

    assert left == ("hour", "noise")
    assert_message(reasons["noise"], 80)

    rare = wide_trips().assign(late=lambda rows: (rows.index < 20).astype(int))
    reasons, _ = choose(rare, Features(numeric=("hour", "noise"), select=True))
    assert_message(reasons["noise"], 20)


@pytest.mark.slow
def test_a_project_of_useless_columns_is_refused():
    with raises(TrainingError, "NoUsefulFeatures", 2, "'late'", mask=[SCORE]):
        choose(wide_trips(), Features(numeric=("noise", "empty"), select=True))


def make_package(folder, project, champion=""):
    """Train, evaluate and package as the pipeline does. Return the evaluation and the package."""
    wanted = build_arguments(project)
    names = ("train", "holdout", "model", "evaluation", "report", "verdict", "package")
    paths = {name: str(folder / name) for name in names}
    write_frame(wide_trips(), paths["train"])
    write_frame(wide_trips(800, seed=9), paths["holdout"])
    facts = train_plain(paths["train"], wanted.train, paths["model"])
    selection = facts.get("selection")
    found = evaluate_plain(
        paths, wanted.demands, facts["training_digest"], champion, "Trips", selection=selection
    )
    package_plain(paths, wanted.project, {"raw_digest": RAW}, [])
    return found, ModelPackage.open(folder / "package")


@pytest.mark.slow
def test_a_dropped_column_is_not_an_input_and_does_not_block_a_comparison(tmp_path):
    further = [{"name": name, "type": "float", "nullable": True} for name in ("miles", "noise")]
    columns = [column.model_dump(exclude_none=True) for column in trip_project().columns]
    features = {"numeric": ["distance", "miles", "hour", "noise"], "categorical": ["carrier"]}
    sections = {"schema": columns + further, "champion": {"metric": "roc_auc", "margin": 0.05}}
    _, before = make_package(tmp_path / "1", trip_project(**sections, features=features))

    project = trip_project(**sections, features={**features, "select": True})
    found, package = make_package(tmp_path / "2", project, f"{before.folder}#{before.digest}")

    kept = ["distance", "hour", "carrier"]
    assert [column.name for column in package.contract.input.columns] == kept
    assert {one.feature for one in found.importances} == set(kept)
    assert found.champion.standing is ChampionResult.NOT_WORSE
    assert_message(next(line for line in package.card.splitlines() if "`miles`" in line), "`noise`")
    (copy,) = (one.reason for one in found.selection.columns if one.column == "miles")
    assert copy in unescape((tmp_path / "2" / "report").read_text())
    assert_message(copy, "'distance'")
    model = pickle.loads((tmp_path / "2" / "model").read_bytes())
    assert list(model.feature_names_in_) == kept
