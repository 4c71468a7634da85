"""The example notebook, from a DataFrame to a promoted model and a project for Kubeflow."""

import json
import sys
from pathlib import Path

import pytest
import yaml
from sluice.services.registry_access import open_registry
from sluice.services.target import DEFAULT_WORKSPACE, Target
from sluice_components.register.same_model import digest_model
from sluice_components.registry import folder_of
from sluice_package.package import ModelPackage
from support.cli.command_line import sluice
from support.notebook import run_notebook

pytestmark = pytest.mark.integration


def test_the_notebook_promotes_a_model_and_saves_the_project_that_trains_it(tmp_path):
    cells = run_notebook(sys.executable, tmp_path)

    outputs = {name: cell.outputs for name, cell in cells.items() if cell.get("outputs")}
    printed = {name: one.text for name, found in outputs.items() for one in found if "text" in one}
    assert printed == {}
    assert all("text/html" in outputs[name][0].data for name in ("train", "deploy", "explain"))

    project = tmp_path / "churn"
    trained = sluice(project, "train", "-o", "json")
    assert trained.returncode == 0, trained.stderr
    again = ModelPackage.open(Path(json.loads(trained.stdout)["package"]))
    with open_registry(Target(), tmp_path / DEFAULT_WORKSPACE) as registry:
        promoted = ModelPackage.open(folder_of(registry.find_version("models:/churn/2")))
    assert digest_model(again) == digest_model(promoted)

    compiled = sluice(project, "pipeline", "compile")
    assert compiled.returncode == 0, compiled.stderr
    steps = next(yaml.safe_load_all(compiled.stdout))["components"]
    assert {"comp-ingest", "comp-train", "comp-evaluate", "comp-register"} <= steps.keys()
