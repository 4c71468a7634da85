"""Real steps in child processes and inline: their values, failures and cached outputs."""

import contextlib
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from sluice_components.register.step import champion
from sluice_pipelines.errors import PipelineFailedError
from sluice_pipelines.graph import Graph, Parameter, TaskList
from sluice_pipelines.local_steps import LocalSteps
from sluice_pipelines.module_runner import ModuleRunner, start_module_runner
from sluice_pipelines.orchestrator import run_graph
from sluice_pipelines.workspace import Workspace
from support.house import ROOT
from support.kubeflow.toy_steps import describe, misbehave, read_store, write


@pytest.fixture(scope="module")
def forks():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(ROOT / "tests"))
        with start_module_runner(["sluice_pipelines.step_call", write.__module__]) as runner:
            yield runner


@pytest.fixture
def inline():
    runner = ModuleRunner(None, {})
    runner.inline_steps = frozenset({"write", "describe", "misbehave", "read_store"})
    return runner


@pytest.fixture(params=["forks", "inline"])
def runner(request):
    return request.getfixturevalue(request.param)


def run(runner, root, text="abc", *, is_cached=True, on_progress=lambda _: None):
    tasks = TaskList()
    written = tasks.add(write, {"text": Parameter("text")}, is_cached=is_cached)
    arguments = {"rows": written["rows"], "plan": {"seed": 1}, "length": written.returned}
    outputs = {"rows": written["rows"], "text": tasks.add(describe, arguments).returned}
    graph = Graph(name="toy", tasks=tasks.tasks, outputs=outputs)
    return run_graph(graph, {"text": text}, LocalSteps(runner), Workspace(root=root), on_progress)


def list_states(finished):
    return [step.state for step in finished.steps]


def fail(runner, root, how):
    tasks = TaskList()
    tasks.add(misbehave, {"how": how})
    with pytest.raises(PipelineFailedError) as failed:
        run_graph(
            Graph(name="toy", tasks=tasks.tasks), {}, LocalSteps(runner), Workspace(root=root)
        )
    return failed.value


def test_a_step_receives_numbers_as_in_kubeflow_and_reports_progress(runner, tmp_path):
    seen = []
    finished = run(runner, tmp_path, on_progress=seen.append)
    assert finished.outputs["text"] == "['abc', {'sizes': [3.0]}, {'seed': 1.0}, 3]"
    assert [steps[0].note for steps in seen if steps[0].note] == ["1 of 2 parts"]


@pytest.mark.parametrize(
    ("how", "code", "reason"),
    [
        ("one\ntwo\n\nthree", "StepFailed", "ValueError: one two"),
        ("No space left on device", "DiskFull", "--workspace"),
        ("memory", "OutOfMemory", "(MemoryError)"),
    ],
)
def test_an_exception_is_explained_and_logged(runner, tmp_path, how, code, reason):
    error = fail(runner, tmp_path, how)
    assert (error.step, error.code) == ("misbehave", code)
    assert reason in error.reason
    assert "three" not in error.reason
    assert "last words\n    Traceback" in Path(error.log).read_text()


@pytest.mark.parametrize(
    ("failures", "answer", "tries"),
    [(1, "timeout", 2), (9, "timeout", 3), (9, "AWS Error ACCESS_DENIED", 1), (9, "column", 1)],
)
def test_only_an_outage_is_retried(runner, tmp_path, failures, answer, tries):
    tasks, file = TaskList(), tmp_path / "tries"
    tasks.add(read_store, {"tries": str(file), "failures": failures, "answer": answer})
    graph, steps = Graph(name="toy", tasks=tasks.tasks), LocalSteps(runner, pauses=(0, 0))
    with pytest.raises(PipelineFailedError) if failures > 1 else contextlib.nullcontext():
        run_graph(graph, {}, steps, Workspace(root=tmp_path))
    assert len(file.read_text()) == tries


def test_a_step_that_the_system_killed_fails_and_reports_it(forks, tmp_path):
    error = fail(forks, tmp_path, "kill")
    assert (error.step, error.code) == ("misbehave", "StepKilled")
    assert "SIGKILL" in error.reason


def test_a_step_that_exits_early_has_failed(forks, tmp_path):
    assert fail(forks, tmp_path, "exit").code == "StepFailed"


def test_steps_are_reused_although_their_metrics_have_no_file(inline, tmp_path):
    first, second = run(inline, tmp_path), run(inline, tmp_path)
    assert list_states(second) == ["reused", "reused"]
    assert second.outputs == first.outputs


@pytest.mark.parametrize("change", [{"text": "other"}, {"is_cached": False}])
def test_a_step_that_runs_again_invalidates_later_steps(inline, tmp_path, change):
    run(inline, tmp_path)
    assert list_states(run(inline, tmp_path, **change)) == ["done", "done"]


def test_a_step_whose_output_was_deleted_runs_again(inline, tmp_path):
    Path(run(inline, tmp_path).outputs["rows"].path).unlink()
    assert list_states(run(inline, tmp_path)) == ["done", "done"]


def test_a_damaged_cache_entry_is_replaced(inline, tmp_path):
    run(inline, tmp_path)
    for entry in (tmp_path / "cache").iterdir():
        entry.write_text(entry.read_text()[:9])
    assert list_states(run(inline, tmp_path)) == ["done", "done"]
    assert list_states(run(inline, tmp_path)) == ["reused", "reused"]


def test_only_outputs_in_this_workspace_are_reused(inline, tmp_path):
    run(inline, tmp_path / "before")
    shutil.copytree(tmp_path / "before", tmp_path / "now")
    rows = run(inline, tmp_path / "now").outputs["rows"]
    assert Path(rows.path).is_relative_to(tmp_path / "now")


@pytest.mark.slow
def test_a_registry_step_does_not_start_an_idle_server(tmp_path, monkeypatch):
    runner, tasks = ModuleRunner(None, {}), TaskList()
    runner.is_idle = True
    monkeypatch.setattr(runner, "start", lambda *_: pytest.fail("started a process"))
    found = tasks.add(champion, {"tracking_uri": f"sqlite:///{tmp_path}/none.db", "name": "toy"})
    graph = Graph(name="toy", tasks=tasks.tasks, outputs={"champion": found.returned})
    finished = run_graph(graph, {}, LocalSteps(runner), Workspace(root=tmp_path))
    assert finished.outputs == {"champion": ""}


def test_local_runs_do_not_import_kubeflow():
    modules = ", ".join(f"sluice_pipelines.{m}" for m in ("runner", "predict_runner", "step_main"))
    code = f"import sys; sys.modules['kfp'] = None; import {modules}"
    subprocess.run([sys.executable, "-c", code], check=True)
