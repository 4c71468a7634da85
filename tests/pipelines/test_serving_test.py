"""The serving test as a step: before registration, never cached, and disabled by default."""

import io
import os

import pytest
import yaml
from rich.console import Console
from sluice_cli.training import train_with_progress
from sluice_components.registry import connect
from sluice_monitor.retraining.launcher import Request
from sluice_monitor.retraining.training import TrainingOptions, carry_out
from sluice_pipelines.arguments import build_arguments
from sluice_pipelines.child_processes import find_descendants
from sluice_pipelines.manifest import compile_pipeline
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.train import ClusterTarget
from support.data.training_projects import tumour_project, write_tumour_project
from support.messages import assert_message

pytestmark = pytest.mark.integration


def demand(milliseconds):
    latency = {"metric": "latency_p95_ms", "maximum": milliseconds}
    return {
        "acceptance": [{"metric": "roc_auc", "minimum": 0.9}, latency],
        "serving_test": {"duration": "1s", "timeout": "2m"},
    }


def test_kubeflow_never_caches_the_test_and_passes_its_report_to_register(tmp_path):
    cluster = ClusterTarget(settings=ClusterSettings(notify=None))
    text = compile_pipeline(tumour_project(tmp_path, **demand(50)), cluster)
    tasks = next(yaml.load_all(text, yaml.CSafeLoader))["root"]["dag"]["tasks"]
    assert tasks["serving-test"]["cachingOptions"] == {}
    report = tasks["register"]["inputs"]["artifacts"]["serving"]["taskOutputArtifact"]
    assert report["producerTask"] == "serving-test"


def test_serving_requirements_change_no_argument_of_the_steps_before_package(tmp_path):
    plain, tested = (build_arguments(tumour_project(tmp_path, **one)) for one in ({}, demand(50)))
    assert "serving_test" not in plain.project
    assert tested._replace(project={}) == plain._replace(project={})


def test_a_model_is_registered_if_it_meets_the_requirements_and_retraining_is_refused_if_not(
    tmp_path, runner
):
    shown, workspace = io.StringIO(), tmp_path / "work"
    before = find_descendants(os.getpid())
    file = write_tumour_project(tmp_path, **demand(100_000))
    told = train_with_progress(file, workspace, Console(file=shown), runner)
    write_tumour_project(tmp_path, **demand(0.001))
    options = TrainingOptions(file=file, workspace=workspace, runner=runner)
    report = carry_out(Request(uri="models:/tumours@challenger"), options)
    assert find_descendants(os.getpid()) <= before

    assert told["compilation"] not in shown.getvalue()
    assert_message(told["compilation"], "ONNX", 171, mask=[r"\b(?!171\b)\d[\d,.e-]*"])
    assert_message(next(line for line in shown.getvalue().splitlines() if "onnx" in line), 20, 1)
    assert "  <= 100000\n" in shown.getvalue()
    client = connect(f"sqlite:///{workspace}/mlflow.db")
    assert told["serving"]["metrics"].keys() < client.get_run(told["run"]).data.metrics.keys()
    assert report.state == "Refused", report.message
    assert "latency_p95_ms <= 0.001" in report.message
    assert len(client.search_model_versions()) == 1
