"""The states of a run's steps, and its log file."""

import io
from itertools import count
from threading import Thread
from types import SimpleNamespace

from sluice_pipelines import orchestrator
from sluice_pipelines.orchestrator import RunLog
from sluice_pipelines.progress import StepState


def start(*running, file=None, on_progress=lambda _: None):
    log = RunLog(["one", "two"], file or io.BytesIO(), on_progress)
    for name in running:
        log.change(name, StepState.RUNNING)
    return log


def test_every_change_of_a_step_is_reported_once():
    seen = []
    log = start("one", on_progress=lambda steps: seen.append([step.state for step in steps]))
    log.change("one", StepState.DONE)
    assert seen == [["waiting", "waiting"], ["running", "waiting"], ["done", "waiting"]]


def test_the_log_holds_the_states_and_the_output():
    file = io.BytesIO()
    start("one", file=file).show("one", "words of the step")
    assert (
        file.getvalue()[len("11:15:26.760") :] == b" Step 'one': running\n    words of the step\n"
    )


def test_step_output_that_imitates_a_status_line_is_ignored():
    log = start("one")
    for line in ("11:15:26.760 Step 'two': running", "a cell has sluice-progress: 3 of 4"):
        log.show("one", line)
    assert [(step.state, step.note) for step in log.steps] == [("running", ""), ("waiting", "")]


def test_steps_are_followed_on_a_disk_that_has_no_room_for_the_log():
    with io.FileIO("/dev/full", "w") as file:
        assert start("one", file=file).steps[0].state is StepState.RUNNING


def test_the_output_of_parallel_steps_is_distinguished():
    file = io.BytesIO()
    log = start("one", "two", file=file)
    log.show("two", "words of two")
    log.show("one", "sluice-progress: 3 of 4")
    assert [step.note for step in log.steps] == ["3 of 4", ""]
    assert b"    [two] words of two\n" in file.getvalue()


def test_a_step_that_ends_while_another_one_is_reported_stays_ended(monkeypatch):
    log = start("one", "two")
    ending, looks = Thread(target=log.change, args=("two", StepState.FAILED)), count(1)

    def monotonic():
        if next(looks) == 2:  # first the finished step, then the running one
            ending.start()
            ending.join(0.2)
        return 0.0

    monkeypatch.setattr(orchestrator, "time", SimpleNamespace(monotonic=monotonic))
    log.change("one", StepState.DONE)
    ending.join()
    assert [step.state for step in log.steps] == ["done", "failed"]
