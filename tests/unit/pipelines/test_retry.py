"""Under Argo's retry logic, steps are attempted as often as the project specifies."""

import pytest
import yaml
from sluice_pipelines.manifest import compile_pipeline
from sluice_pipelines.settings import STEPS, ClusterSettings, StepSettings
from sluice_pipelines.train import ClusterTarget
from support.data.training_projects import tumour_project
from support.house import ROOT, snippets
from support.kubeflow.retry import (
    UPSTREAM,
    Attempt,
    defaults_of_our_chart,
    is_tried_again,
    policy_of,
)

OURS = defaults_of_our_chart()


@pytest.fixture(scope="module")
def spec(tmp_path_factory):
    """The pipeline of a project whose split is never retried."""
    settings = ClusterSettings(steps={"split": StepSettings(retries=0)})
    project = tumour_project(tmp_path_factory.mktemp("project"))
    return next(
        yaml.load_all(compile_pipeline(project, ClusterTarget(settings=settings)), yaml.CSafeLoader)
    )


def attempts(policy, defaults, seconds_each, **ending) -> int:
    """How often a step is started if it always fails after the given seconds."""
    number, seconds = 1, float(seconds_each)
    while is_tried_again(policy, defaults, Attempt(number=number, seconds=seconds, **ending)):
        pause = 30 * 2 ** (number - 1)
        number, seconds = number + 1, seconds + pause + seconds_each
    return number


@pytest.mark.parametrize("step", ["ingest", "train", "register", "split"])
def test_a_program_that_fails_late_is_started_as_often_as_its_step_specifies(spec, step) -> None:
    limits = StepSettings(retries=0) if step == "split" else STEPS[step]
    policy, late = policy_of(spec, step), limits.timeout.total_seconds()
    assert attempts(policy, OURS, late, exit_code=1) == limits.retries + 1
    assert attempts(policy, OURS, late, exit_code=None, lost=True) == limits.retries + 1


def test_a_permanent_failure_is_not_retried(spec) -> None:
    message = "main: Error (exit code 1): Failed permanently: s3://raw/a.csv: no such file"
    assert attempts(policy_of(spec, "ingest"), OURS, 5, exit_code=1, message=message) == 1


def test_kubeflow_defaults_retry_no_failed_program(spec) -> None:
    policy = policy_of(spec, "ingest")
    assert attempts(policy, UPSTREAM, 5, exit_code=1) == 1
    assert attempts(policy, UPSTREAM, 5, exit_code=None, lost=True) == 4


def test_the_page_documents_what_our_chart_sets() -> None:
    page = ROOT / "docs" / "guides" / "pipelines.md"
    (shown,) = (s for s in snippets("yaml") if s.page == page and "retryStrategy" in s.text)
    assert yaml.safe_load(shown.text)["spec"]["templateDefaults"]["retryStrategy"] == OURS


def test_a_graph_is_not_run_again_because_a_step_in_it_has_failed() -> None:
    assert attempts(None, OURS, 5, exit_code=None) == 1
