"""A graph names its tasks, and rejects arguments that do not fit their step."""

import pytest
from sluice_components.artifacts import component
from sluice_pipelines.graph import Parameter, TaskList
from support.kubeflow.toy_steps import describe, load, write


def test_tasks_are_named_after_their_step_and_know_their_dependencies():
    tasks = TaskList()
    first, second = (tasks.add(write, {"text": Parameter("text")}) for _ in range(2))
    last = tasks.add(describe, {"rows": first["rows"], "plan": {}, "length": second.returned})
    assert [task.name for task in tasks.tasks] == ["write", "write-2", "describe"]
    assert (first.dependencies, last.dependencies) == (set(), {"write", "write-2"})


@pytest.mark.parametrize(
    ("step", "build", "message"),
    [
        (write, lambda _: {}, "write: missing .*'text'"),
        (write, lambda _: {"text": "", "size": 1}, "write: .*unexpected .*'size'"),
        (write, lambda rows: {"text": rows}, "'text' expects a value, but got Dataset"),
        (load, lambda _: {"model": "path"}, "'model' expects Model, but got a value"),
        (load, lambda rows: {"model": rows}, "'model' expects Model, but got Dataset"),
    ],
)
def test_arguments_must_match_the_signature(step, build, message):
    tasks = TaskList()
    rows = tasks.add(write, {"text": ""})["rows"]
    with pytest.raises(TypeError, match=message):
        tasks.add(step, build(rows))


def test_a_step_cannot_use_a_name_that_kubeflow_would_not_ship():
    def step(names: list[str]) -> list[bool]:
        return [bool(pytest.approx(len(name))) for name in names]

    with pytest.raises(TypeError, match="import pytest inside"):
        component(step)
