import pickle
import sys
from pathlib import Path

import cloudpickle
import pandas as pd
import pytest
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer
from sluice_package.model_code import import_text, name_module
from sluice_package.package import ModelPackage
from sluice_serving.errors import RefusedPackageError
from sluice_serving.model_loader import load_model
from support.data.archives import extract_archive
from support.messages import raises
from support.models.packages import (
    LOAN_COLUMNS,
    ML_MODEL,
    loan_model,
    loans,
    seal_loans,
    write_model,
)
from xgboost import XGBClassifier

FRAME = loans(50)[[column.name for column in LOAN_COLUMNS.columns]]


def sealed(folder, description=ML_MODEL, content=None):
    """A package with this MLmodel and this model.pkl."""
    write_model(folder, None)
    (folder / "MLmodel").write_text(description)
    (folder / "model.pkl").write_bytes(content or pickle.dumps(loan_model()))
    seal_loans(folder)
    return ModelPackage.open(folder)


def test_a_pickled_model_is_loaded(tmp_path):
    model = load_model(sealed(tmp_path))
    assert model.predict(FRAME).tolist() == loan_model().predict(FRAME).tolist()


def test_a_model_with_custom_functions_is_loaded_from_a_cloudpickle(tmp_path):
    own = make_pipeline(FunctionTransformer(lambda frame: frame.assign(age=0)), loan_model())
    model = load_model(sealed(tmp_path, content=cloudpickle.dumps(own)))
    assert model.predict(FRAME).tolist() == own.predict(FRAME).tolist()


def test_a_package_that_an_earlier_release_trained_with_a_custom_function_predicts(tmp_path):
    """It has learned that a parcel is late if `weight / size`, from the function, exceeds 5."""
    extract_archive(
        Path(__file__).with_name("earlier") / "package-with-function-e825806.tgz", tmp_path
    )
    parcels = pd.DataFrame({"size": [2.0, 8.0], "weight": [20.0, 20.0]})
    assert load_model(ModelPackage.open(tmp_path)).predict(parcels).tolist() == ["yes", "no"]


def with_function(folder, factor):
    """A package whose model references a function in a bundled module."""
    text = f"def grow(frame):\n    return frame.assign(age=frame['age'] * {factor})\n"
    name = name_module("my_features", text)
    own = make_pipeline(FunctionTransformer(import_text(name, text).grow), loan_model())
    content = pickle.dumps(own)
    del sys.modules[name]
    (folder / "code").mkdir(parents=True)
    (folder / "code" / f"{name}.py").write_text(text)
    return sealed(folder, f"{ML_MODEL}    code: code\n", content)


def test_models_with_same_named_modules_keep_their_own_functions(tmp_path):
    packages = [with_function(tmp_path / str(factor), factor) for factor in (2, 3)]

    models = [load_model(package) for package in packages]

    grown = [model[0].transform(FRAME)["age"].tolist() for model in models]
    assert grown == [(FRAME["age"] * factor).tolist() for factor in (2, 3)]


@pytest.mark.parametrize(
    ("description", "code", "name"),
    [
        ("flavors: {}", "MissingFlavour", "sklearn"),
        ("", "MissingFlavour", "sklearn"),
        ("{", "MissingFlavour", "sklearn"),
        ("flavors: {sklearn: 3}", "InvalidFlavour", "sklearn"),
        ("flavors: {sklearn: {}}", "MissingModelFile", "pickled_model"),
        ("flavors: {sklearn: {serialization_format: skops}}", "UnsupportedSerialization", "skops"),
        (
            "flavors: {sklearn: {pickled_model: model.pkl, code: code}}",
            "UnsupportedCodePaths",
            "code_paths",
        ),
    ],
)
def test_a_description_that_cannot_be_served_is_rejected(tmp_path, description, code, name):
    with raises(RefusedPackageError, code, name):
        load_model(sealed(tmp_path, description))


def test_a_description_cannot_name_a_file_outside_of_the_package(tmp_path):
    (tmp_path / "outside.pkl").write_bytes(pickle.dumps(loan_model()))
    package = sealed(tmp_path / "package", "flavors: {sklearn: {pickled_model: ../outside.pkl}}")
    with raises(Exception, "FileNotInPackage", "../outside.pkl"):
        load_model(package)


def test_a_model_of_another_library_is_loaded_where_that_is_installed(tmp_path):
    numbers = FRAME[["amount", "age"]].to_numpy()
    boosted = XGBClassifier(n_estimators=3, n_jobs=1).fit(numbers, FRAME["age"] > 40)
    model = load_model(sealed(tmp_path, content=pickle.dumps(boosted)))
    assert model.predict(numbers).tolist() == boosted.predict(numbers).tolist()


def test_a_library_that_the_server_lacks_is_named(tmp_path):
    content = b"\x80\x05cnowhere.models\nthing\n."
    with raises(RefusedPackageError, "MissingLibrary", "nowhere"):
        load_model(sealed(tmp_path, content=content))


@pytest.mark.parametrize(
    "content",
    [b"no pickle", b"\x80\x05cnowhere\nthing\n.", b"csys\nexit\n(I3\ntR."],
    ids=["no pickle", "unknown module", "exits"],
)
def test_a_model_that_cannot_be_unpickled_is_rejected(tmp_path, content):
    code = "MissingLibrary" if b"nowhere" in content else "ModelLoadFailed"
    with raises(RefusedPackageError, code, "model.pkl", mask=[r"\d+\.\d+\.\w+"]):
        load_model(sealed(tmp_path, content=content))
