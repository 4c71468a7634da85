"""The class that MLServer loads, without a server around it."""

import asyncio
import json
import pickle

import numpy as np
import pytest
import sklearn
from mlserver import ModelSettings
from mlserver.errors import MLServerError
from mlserver.settings import ModelParameters
from mlserver.types import InferenceRequest
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder
from sluice_package.contract import Contract, PredictionInterval
from sluice_package.schema import Column, ColumnType, Schema
from sluice_serving.runtime import SluiceModel
from support.messages import assert_message
from support.models.bomb import Bomb
from support.models.packages import (
    LOAN_COLUMNS,
    LOAN_CONTRACT,
    amount_package,
    loan_model,
    loan_package,
    loans,
    seal_loans,
    write_model,
)
from support.serving.loan_requests import one_loan, request_of

FRAME = loans(50, seed=4)[[column.name for column in LOAN_COLUMNS.columns]]


def model_of(package, digest, max_batch_size=0, **extra):
    settings = {"deployment": "loans", "revision": "loans-1", "digest": digest} | extra
    parameters = ModelParameters(uri=str(package), extra=settings)
    return SluiceModel(
        ModelSettings(
            name="loans",
            implementation=SluiceModel,
            parameters=parameters,
            max_batch_size=max_batch_size,
        )
    )


def loaded(package, digest):
    model = model_of(package, digest)
    assert asyncio.run(model.load())
    return model


def refusal(model, code):
    """Why the model does not load; `code` is None for an error from MLServer itself."""
    with pytest.raises(MLServerError) as error:
        asyncio.run(model.load())
    assert error.value.status_code == 422
    assert getattr(error.value.__cause__, "code", None) == code
    return str(error.value)


def ask(model, body):
    return asyncio.run(model.predict(InferenceRequest.model_validate(body)))


@pytest.mark.smoke
def test_a_valid_package_serves_predictions(tmp_path):
    model = loaded(tmp_path, loan_package(tmp_path))
    prediction, confidence = ask(model, request_of(FRAME)).outputs
    assert prediction.data.root == loan_model().predict(FRAME).tolist()
    assert confidence.data.root == loan_model().predict_proba(FRAME).max(axis=1).tolist()


def test_the_pickle_bomb_is_triggered_when_the_digest_matches(tmp_path):
    digest = loan_package(tmp_path / "package", Bomb(tmp_path / "exploded"))
    assert_message(refusal(model_of(tmp_path / "package", digest), "NotAnEstimator"))
    assert (tmp_path / "exploded").exists()


def test_a_package_with_one_flipped_bit_is_not_unpickled(tmp_path):
    digest = loan_package(tmp_path / "package", Bomb(tmp_path / "exploded"))
    card = tmp_path / "package" / "sluice" / "card.md"
    card.write_bytes(bytes([card.read_bytes()[0] ^ 1]) + card.read_bytes()[1:])
    reason = refusal(model_of(tmp_path / "package", digest), "ContentMismatch")
    assert_message(reason, "sluice/card.md", mask=[r"[0-9a-f]{12,}"])
    assert not (tmp_path / "exploded").exists()


def test_an_intact_package_with_another_digest_is_not_unpickled(tmp_path):
    wanted = loan_package(tmp_path / "wanted")
    other = loan_package(tmp_path / "other", Bomb(tmp_path / "exploded"))
    reason = refusal(model_of(tmp_path / "other", wanted), "DigestMismatch")
    assert_message(
        reason.replace(other, "<other>").replace(wanted, "<wanted>"), "<other>", "<wanted>"
    )
    assert not (tmp_path / "exploded").exists()


def test_a_package_of_another_format_is_rejected_with_a_remedy(tmp_path):
    digest = loan_package(tmp_path / "package", Bomb(tmp_path / "exploded"))
    path = tmp_path / "package" / "manifest.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"format": 3}))
    reason = refusal(model_of(tmp_path / "package", digest), "UnsupportedFormat")
    assert_message(reason, " 2")
    assert not (tmp_path / "exploded").exists()


def test_a_server_can_keep_running_and_report_why_its_package_was_rejected(tmp_path):
    digest = loan_package(tmp_path)
    (tmp_path / "sluice" / "card.md").unlink()
    model = model_of(tmp_path, digest, refusal="stay")
    assert not asyncio.run(model.load())
    parameters = asyncio.run(model.metadata()).parameters
    assert_message(parameters.refused, "sluice/card.md")
    assert (parameters.revision, parameters.digest) == ("loans-1", digest)


def test_without_a_digest_the_package_must_match_its_own_manifest(tmp_path):
    digest = loan_package(tmp_path)
    model = loaded(tmp_path, "")
    assert ask(model, one_loan()).parameters.digest == digest
    (tmp_path / "sluice" / "card.md").unlink()
    assert_message(refusal(model_of(tmp_path, ""), "ContentMismatch"), "sluice/card.md")


def test_a_corrupt_manifest_is_rejected_as_corrupt(tmp_path):
    digest = loan_package(tmp_path)
    (tmp_path / "manifest.json").write_text("{")
    assert_message(refusal(model_of(tmp_path, digest), "DamagedManifest"), "manifest.json")


