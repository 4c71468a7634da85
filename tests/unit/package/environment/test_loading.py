"""A package of `scalekit` 1, after an upgrade of that library."""

import asyncio
import json
import shutil
import sys
from functools import partial

import numpy as np
import pandas as pd
import pytest
import sluice
from sluice_components.evaluate.champion import load_champion
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import find_interpreter, name_interpreter
from sluice_package.errors import PackageError
from sluice_package.model_loader import load_model
from sluice_package.package import ModelPackage
from sluice_package.predictor import NoAnswerError, load_predictor
from sluice_package.seal import seal
from sluice_package.trial import run_trial, try_package
from sluice_serving.errors import ModelTimeoutError
from sluice_serving.scheduler import ModelThreads
from sluice_serving.served_model import ServedModel
from support.cli.command_line import sluice as run
from support.data.archives import extract_archive
from support.house import ROOT
from support.models.environments import CRASH, HANG, import_package, make_interpreter

CHECK = "check.json"
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return ModelPackage.open(import_package(tmp_path_factory.mktemp("model")))


@pytest.fixture(autouse=True)
def store(tmp_path, monkeypatch):
    monkeypatch.setenv("SLUICE_ENVIRONMENTS", str(tmp_path / "store"))
    return tmp_path / "store"


@pytest.fixture
def old(package, tmp_path):
    return name_interpreter(package, make_interpreter(tmp_path / "old", 1))


def predict(predictor, a=1.0):
    return predictor.predict_columns({"a": np.array([a]), "b": np.array([10.0])}).predictions


def edit_library(python, before, after):
    (file,) = python.parents[1].glob("lib/*/*/scalekit.py")
    file.write_text(file.read_text().replace(before, after))


def copy_package(package, to, *omitted, **environment):
    names = ("manifest.json", *(one.rpartition("/")[2] for one in omitted))
    shutil.copytree(package.folder, to, ignore=shutil.ignore_patterns(*names))
    lineage = package.lineage | {"environment": package.lineage["environment"] | environment}
    parts = {name: getattr(package, name) for name in ("contract", "profile", "metrics", "card")}
    seal(to, lineage=lineage, **parts)
    return ModelPackage.open(to)


@pytest.mark.parametrize(("omitted", "problem"), [((), "differently"), ((CHECK,), "too old")])
def test_an_upgrade_fails_its_trial_until_the_environment_exists(
    package, tmp_path, omitted, problem
):
    package = copy_package(package, tmp_path / "copy", *omitted)
    new = [str(make_interpreter(tmp_path / "new", 2))]
    failed = run_trial(new, package).problem
    assert problem in failed
    assert "scalekit 1 (now 2)" in failed
    sluice.Client().create_environment(package.folder, python=make_interpreter(tmp_path / "old", 1))
    passed = run_trial(new, package)
    assert (passed.problem, passed.warning) == ("", "")
    assert passed.environment == Requirements.read(package).name


def test_no_worker_starts_while_the_installed_versions_match(package, old):
    trial = run_trial([str(old)], package)
    assert (trial.problem, trial.environment) == ("", "")


def test_a_package_neither_installs_nor_selects_a_program(package, tmp_path, store):
    own = copy_package(package, tmp_path / "copy", own=True, interpreter=sys.executable)
    assert own.digest != package.digest, "an approval names the digest"
    with pytest.raises(PackageError, match="sluice environment create") as raised:
        load_predictor(own)
    assert (raised.value.code, store.exists()) == ("EnvironmentMissing", False)


def test_an_environment_with_other_versions_than_approved_is_refused(package, old, tmp_path):
    own = copy_package(package, tmp_path / "copy", own=True)
    make_interpreter(old.parents[1], 2)
    with pytest.raises(PackageError, match=r"no longer has scalekit 1 \(installed: 2\)"):
        load_predictor(own)


def test_only_a_self_check_can_replace_a_deleted_environment(package, old, tmp_path):
    shutil.rmtree(old.parents[1])
    assert find_interpreter(package) is None
    with pytest.raises(PackageError, match="was deleted"):
        find_interpreter(copy_package(package, tmp_path / "copy", CHECK))


def test_a_wrong_interpreter_does_not_replace_a_working_one(package, old, tmp_path):
    make_interpreter(tmp_path / "EnvironmentMismatch", 2)
    edit_library(make_interpreter(tmp_path / "PredictionsChanged", 1), "+ 1 *", "- 1 *")
    for code in ("EnvironmentMismatch", "PredictionsChanged", "InvalidInterpreter"):
        done = run(tmp_path, "environment", "create", package.folder, "--python", code)
        assert f"[{code}]" in done.stderr
        assert find_interpreter(package) == old


def test_a_later_import_does_not_replace_a_built_environment(package, store, tmp_path):
    built = make_interpreter(store / Requirements.read(package).name / "built", 1)
    name_interpreter(package, built)
    name_interpreter(package, make_interpreter(tmp_path / "training", 1))
    make_interpreter(tmp_path / "training", 2)
    assert find_interpreter(package) == built


