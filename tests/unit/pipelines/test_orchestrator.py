"""The order of tasks, parallel tasks, retries and reported states, with a scripted executor."""

from threading import Barrier, Event

import pytest
from sluice_pipelines.errors import PipelineFailedError, StepFailure
from sluice_pipelines.graph import Graph, TaskList
from sluice_pipelines.orchestrator import run_graph
from sluice_pipelines.progress import StepState
from sluice_pipelines.workspace import Workspace
from support.kubeflow.toy_steps import attempt, prepare
from support.messages import assert_message

FAILURE = StepFailure("a.csv: gone", code="Source")
ROUND = ["attempt", "attempt-2", "attempt-3"]


class Scripted:
    """An executor whose steps succeed unless the script returns a failure."""

    def __init__(self, root, script=lambda _: None, pauses=()):
        self.root, self.script, self.pauses = root, script, pauses
        self.stopped, self.seen, self.ended = Event(), [], []

    def describe(self, _):
        return None

    def list_pauses(self, _):
        return self.pauses

    def stop(self):
        self.stopped.set()

    def run(self, task, _call, show):
        show(f"words of {task.name}")
        result = self.script(task.name) or {"Output": task.name}
        self.ended.append(task.name)
        return result

    def run_graph(self):
        tasks = TaskList()
        prepared = tasks.add(prepare, {}).returned
        first = [tasks.add(attempt, {"prepared": prepared}) for _ in ROUND]
        tasks.add(attempt, {"prepared": first[0].returned})
        graph = Graph(name="toy", tasks=tasks.tasks)
        return run_graph(graph, {}, self, Workspace(root=self.root), self.seen.append)

    def list_states(self, at=-1):
        return [step.state for step in self.seen[at]]


def test_tasks_of_one_step_with_the_same_dependencies_run_in_parallel(tmp_path):
    together = Barrier(3, timeout=30)

    def script(task):
        if task in ROUND:
            together.wait()

    steps = Scripted(tmp_path, script)
    steps.run_graph()
    assert (steps.ended[0], steps.ended[-1]) == ("prepare", "attempt-4")
    assert sorted(steps.ended[1:-1]) == ROUND


def test_tasks_that_run_alongside_a_failed_task_are_stopped(tmp_path):
    together = Barrier(3, timeout=30)

    def script(task):
        if task not in ROUND:
            return None
        together.wait()
        assert task == "attempt-2" or steps.stopped.wait(30)
        return FAILURE

    steps = Scripted(tmp_path, script)
    with pytest.raises(PipelineFailedError, match="attempt-2"):
        steps.run_graph()
    assert steps.list_states() == ["done", "stopped", "failed", "stopped", "waiting"]


def test_a_task_that_waits_for_its_retry_is_not_started_after_a_stop(tmp_path):
    waiting = Event()

    def script(task):
        if task == "attempt-2":
            assert waiting.wait(30)
            return StepFailure("no", code="Source", is_permanent=True)
        if task == "attempt":
            waiting.set()
            return FAILURE
        return None

    steps = Scripted(tmp_path, script, pauses=[3600])
    with pytest.raises(PipelineFailedError, match="attempt-2"):
        steps.run_graph()
    assert steps.ended.count("attempt") == 1


def test_steps_are_listed_in_execution_order(tmp_path):
    names = [step.name for step in Scripted(tmp_path).run_graph().steps]
    assert names == ["prepare", *ROUND, "attempt-4"]


def test_a_failed_step_is_named_with_its_reason_and_its_log(tmp_path):
    with pytest.raises(PipelineFailedError) as failed:
        Scripted(tmp_path, lambda _: FAILURE).run_graph()
    error, (log,) = failed.value, (tmp_path / "logs").iterdir()
    assert (error.step, error.reason, error.code) == ("prepare", "a.csv: gone", "Source")
    assert error.log == str(log)
    assert "    words of prepare\n" in log.read_text()


def test_finished_steps_of_a_failed_run_are_marked_reused_before_the_next_step_starts(tmp_path):
    with pytest.raises(PipelineFailedError):
        Scripted(tmp_path, lambda task: FAILURE if task == "attempt-4" else None).run_graph()
    steps = Scripted(tmp_path)
    steps.run_graph()
    assert steps.list_states(-2) == ["reused"] * 4 + ["running"]


def test_steps_that_never_ran_are_marked_reused(tmp_path):
    Scripted(tmp_path).run_graph()
    assert {step.state for step in Scripted(tmp_path).run_graph().steps} == {StepState.REUSED}


def test_a_step_that_was_interrupted_was_stopped_and_has_not_failed(tmp_path):
    def script(_):
        raise KeyboardInterrupt

    steps = Scripted(tmp_path, script)
    with pytest.raises(KeyboardInterrupt):
        steps.run_graph()
    assert steps.list_states() == ["stopped"] + ["waiting"] * 4


def test_the_reason_of_a_failed_attempt_is_reported_before_the_next_one(tmp_path):
    steps = Scripted(tmp_path, lambda _: None if steps.ended else FAILURE, pauses=[0.001])
    first = steps.run_graph().steps[0]
    (waiting,) = [seen[0] for seen in steps.seen if seen[0].note]
    assert waiting.state is StepState.WAITING
    assert_message(waiting.note, "a.csv: gone", "0.001 s")
    assert (first.state, first.note) == (StepState.DONE, "")
