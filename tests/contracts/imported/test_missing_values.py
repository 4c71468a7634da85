"""Missing values reach an imported model as they did in training, in requests of any size."""

import cloudpickle
import lightgbm
import numpy as np
import pandas as pd
import pytest
from sklearn.impute import SimpleImputer
from sklearn.linear_model import Ridge
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder
from sklearn.tree import DecisionTreeRegressor
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.stage import import_model
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.stage import predict
from sluice_components.project.source import Source
from support.cli.command_line import sluice
from support.messages import assert_message, raises

pytestmark = pytest.mark.filterwarnings("ignore")
NAN = np.nan
ONE_GAP = [1.0, NAN, *[2.0, 9.0] * 20]
"""The gap is not among the evenly spaced rows that are predicted alone."""


def encode(*steps, unknown="ignore"):
    return make_pipeline(*steps, OneHotEncoder(handle_unknown=unknown), Ridge())


def boost():
    return lightgbm.LGBMRegressor(n_estimators=2, min_child_samples=2, n_jobs=1, verbose=-1)


def fill_with(value):
    return FunctionTransformer(lambda rows: rows.fillna(value))


def fill_with_mean():
    return FunctionTransformer(lambda rows: rows.fillna(rows.mean()))


def save(folder, model, trained, sample):
    """Fit a model on one column and save it with a sample. Return its training predictions."""
    rows = pd.concat([pd.DataFrame({"x": trained})] * 10, ignore_index=True)
    model.fit(rows, (np.arange(len(rows)) % len(trained)) ** 2)
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model))
    pd.DataFrame({"x": sample, "id": 1}).to_csv(folder / "sample.csv", index=False)
    return model.predict(rows[: len(trained)]).tolist()


def run_import(folder, **options):
    data = Source(path=str(folder / "sample.csv"))
    request = ImportRequest(
        model=str(folder / "model.pkl"), data=data, allow_unverified=True, **options
    )
    return import_model(request, folder / "package")


def run_batch(folder, values):
    pd.DataFrame({"x": values, "id": 1}).to_csv(folder / "batch.csv", index=False)
    job = BatchJob(
        model=ModelChoice(uri=str(folder / "package")),
        source=Source(path=str(folder / "batch.csv")),
        target=str(folder / "out.parquet"),
    )
    predict(job, Locations())
    return pd.read_parquet(job.target)["prediction"].tolist()