def test_a_missing_folder_is_rejected(tmp_path):
    reason = refusal(model_of(tmp_path / "nowhere", "sha256:" + "0" * 64), None)
    assert str(tmp_path / "nowhere") in reason


def test_a_package_that_cannot_be_unpickled_here_is_rejected(tmp_path):
    digest = loan_package(tmp_path, save=lambda folder, _: broken_pickle(folder))
    reason = refusal(model_of(tmp_path, digest), "ModelLoadFailed")
    assert_message(reason, "model.pkl", mask=[r"\d+\.\d+\.\w+"])


def broken_pickle(folder):
    folder.mkdir(exist_ok=True)
    flavour = "flavors: {sklearn: {pickled_model: model.pkl, serialization_format: pickle}}"
    (folder / "MLmodel").write_text(flavour)
    (folder / "model.pkl").write_bytes(pickle.dumps(loan_model())[:-20])


def test_a_model_that_loads_but_always_fails_is_rejected_with_its_exception(tmp_path):
    model = loan_model()
    del model.steps[-1][1].intercept_
    reason = refusal(model_of(tmp_path, loan_package(tmp_path, model)), "WarmUpFailed")
    assert_message(
        reason, "AttributeError: ", "intercept_", sklearn.__version__, mask=[r"\d+\.\d+\.\w+"]
    )


def test_a_model_that_fails_on_some_rows_may_still_serve(tmp_path):
    frame = loans()
    frame["region"] = "mars"
    model = make_pipeline(OneHotEncoder(), LogisticRegression()).fit(
        frame[["region"]], frame["late"]
    )
    column = Column(name="region", type=ColumnType.STRING, categories=("north", "south", "mars"))
    contract = Contract(input=Schema(columns=(column,)), target="late", classes=("0", "1"))
    write_model(tmp_path, model)
    loaded(tmp_path, seal_loans(tmp_path, contract))


def test_an_unknown_setting_is_rejected_by_name(tmp_path):
    digest = loan_package(tmp_path)
    reason = refusal(model_of(tmp_path, digest, spol="here"), "InvalidSettings")
    assert "parameters.extra: spol: Extra inputs are not permitted" in reason


def test_request_batching_is_rejected(tmp_path):
    digest = loan_package(tmp_path)
    reason = refusal(model_of(tmp_path, digest, max_batch_size=8), "BatchingUnsupported")
    assert_message(reason, "max_batch_size", 8)


def test_a_bad_request_returns_422(tmp_path):
    model = loaded(tmp_path, loan_package(tmp_path))
    with pytest.raises(MLServerError) as error:
        ask(model, one_loan(age=7))
    assert error.value.status_code == 422
    assert_message(error.value, "age: ", "row 0", " 7 ", 18)


def test_a_request_id_that_is_too_long_returns_422(tmp_path):
    model = loaded(tmp_path, loan_package(tmp_path))
    with pytest.raises(MLServerError, match=r"^id: ") as error:
        ask(model, one_loan(id="x" * 300))
    assert error.value.status_code == 422
    assert_message(error.value, 300)


def test_string_classes_are_returned_as_strings(tmp_path):
    frame = loans()[["amount", "age", "region", "member"]].dropna()
    answers = np.where(frame["age"] > 40, "old", "young")
    model = loan_model()
    model.set_params(estimator=LogisticRegression()).fit(frame, answers)
    write_model(tmp_path, model)
    contract = LOAN_CONTRACT.model_copy(update={"classes": ("old", "young")})
    served = loaded(tmp_path, seal_loans(tmp_path, contract))
    prediction = ask(served, request_of(frame)).outputs[0]
    assert prediction.datatype == "BYTES"
    assert [text.decode() for text in prediction.data.root] == model.predict(frame).tolist()


def test_a_regression_returns_numbers_and_no_confidence(tmp_path):
    model = loaded(tmp_path, amount_package(tmp_path))
    age = {"name": "age", "shape": [2], "datatype": "INT32", "data": [30, 60]}
    (output,) = ask(model, {"inputs": [age]}).outputs
    assert (output.name, output.datatype, len(output.data.root)) == ("prediction", "FP64", 2)


def test_a_regression_with_an_interval_returns_its_bounds(tmp_path):
    interval = PredictionInterval(coverage=0.9, margin=250.5, rows=40)
    model = loaded(tmp_path, amount_package(tmp_path, interval))
    age = {"name": "age", "shape": [2], "datatype": "INT32", "data": [30, 60]}
    outputs = {one.name: one for one in ask(model, {"inputs": [age]}).outputs}
    assert [one.name for one in asyncio.run(model.metadata()).outputs] == list(outputs)
    assert {one.datatype for one in outputs.values()} == {"FP64"}
    numbers = outputs["prediction"].data.root
    assert outputs["lower"].data.root == [number - 250.5 for number in numbers]
    assert outputs["upper"].data.root == [number + 250.5 for number in numbers]


def test_a_package_is_served_from_any_folder_after_mlflow_has_loaded_it(tmp_path):
    folder = tmp_path / "team #4? 5%41 é; [x]" / "package"
    digest = loan_package(folder)
    (folder / "registered_model_meta").write_text("model_name: loans\nmodel_version: '1'\n")
    assert ask(loaded(folder, digest), request_of(FRAME)).outputs
