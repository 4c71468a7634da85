"""A team's modules are copied into the package of an imported model."""

import importlib
import pickle
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path, PurePosixPath

import cloudpickle
import joblib
import numpy as np
import pandas as pd
import pytest
import sluice
from sklearn.linear_model import LinearRegression
from sklearn.pipeline import Pipeline, make_pipeline
from sklearn.preprocessing import FunctionTransformer
from sluice_components.errors import ModelError
from sluice_components.own_code.bundle import bundle_code
from sluice_components.own_code.finder import ModuleFinder
from sluice_components.own_code.screening import find_secret, screen_logged
from sluice_package.environment.worker import Worker
from sluice_package.imported.description import Storage
from sluice_package.imported.flavours import OwnModules, SourceModel
from sluice_package.package import ModelPackage
from sluice_package.predictor import load_predictor
from support.messages import assert_message, raises
from support.models.backtests import copy_without

SIMPLE = {"team.py": "def prepare(x): return x * 2"}
PACKAGE = {
    "team/__init__.py": "from .steps import prepare",
    "team/steps.py": "import yaml\ndef prepare(x):\n from . import rates\n return x * rates.RATE",
    "team/rates.py": "from team_units import RATE\nif __name__ == '__main__': import team.train",
    "team_units.py": "RATE = 2",
}
CLUTTER = {"team/customers.csv": "Ada", "team/.env": "A=b", "team/train.py": "SECRET = 'x7-k2-p9'"}
READER = "import pathlib\ndef prepare(x): return x * int({}.read_text())".format(
    "pathlib.Path(__file__).with_name('{}')"
)


def write(folder, files):
    for name, text in files.items():
        (file := Path(folder, name)).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)


def forget():
    for name in [name for name in sys.modules if name.startswith("team")]:
        del sys.modules[name]
    importlib.invalidate_caches()


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    yield
    forget()


def install(files, module="team"):
    write("site-packages", files)
    forget()
    return importlib.import_module(module)


def save(function, dump=pickle.dump):
    with Path("model.pkl").open("wb") as file:
        dump(Pipeline([("team", FunctionTransformer(function))]), file)


def bundle(*stated, to=Path("source"), worker=None):
    shutil.rmtree(to, ignore_errors=True)
    to.mkdir()
    shutil.copy("model.pkl", to)
    storage = Storage(format="pickle", path="model.pkl")
    made = bundle_code(to, storage, stated=stated, origin=Path("model.pkl"), worker=worker)
    files = (one.relative_to(to / "code") for one in (to / "code").rglob("*") if one.is_file())
    return made, set(map(str, files))


def run_alone(made):
    shutil.rmtree("site-packages", ignore_errors=True)
    forget()
    return SourceModel(Path("source").absolute(), made.storage).call("transform", 1)


def compress(model, file):
    joblib.dump(model, file, compress=3)


@pytest.mark.parametrize("dump", [pickle.dump, cloudpickle.dump, compress])
def test_imported_modules_are_packaged_without_data_or_unused_code(dump):
    save(install(PACKAGE | CLUTTER).prepare, dump)
    made, files = bundle()
    assert (files, made.notes, made.libraries) == (set(PACKAGE), [], {"sklearn", "yaml"})
    assert run_alone(made) == 2


@pytest.mark.parametrize(
    "cell",
    [
        "import team\ndef f(x): return team.prepare(x)",
        "def f(x):\n from team import prepare\n return prepare(x)",
    ],
)
def test_modules_that_a_notebook_function_uses_are_found(cell):
    install(SIMPLE)
    exec(cell, notebook := {"__name__": "__main__"})
    save(notebook["f"], cloudpickle.dump)
    assert run_alone(bundle()[0]) == 2


def test_a_namespace_package_and_computed_imports_are_packaged():
    source = "import importlib\ndef f(x): return importlib.import_module(f'team.v{x}').RATE"
    save(install({"team/steps.py": source, "team/v1.py": "RATE = 2"}, "team.steps").f)
    assert run_alone(bundle()[0]) == 2


@pytest.mark.parametrize(
    ("place", "stated"),
    [(".", ()), ("repo/src", ("repo",)), ("repo", ("repo/team",)), ("r", ("r/team/steps.py",))],
)
def test_code_that_is_not_installed_is_found_nearby_or_where_specified(place, stated):
    save(install(PACKAGE).prepare, compress)
    shutil.rmtree("site-packages")
    forget()
    write(place, PACKAGE | {"team/customers.csv": "Ada", "yaml/notes.py": ""})
    assert bundle(*stated)[1] == set(PACKAGE)
    assert "team" not in sys.modules


def test_code_is_found_in_another_interpreter():
    save(install(PACKAGE).prepare)
    elsewhere = Path("site-packages").rename("elsewhere").absolute()
    forget()
    with Worker(Path(sys.executable)) as worker:
        worker.add_path(elsewhere)
        assert bundle(worker=worker)[1] == set(PACKAGE)


def test_code_on_the_python_path_is_found_for_another_interpreter(monkeypatch):
    write("repo", SIMPLE)
    monkeypatch.setenv("PYTHONPATH", "repo")
    with Worker(Path(sys.executable)) as worker:
        assert ModuleFinder([], [], worker).add(["team"])


@pytest.mark.parametrize("name", ["yaml", "calendar"])
def test_a_module_with_the_name_of_an_installed_one_is_reported(name):
    save(install({"team.py": f"import {name}\n{SIMPLE['team.py']}"}).prepare)
    write(".", {f"{name}.py": "RATE = 2"})
    (note,) = bundle()[0].notes
    assert note.startswith(f"{name}.py has the name of an installed module")


