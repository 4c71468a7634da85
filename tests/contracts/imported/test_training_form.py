"""Values reach an imported model as they did in training, or the import names the column."""

import json

import cloudpickle
import lightgbm
import numpy as np
import pandas as pd
import pytest
from sklearn.compose import make_column_transformer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder
from sluice_components.imported.request import ImportRequest, ModelImportError
from sluice_components.imported.stage import import_model
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.stage import predict
from sluice_components.project.source import Source
from sluice_package.example_requests import build_example_inputs
from sluice_package.predictor import NoAnswerError, load_predictor
from support.messages import assert_message, raises

pytestmark = pytest.mark.filterwarnings("ignore")
SUMMER = ["2024-07-01 08:00:00+02:00", "2024-07-02 23:30:00+02:00"]
WINTER = "2024-01-05 00:15:00+01:00"
NONES = pd.Series(["oak", None, "elm"], dtype=object)
LEVELS = pd.Categorical(["low", "high", "mid"], ["low", "mid", "high"], ordered=True)


def lenient():
    return OneHotEncoder(handle_unknown="ignore")


def each(function):
    return FunctionTransformer(lambda rows: [[function(cell)] for cell in rows["x"]])


def build(folder, values, steps, form, *, personal=()):
    """Fit a model on one column, import it, and return the result and the model's predictions."""
    rows = pd.concat([pd.DataFrame({"x": values})] * 10, ignore_index=True)
    model = make_pipeline(*steps, Ridge()) if isinstance(steps, list) else steps
    model.fit(rows, np.arange(len(rows)) % len(values))
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model))
    sample = folder / f"sample.{form}"
    getattr(rows.assign(id=range(len(rows))), f"to_{form}")(sample, index=False)
    request = ImportRequest(
        model=str(folder / "model.pkl"),
        data=Source(path=str(sample)),
        features=("x",),
        personal=personal,
        is_saved_here=True,
    )
    return import_model(request, folder / "package"), model.predict(rows)


def run_batch(folder, form):
    job = BatchJob(
        model=ModelChoice(uri=str(folder / "package")),
        source=Source(path=str(folder / f"sample.{form}")),
        target=str(folder / "out.parquet"),
    )
    predict(job, Locations())
    return pd.read_parquet(job.target)["prediction"].tolist()


def read_metadata(folder):
    return "".join(path.read_text() for path in (folder / "package" / "sluice").iterdir())


