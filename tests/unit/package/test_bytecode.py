"""Bytecode from another Python is refused before it is unpickled."""

import platform

import cloudpickle
import pytest
from sklearn.preprocessing import FunctionTransformer
from sluice_package.bytecode import IMAGE_PYTHON, find_foreign_bytecode
from sluice_package.model_loader import UnusableModelError, load_model
from sluice_package.package import ModelPackage
from sluice_package.profile import profile_frame
from sluice_package.seal import seal
from support.house import ROOT
from support.messages import raises
from support.models.packages import LOAN_CONTRACT, loans, write_model


def build_package(folder, function, python):
    write_model(folder, None)
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(FunctionTransformer(function)))
    profile, lineage = (
        profile_frame(loans(), LOAN_CONTRACT.profiled),
        {"environment": {"python": python}},
    )
    seal(folder, contract=LOAN_CONTRACT, profile=profile, lineage=lineage, metrics={}, card="")
    return ModelPackage.open(folder)


def test_a_lambda_from_another_python_is_refused(tmp_path):
    package = build_package(tmp_path, lambda x: -x, "3.99.1")
    with raises(UnusableModelError, "PythonMismatch", "model.pkl", "3.99", mask=[r"3\.1\d"]):
        load_model(package)


@pytest.mark.parametrize(
    ("function", "python"),
    [(abs, "3.99.1"), (lambda x: -x, f"{platform.python_version()}9")],
    ids=["no-bytecode", "other-patch"],
)
def test_other_pickles_load(tmp_path, function, python):
    assert load_model(build_package(tmp_path, function, python)).func(-1) == 1


def test_a_model_from_mlflow_names_its_own_python(tmp_path):
    (tmp_path / "MLmodel").write_text("flavors: {python_function: {python_version: 3.9.2}}")
    (tmp_path / "python_model.pkl").write_bytes(cloudpickle.dumps(lambda x: x))
    assert "Python 3.9," in find_foreign_bytecode(tmp_path)


def test_the_warning_at_import_names_the_python_of_the_image():
    assert f"python:{IMAGE_PYTHON}-" in (ROOT / "packages" / "serving" / "Dockerfile").read_text()
