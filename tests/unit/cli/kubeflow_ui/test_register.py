"""The chart's Job registers the form's pipelines."""

from dataclasses import fields
from datetime import timedelta

import pytest
from sluice.services.kubeflow_ui.form import TrainingForm
from sluice.services.kubeflow_ui.pipelines import Site
from sluice.services.kubeflow_ui.register import main
from sluice_pipelines.settings import ClusterSettings, StepSettings
from support.kubeflow.double import kubeflow_double


@pytest.fixture
def kubeflow():
    with kubeflow_double() as double:
        yield double


@pytest.fixture(scope="module")
def training():
    """The training pipeline as Kubeflow receives it."""
    with kubeflow_double() as double:
        register(double, "--variable=SHOP_PASSWORD")
        return next(iter(double.versions.values()))["pipeline_spec"]


def register(kubeflow, *arguments, pauses=()):
    return main([f"--host={kubeflow.url}", *arguments], pauses)


@pytest.mark.slow
def test_a_version_is_added_only_if_the_newest_one_differs(kubeflow):
    counts = []
    for tag in ("1", "1", "2", "1", "1"):
        assert register(kubeflow, f'--settings={{"image": "sluice-components:{tag}"}}') == 0
        counts.append(len(kubeflow.versions))
    assert counts == [2, 2, 4, 6, 6]
    names = [one["display_name"] for one in kubeflow.pipelines.values()]
    assert names == ["sluice-train", "sluice-predict"]


@pytest.mark.slow
def test_registration_waits_for_the_api(kubeflow):
    kubeflow.refuse = 503
    assert register(kubeflow, pauses=(0.0,)) == 1
    assert register(kubeflow, pauses=Pauses(kubeflow)) == 0


class Pauses(list):
    """Ends the outage after the first attempt."""

    def __init__(self, kubeflow):
        self.kubeflow = kubeflow

    def __iter__(self):
        yield 0.0
        self.kubeflow.refuse = 0
        yield 0.0


def test_invalid_chart_values_are_named(kubeflow, capsys):
    assert register(kubeflow, '--settings={"steps": {"trian": {}}}') == 1
    assert "trian" in capsys.readouterr().err


def test_every_field_has_a_description_and_a_default(training):
    parameters = training["pipeline_spec"]["root"]["inputDefinitions"]["parameters"]
    defaults = {field.name: field.default for field in fields(TrainingForm)} | {"deploy": False}
    assert {name: one["defaultValue"] for name, one in parameters.items()} == defaults
    assert all(one["description"] for one in parameters.values())
    assert parameters["deploy"]["literals"] == [False, True]


def test_no_task_is_cached_because_each_depends_on_the_outside(training):
    tasks = training["pipeline_spec"]["root"]["dag"]["tasks"]
    assert not any(task["cachingOptions"] for task in tasks.values())


def test_the_graph_is_small_and_has_one_task_for_each_stage(training):
    """Counts as Kubeflow 2.17 does: frontend/src/lib/v2/StaticFlow.ts, and a driver per task."""
    spec = training["pipeline_spec"]
    tasks = spec["root"]["dag"]["tasks"]
    artifacts = sum(
        len(one["outputDefinitions"]["artifacts"]) for one in spec["components"].values()
    )
    inputs = sum(len(one["inputs"].get("artifacts", ())) for one in tasks.values())
    after = {name: one.get("dependentTasks", []) for name, one in tasks.items()}
    assert after == {
        "prepare-data": [],
        "train-and-evaluate": ["prepare-data"],
        "register": ["train-and-evaluate"],
        "deploy-if-requested": ["register", "train-and-evaluate"],
    }
    nodes, edges = len(tasks) + artifacts, artifacts + inputs + sum(map(len, after.values()))
    assert (nodes, edges, 1 + 2 * len(tasks)) == (14, 19, 9)
    # Without these two, Kubeflow's layout puts the last task behind the minimap.
    outputs = spec["components"]["comp-train-and-evaluate"]["outputDefinitions"]["artifacts"]
    assert sorted(outputs) == ["metrics", "package", "report", "visualizations"]
    assert list(tasks["deploy-if-requested"]["inputs"]["parameters"]) == ["deploy"]


def test_a_task_gets_the_largest_limits_and_the_total_time_of_its_steps():
    steps = {"split": StepSettings(memory_limit="10Gi", cpu="1", timeout="2h")}
    limits = Site(settings=ClusterSettings(steps=steps)).combine("ingest", "validate", "split")
    assert (limits.cpu, limits.memory, limits.memory_limit) == ("1", "1Gi", "10Gi")
    assert (limits.timeout, limits.retries) == (timedelta(hours=4), 3)


def test_only_steps_that_read_the_source_get_its_variables(training):
    steps = training["platform_spec"]["platforms"]["kubernetes"]["deploymentSpec"]["executors"]
    readers = {name for name, step in steps.items() if "SHOP_PASSWORD" in str(step)}
    assert readers == {"exec-prepare-data"}