CASES = {
    "none-category": (NONES, [FunctionTransformer(), lenient()], "parquet"),
    "none-imputer": (
        NONES,
        [SimpleImputer(missing_values=None, strategy="most_frequent"), OneHotEncoder()],
        "csv",
    ),
    "nullable-integer": (
        pd.array([4, None, 9], "Int16"),
        [each(lambda cell: -5 if cell is pd.NA else cell)],
        "parquet",
    ),
    "nullable-boolean": ([True, np.nan, False], [each(lambda cell: cell is False)], "csv"),
    "ordered-category": (
        LEVELS,
        [FunctionTransformer(lambda rows: (rows["x"] > "low").to_frame())],
        "parquet",
    ),
    "empty-string": (["", "pine"], [each(len)], "parquet"),
    "empty-category": (["", "pine", "fir"], [lenient()], "csv"),
    "missing-word-as-category": (["NA", "EU", None], [lenient()], "parquet"),
    "padded-string": ([" a", " bcd"], [each(len)], "csv"),
    "percent-string": (["5%", "40%"], [each(lambda cell: int(cell[:-1]))], "csv"),
    "offset-string": ([*SUMMER, WINTER], [each(lambda cell: int(cell[11:13]))], "csv"),
    "strict-codes": ([1001, 52003, 907001, 3000017], [OneHotEncoder()], "csv"),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_a_package_predicts_its_sample_like_the_fitted_model(tmp_path, case):
    values, steps, form = CASES[case]
    _, expected = build(tmp_path, values, steps, form)
    assert run_batch(tmp_path, form) == pytest.approx(expected.tolist(), abs=1e-5)


@pytest.mark.slow
def test_a_marker_that_an_imputer_fills_in_is_still_missing_in_other_columns(tmp_path):
    (tmp_path / "sample.csv").write_text(
        "pool,wall,grade\n" + "NA,None,None\nyes,brick,A\nNA,NA,A\nyes,brick,None\nNA,wood,A\n" * 4
    )
    rows = pd.read_csv(tmp_path / "sample.csv", usecols=["pool", "wall"])
    fill = make_column_transformer(
        (make_pipeline(SimpleImputer(strategy="constant", fill_value="NA"), lenient()), ["pool"]),
        (make_pipeline(SimpleImputer(strategy="most_frequent"), lenient()), ["wall"]),
    )
    model = make_pipeline(fill, LogisticRegression(C=99)).fit(
        rows, ["None", "A", "A", "None", "A"] * 4
    )
    (tmp_path / "m.pkl").write_bytes(cloudpickle.dumps(model))
    data = Source(path=str(tmp_path / "sample.csv"))
    request = ImportRequest(model=str(tmp_path / "m.pkl"), data=data, target="grade")
    assert import_model(request, tmp_path / "package").package.metrics["rows"] == len(rows)
    assert run_batch(tmp_path, "csv") == model.predict(rows).tolist()


def test_a_single_offset_is_kept_and_reported(tmp_path):
    made, expected = build(tmp_path, pd.to_datetime(SUMMER), [each(lambda time: time.hour)], "csv")
    assert run_batch(tmp_path, "csv") == pytest.approx(expected.tolist())
    assert_message(made.warnings[-1], "x:", "UTC+02:00")


def test_local_hours_with_several_offsets_are_rejected(tmp_path):
    times = pd.to_datetime([*SUMMER, WINTER], utc=True).tz_convert("Europe/Paris")
    with raises(ModelImportError, "AmbiguousTimeZone", "'x'"):
        build(tmp_path, times, [each(lambda time: time.hour)], "csv")


def test_several_offsets_are_accepted_if_only_the_instant_matters(tmp_path):
    times = pd.to_datetime([*SUMMER, WINTER], utc=True).tz_convert("Europe/Paris")
    made, _ = build(tmp_path, times, [each(lambda time: time.timestamp() / 1e7)], "csv")
    assert not [text for text in made.warnings if text.startswith("x:")]


def test_a_column_that_cannot_be_reproduced_is_named(tmp_path):
    with raises(ModelImportError, "InputNotReproducible", " x "):
        build(tmp_path, ["", None, "ash"], [each(lambda cell: cell == "")], "parquet")


def test_a_strict_encoder_of_a_personal_column_is_served_without_its_values(tmp_path):
    made, expected = build(
        tmp_path, ["Secret1", "Secret2"], [OneHotEncoder()], "csv", personal=("x",)
    )
    assert run_batch(tmp_path, "csv") == pytest.approx(expected.tolist())
    assert "Secret" not in read_metadata(tmp_path)
    predictor = load_predictor(made.package)
    (example,) = build_example_inputs(made.package.contract, made.package.profile)
    assert predictor.predict_columns({"x": np.array(example["data"], dtype=object)}).predictions
    with pytest.raises(NoAnswerError):
        predictor.predict_columns({"x": np.array(["Secret3"], dtype=object)})


def test_a_strict_encoder_of_personal_numbers_is_rejected(tmp_path):
    with raises(ModelImportError, "NoWorkingExample", " x,"):
        build(tmp_path, [40213, 977001], [OneHotEncoder()], "csv", personal=("x",))


def test_a_model_that_parses_a_personal_column_gets_a_masked_example(tmp_path):
    values, steps = ["Secret@one.org", "Secret@three.org"], [each(lambda to: len(to.split("@")[1]))]
    _, expected = build(tmp_path, values, steps, "csv")
    assert run_batch(tmp_path, "csv") == pytest.approx(expected.tolist())
    assert "Secret" not in read_metadata(tmp_path)


@pytest.mark.slow
def test_personal_categories_of_a_booster_are_not_in_the_metadata(tmp_path):
    model = lightgbm.LGBMRegressor(n_estimators=2, min_child_samples=2, n_jobs=1, verbose=-1)
    values = pd.Categorical(["Secret1", "Secret2"])
    _, expected = build(tmp_path, values, model, "csv", personal=("x",))
    assert run_batch(tmp_path, "csv") == pytest.approx(expected.tolist())
    assert len(set(expected)) > 1
    assert "Secret" not in read_metadata(tmp_path)


def test_an_ordinary_package_has_only_the_fields_of_earlier_releases(tmp_path):
    made, _ = build(tmp_path, ["oak", "elm"], [lenient()], "csv")
    (described,) = json.loads(made.package.read("sluice/import.json"))["inputs"]
    assert described == {"name": "x", "dtype": "str", "categories": None}
    assert "example" not in made.package.contract.model_dump()
