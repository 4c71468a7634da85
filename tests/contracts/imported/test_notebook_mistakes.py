"""Models that load and predict, but not as their authors intended."""

import pickle

import pandas as pd
import pytest
from sklearn.compose import make_column_transformer
from sklearn.datasets import load_diabetes
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder, StandardScaler
from sluice_package.package import ModelPackage
from support.cli.command_line import sluice
from support.messages import assert_message

ROWS = load_diabetes(as_frame=True, scaled=False).frame[["age", "bmi", "bp", "target"]]
INPUTS = ROWS.drop(columns="target")


def find_baseline_warning(stderr):
    """Return the warning about the constant baseline, the only one that names both flags."""
    return "".join(
        line for line in stderr.splitlines() if "--features" in line and "--classes" in line
    )


def read_warnings(folder, model, *options, rows=ROWS):
    (folder / "m.pkl").write_bytes(pickle.dumps(model))
    rows.to_csv(folder / "sample.csv", index=False)
    words = ("package", "--from", "m.pkl", "--data", "sample.csv", "--target", "target")
    done = sluice(folder, *words, *options)
    assert done.returncode == 0, done.stderr
    return done.stderr


@pytest.mark.slow
def test_a_model_without_its_scaler_causes_a_warning(tmp_path):
    model = make_pipeline(StandardScaler(), Ridge()).fit(INPUTS, ROWS["target"])
    assert not find_baseline_warning(read_warnings(tmp_path, model))
    assert_message(
        find_baseline_warning(read_warnings(tmp_path, model[-1])), mask=[r"-?\d[\d.,e+]*"]
    )


@pytest.mark.slow
@pytest.mark.parametrize(("classes", "warns"), [("low,high", False), ("high,low", True)])
def test_classes_in_the_wrong_order_cause_a_warning(tmp_path, classes, warns):
    is_high = ROWS["target"].gt(140).astype(int)
    model = LogisticRegression(max_iter=1000).fit(INPUTS, is_high)
    rows = ROWS.assign(target=is_high.map({0: "low", 1: "high"}))
    said = read_warnings(tmp_path, model, "--classes", classes, rows=rows)
    assert bool(find_baseline_warning(said)) == warns


@pytest.mark.slow
@pytest.mark.parametrize(("remainder", "named"), [("drop", "age, bp"), ("passthrough", "age")])
def test_inputs_that_the_pipeline_drops_are_reported(tmp_path, remainder, named):
    first = make_column_transformer((StandardScaler(), ["bmi"]), ("drop", [0]), remainder=remainder)
    model = make_pipeline(first, Ridge()).fit(INPUTS, ROWS["target"])
    assert f"drops {named}, but" in read_warnings(tmp_path, model)


@pytest.mark.slow
@pytest.mark.parametrize("learned", ["boolean", "string"])
def test_booleans_saved_by_german_excel_are_read_as_in_training(tmp_path, learned):
    rows = ROWS.assign(heavy=ROWS["bmi"] > 26)
    saved = rows.assign(heavy=rows["heavy"].map({True: "WAHR", False: "FALSCH"}))
    model = Ridge().fit(rows[["age", "heavy"]], rows["target"])
    if learned == "string":
        encode = make_column_transformer((OneHotEncoder(), ["heavy"]), remainder="passthrough")
        model = make_pipeline(FunctionTransformer(pd.DataFrame.copy), encode, Ridge())
        model.fit(saved[["age", "heavy"]], rows["target"])
    assert not find_baseline_warning(read_warnings(tmp_path, model, "--to", "made", rows=saved))
    assert ModelPackage.open(tmp_path / "made").contract.input.columns[1].type == learned
