"""With `--pods`, a step is retried only if that can help."""

import pytest
from sluice_pipelines.errors import PipelineFailedError
from sluice_pipelines.graph import Graph, TaskList
from sluice_pipelines.orchestrator import run_graph
from sluice_pipelines.pod.failure_reason import find_problem
from sluice_pipelines.pod.run import PodSteps, StepConfigs
from sluice_pipelines.settings import ClusterSettings, StepSettings
from sluice_pipelines.to_kubeflow import list_pauses
from sluice_pipelines.workspace import Workspace


def champion() -> str:
    return ""


class WithoutPauses(PodSteps):
    def list_pauses(self, task):
        return [0 for _ in super().list_pauses(task)]


def test_the_pause_doubles_with_each_retry():
    assert list_pauses(StepSettings(retries=3, backoff="30s")) == [30, 60, 120]


@pytest.mark.parametrize(
    ("lines", "attempts"),
    [
        (["Failed permanently: no such file"], 1),
        (["timeout", "Failed permanently: no such file"], 2),
        (["timeout", "timeout", "a cell contains Failed permanently: x"], 3),
    ],
)
def test_a_permanent_failure_ends_the_attempts(tmp_path, lines, attempts):
    made, tasks = [], TaskList()

    class Failing:
        def run_step(self, _attempt, show):
            made.append(lines[len(made)])
            show(made[-1])
            return False

    tasks.add(champion, {})
    containers = {"champion": {"image": "ours:1", "command": ["true"], "args": []}}
    compiled = StepConfigs(pipeline="toy", containers=containers, platform={})
    steps = WithoutPauses(Failing(), compiled, ClusterSettings(steps={"champion": {"retries": 2}}))
    with pytest.raises(PipelineFailedError, match="champion"):
        run_graph(Graph(name="toy", tasks=tasks.tasks), {}, steps, Workspace(root=tmp_path))
    assert len(made) == attempts


@pytest.mark.parametrize(
    ("reason", "may_pass", "is_permanent"),
    [
        ("InvalidImageName", False, True),
        ("ErrImageNeverPull", False, True),
        ("ImagePullBackOff", True, True),
        ("CreateContainerConfigError", True, False),
    ],
)
def test_a_pod_without_its_image_is_not_created_again(reason, may_pass, is_permanent):
    waiting = [{"state": {"waiting": {"reason": reason}}}]
    problem = find_problem({"status": {"phase": "Pending", "containerStatuses": waiting}})
    assert (problem.may_pass, problem.is_permanent) == (may_pass, is_permanent)