FILLED = {
    "word-in-sample": (encode, ["ash", "None", "None"], ["ash", "None", NAN], "None"),
    "after-function": (lambda: encode(FunctionTransformer()), ["a", "N/A"], ["a", NAN], "N/A"),
    "empty-string": (lambda: encode(FunctionTransformer()), ["a", ""], ["a", NAN], ""),
    "absent-word": (encode, ["Brick", "No Garage"], ["Brick", NAN], "No Garage"),
    "number": (encode, [3, 7, -1], [3, 7, NAN], "-1"),
    "boolean": (encode, [True, False], [True, NAN], "False"),
    "booster": (boost, pd.Categorical(["Oak", "Missing"]), ["Oak", NAN], "Missing"),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", FILLED)
def test_a_learned_filler_is_rejected_until_it_is_stated(tmp_path, case):
    build, trained, sample, filler = FILLED[case]
    expected = save(tmp_path, build(), trained, sample)
    with raises(ModelImportError, "AmbiguousMissingValues", f"x={filler}", "--keep-missing x"):
        run_import(tmp_path)
    run_import(tmp_path, fills={"x": filler})
    assert run_batch(tmp_path, sample) == pytest.approx(expected)


@pytest.mark.parametrize(
    ("model", "trained"),
    [
        (encode(), ["ash", "unknown", NAN]),
        (encode(fill_with("ash")), ["ash", "unknown", NAN]),
        (encode(fill_with("Missing"), unknown="error"), ["ash", "unknown", NAN]),
        (encode(SimpleImputer(strategy="most_frequent")), ["ash", "unknown", NAN]),
        (boost(), pd.Categorical(["ash", "unknown", NAN])),
    ],
    ids=["encoder", "function", "strict", "imputer", "booster"],
)
def test_a_model_that_handles_missing_values_may_have_a_category_like_a_filler(
    tmp_path, model, trained
):
    expected = save(tmp_path, model, trained, trained)
    assert not [text for text in run_import(tmp_path).warnings if "--fill" in text]
    assert run_batch(tmp_path, trained) == pytest.approx(expected, abs=1e-5)


def test_missing_values_that_the_encoder_never_saw_are_reported(tmp_path):
    save(tmp_path, encode(), ["ash", "Other"], ["ash", "Other", NAN])
    assert_message(run_import(tmp_path).warnings[-1], "x:", "--fill")


def test_a_strict_encoder_that_fails_on_missing_values_suggests_a_fill(tmp_path):
    save(tmp_path, encode(unknown="error"), ["ash", "elm"], ["ash", NAN])
    with raises(ModelImportError, "PredictionFailed", "--fill", mask=["(?<=ValueError: )[^;]*"]):
        run_import(tmp_path)


def test_a_fill_applies_to_requests_although_the_sample_is_complete(tmp_path):
    expected = save(tmp_path, Ridge(), [4, 28.5], [4, 5])
    run_import(tmp_path, fills={"x": "28.5"})
    assert run_batch(tmp_path, [4, NAN]) == pytest.approx(expected)


@pytest.mark.parametrize(
    ("model", "values", "fills", "code"),
    [
        (encode(), ["ash", "elm"], {"x": "Elm"}, "InvalidFill"),
        (Ridge(), [1.5, 2], {"x": "many"}, "InvalidFill"),
        (Ridge(), [1.5, 2], {"y": "1"}, "UnknownColumn"),
    ],
    ids=["category", "number", "column"],
)
def test_an_invalid_fill_is_rejected(tmp_path, model, values, fills, code):
    save(tmp_path, model, values, values)
    with raises(ModelImportError, code, "--fill"):
        run_import(tmp_path, fills=fills)


@pytest.mark.parametrize(
    ("options", "same_as"), [("--fill x=unknown", "unknown"), ("--keep-missing x", "unseen")]
)
def test_the_command_accepts_both_remedies(tmp_path, options, same_as):
    save(tmp_path, encode(), ["ash", "unknown"], ["ash", NAN])
    words = f"package --from model.pkl --data sample.csv --to package {options}".split()
    done = sluice(tmp_path, *words, SLUICE_SERVING_PYTHON="absent")
    assert done.returncode == 0, done.stderr
    missing, other = run_batch(tmp_path, [NAN, same_as])
    assert missing == other


@pytest.mark.parametrize("last", [Ridge(), DecisionTreeRegressor()], ids=["fails", "differs"])
def test_a_fill_that_is_computed_from_the_request_is_rejected(tmp_path, last):
    save(tmp_path, make_pipeline(fill_with_mean(), last), ONE_GAP, ONE_GAP)
    with raises(ModelImportError, "RowDependentPrediction", "'x'", "SimpleImputer"):
        run_import(tmp_path)


def test_a_complete_sample_forbids_missing_values_that_other_rows_would_fill(tmp_path):
    model = make_pipeline(fill_with_mean(), DecisionTreeRegressor())
    save(tmp_path, model, ONE_GAP, ONE_GAP[2:])
    made = run_import(tmp_path)
    assert not made.package.contract.input.columns[0].nullable
    assert_message(made.warnings[-1], "x:")


@pytest.mark.parametrize(
    "values", [[True, False, NAN], [True, False, None], [3, 7, NAN]], ids=["nan", "none", "integer"]
)
def test_a_learned_missing_value_is_allowed_although_the_sample_is_complete(tmp_path, values):
    values = pd.Series(values, dtype=object)
    expected = save(tmp_path, encode(), values, values[:2])
    run_import(tmp_path)
    assert run_batch(tmp_path, values) == pytest.approx(expected, abs=1e-5)