def test_a_library_is_packaged_only_on_request_or_if_it_was_installed_from_a_folder():
    info = "team-1.dist-info"
    metadata = {f"{info}/METADATA": "Name: team\nVersion: 1", f"{info}/RECORD": "team.py,,"}
    save(install(SIMPLE | metadata).prepare)
    made, files = bundle()
    assert (files, made.libraries) == (set(), {"sklearn", "team"})
    assert bundle("team")[1] == {"team.py"}
    install({f"{info}/direct_url.json": '{"dir_info": {}}'})
    assert bundle()[1] == {"team.py"}


def test_a_small_settings_file_is_packaged_with_its_reader():
    save(install({"team.py": READER.format("rate.json"), "rate.json": "2", "b.json": ""}).prepare)
    made, files = bundle()
    assert (files, run_alone(made)) == ({"team.py", "rate.json"}, 2)


def test_a_table_is_packaged_only_on_request():
    save(install({"team/__init__.py": READER.format("rate.csv"), "team/rate.csv": "2"}).prepare)
    made, files = bundle()
    assert not files
    assert_message(*made.notes, "rate.csv", "--code")
    made, _ = bundle("site-packages/team/rate.csv")
    assert (made.notes, run_alone(made)) == ([], 2)


def test_a_secret_is_neither_packaged_nor_quoted():
    save(install({"team.py": SIMPLE["team.py"] + "\nDB_PASSWORD = 'x7-k2-p9'"}).prepare)
    made, files = bundle()
    assert not files
    assert_message(*made.notes, "team.py, line 2")
    with raises(ModelError, "SecretInCode", "team.py, line 2"):
        bundle("team")


@pytest.mark.parametrize(
    ("name", "text", "is_secret"),
    [
        ("a.py", "URL = 'postgresql://app:x7k2@db/shop'", True),
        ("a.py", "connect(api_key='k-123456789')", True),
        ("a.yaml", "password: sesame", True),
        (".env", "", True),
        ("a.py", "URL = f'postgresql://app:{password}@db/shop'", False),
        ("a.py", "password = os.environ['PASSWORD']", False),
        ("a.py", "PAD_TOKEN = '<padding>'; NAMES = {'has_password': 'password_set'}", False),
    ],
)
def test_secrets_are_distinguished_from_ordinary_code(name, text, is_secret):
    write(".", {name: text})
    assert bool(find_secret({PurePosixPath(name): Path(name)})) is is_secret


def test_logged_code_loses_unused_credentials_and_its_data_is_reported():
    write("code", PACKAGE | CLUTTER | {"team/.git/config": ""})
    assert_message("\n".join(screen_logged(Path("code"))), ".env", "train.py", "customers.csv")
    assert not [*Path("code/team").glob(".*")]


@pytest.mark.parametrize("stated", ["absent.py", "other/json.py", "other/rates.csv"])
def test_an_unusable_path_is_refused(stated):
    save(install(SIMPLE).prepare)
    write("other", {"json.py": "", "rates.csv": ""})
    with raises(ModelError, "InvalidCodePath", Path(stated).name):
        bundle(stated)


def test_a_module_that_was_edited_after_its_import_is_reported():
    save(install(SIMPLE).prepare)
    write("site-packages", {"team.py": "# A comment.\n" + SIMPLE["team.py"]})
    assert not bundle()[0].notes
    write("site-packages", {"team.py": SIMPLE["team.py"] + "0"})
    assert_message(*bundle()[0].notes, "team.py")


@pytest.mark.filterwarnings("ignore::sluice.SluiceWarning")
@pytest.mark.parametrize("files", [SIMPLE, PACKAGE], ids=["module", "late-import"])
def test_two_versions_of_a_module_predict_side_by_side(files, monkeypatch):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "absent")
    rows, digests = pd.DataFrame({"a": np.linspace(1, 2, 50)}), []
    for name, rate in (("stable", "2"), ("again", "2"), ("candidate", "-3")):
        team = install({path: text.replace("2", rate) for path, text in files.items()})
        model = make_pipeline(FunctionTransformer(team.prepare), LinearRegression())
        digests.append(sluice.import_model(model.fit(rows, rows["a"]), rows, to=name).digest)
    assert digests[0] == digests[1] != digests[2]
    for loaded in [sluice.load_model(Path(name)) for name in ("stable", "candidate")]:
        assert np.allclose(loaded.predict(rows)["prediction"], rows["a"])
    assert sys.modules["team"] is team


def test_a_model_without_late_imports_does_not_wait_for_other_models():
    save(install(SIMPLE).prepare)
    model = SourceModel(Path("source").absolute(), bundle()[0].storage)
    with ThreadPoolExecutor() as pool, OwnModules(Path("site-packages")).activate():
        assert pool.submit(model.call, "transform", 1).result(timeout=20) == 2


@pytest.mark.filterwarnings("ignore::sluice.SluiceWarning")
def test_an_older_package_reports_the_code_that_it_lacks(tmp_path, monkeypatch):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", "absent")
    write("repo", {"team.py": SIMPLE["team.py"] + "\nSECRET = 'not-packaged-1'"})
    monkeypatch.syspath_prepend(tmp_path / "repo")
    rows = pd.DataFrame({"a": np.linspace(1, 2, 50)})
    model = make_pipeline(FunctionTransformer(install({}).prepare), LinearRegression())
    new = ModelPackage.open(sluice.import_model(model.fit(rows, rows["a"]), rows).folder)
    old = copy_without(new, tmp_path / "old", "check.json")
    assert_message(load_predictor(old).warning, "team")
