"""The chart's Job registers the form's pipelines."""

from dataclasses import fields

import pytest
from sluice.services.kubeflow_ui.form import TrainingForm
from sluice.services.kubeflow_ui.register import main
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


def test_steps_that_read_or_change_the_outside_are_never_cached(training):
    tasks = training["pipeline_spec"]["root"]["dag"]["tasks"]
    uncached = {name for name, task in tasks.items() if not task["cachingOptions"]}
    assert uncached == {"prepare", "register", "deploy-if-requested"}
    content = tasks["ingest"]["inputs"]["parameters"]["content"]["taskOutputParameter"]
    assert content["producerTask"] == "prepare"
    assert "register" in tasks["deploy-if-requested"]["dependentTasks"]


def test_only_steps_that_read_the_source_get_its_variables(training):
    steps = training["platform_spec"]["platforms"]["kubernetes"]["deploymentSpec"]["executors"]
    readers = {name for name, step in steps.items() if "SHOP_PASSWORD" in str(step)}
    assert readers == {"exec-prepare", "exec-ingest"}