@pytest.mark.parametrize("deleted", ["old", "later"])
def test_either_of_two_imports_can_lose_its_interpreter(package, old, tmp_path, deleted):
    name_interpreter(package, make_interpreter(tmp_path / "later", 1))
    assert find_interpreter(package) == old
    shutil.rmtree(tmp_path / deleted)
    assert find_interpreter(package).exists()


def test_a_refused_server_recovers_when_the_environment_is_created(package, tmp_path):
    own = copy_package(package, tmp_path / "copy", own=True)
    model = ServedModel("risk", {"revision": "risk-1", "refusal": "stay"})

    async def serve():
        await model.load(own.folder)
        assert "sluice environment create" in model.refused
        name_interpreter(own, make_interpreter(tmp_path / "old", 1))
        await asyncio.wait_for(*asyncio.all_tasks() - {asyncio.current_task()}, 60)
        await model.unload()

    asyncio.run(serve())
    assert (model.ready, model.refused) == (True, "")


@pytest.mark.parametrize("missing", ["environment", "package", "file"])
def test_a_refused_server_recovers_when_a_volume_returns(package, old, tmp_path, missing):
    own = copy_package(package, tmp_path / "copy", own=True)
    path = {"environment": old.parents[1], "package": own.folder, "file": own.folder / CHECK}
    model = ServedModel("risk", {"revision": "risk-1", "refusal": "stay"})

    async def serve():
        away = path[missing].rename(tmp_path / "unmounted")
        await model.load(own.folder)
        assert model.refused
        away.rename(path[missing])
        await asyncio.wait_for(asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}), 60)
        await model.unload()

    asyncio.run(serve())
    assert (model.ready, model.refused) == (True, "")


def test_a_restarted_worker_finds_a_new_environment_and_checks_itself(package, old, tmp_path):
    predictor = load_predictor(package)
    shutil.rmtree(old.parents[1])
    edit_library(name_interpreter(package, make_interpreter(tmp_path / "new", 1)), "+ 1", "- 1")
    for value, problem in ((CRASH, "signal 9"), (1.0, "check rows differently")):
        with pytest.raises(NoAnswerError, match=problem):
            predict(predictor, value)


def test_an_import_is_tested_without_the_working_directory(package, old, tmp_path, monkeypatch):
    edit_library(old, "class Model", "open('rates.csv').close()\nclass Model")
    (tmp_path / "rates.csv").touch()
    monkeypatch.chdir(tmp_path)
    assert try_package(old, package.folder, {}).cause == "FileNotFoundError"


def test_a_model_that_prints_does_not_corrupt_json_output(package, tmp_path, monkeypatch):
    python = make_interpreter(tmp_path / "loud", 1)
    edit_library(python, "return", "return print('predicting') or")
    monkeypatch.syspath_prepend(*python.parents[1].glob("lib/*/site-packages"))
    (tmp_path / "rows.csv").write_text("a,b\n1,2\n")
    done = run(tmp_path, "predict", package.folder, "rows.csv", "-o", "out.csv", "--json")
    del sys.modules["scalekit"]
    assert "predicting" in done.stderr
    assert json.loads(done.stdout)


def test_a_crash_or_a_timeout_fails_only_its_own_call(package, old):
    predictor, threads = load_predictor(package), ModelThreads()
    with pytest.raises(NoAnswerError, match="signal 9"):
        predict(predictor, CRASH)
    assert predict(predictor) == [11]
    with pytest.raises(ModelTimeoutError):
        asyncio.run(threads.run(partial(predict, predictor, HANG), 0.5))
    assert predict(predictor) == [11]


def test_a_loaded_model_outlives_its_environment_until_it_crashes(package, old):
    predictor = load_predictor(package)
    shutil.rmtree(old.parents[1])
    assert predict(predictor) == [11]
    for value, problem in ((CRASH, "signal 9"), (1.0, "cannot restart")):
        with pytest.raises(NoAnswerError, match=problem):
            predict(predictor, value)
    assert "was deleted" in predictor.environment.check_worker()


def test_the_worker_of_a_champion_ends_with_it(package, old):
    champion = load_champion(package.folder)
    process = champion.model.worker.process
    del champion
    assert process.poll() is not None


def test_a_trained_package_of_an_earlier_release_runs_in_a_worker(old, tmp_path):
    archive = ROOT / "tests/unit/serving/earlier/package-with-function-e825806.tgz"
    extract_archive(archive, tmp_path / "trained")
    model = load_model(ModelPackage.open(tmp_path / "trained"), old)
    parcels = pd.DataFrame({"size": [2.0, 8.0], "weight": [20.0, 20.0]})
    assert (model.predict(parcels).tolist(), model.worker.python) == (["yes", "no"], old)


def test_a_build_context_never_overwrites_another_dockerfile(package, tmp_path):
    words = ("environment", "image", package.folder, "--to", "context")
    assert [run(tmp_path, *words).returncode for _ in range(2)] == [0, 0]
    (tmp_path / "context" / "Dockerfile").write_text("FROM mine")
    assert "FolderNotEmpty" in run(tmp_path, *words).stderr
