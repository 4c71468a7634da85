"""Run a graph without Kubeflow: order, caching, retries, parallel tasks and progress.

An `Executor` decides where a step runs: `LocalSteps` in a child process, `PodSteps` in a Pod.
"""

import contextlib
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import CancelledError, Future, as_completed
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from itertools import groupby
from pathlib import Path
from threading import Event, RLock, Thread
from typing import Any, BinaryIO, Final, Protocol

from sluice_components.progress import PROGRESS_MARK
from sluice_components.workspace import remove_abandoned_spill

from sluice_pipelines.cache import StepCache
from sluice_pipelines.errors import PipelineFailedError, StepFailure
from sluice_pipelines.graph import Graph, Task, resolve
from sluice_pipelines.progress import OnProgress, Step, StepState
from sluice_pipelines.step_call import StepCall, Values
from sluice_pipelines.workspace import Workspace

_STOP_SECONDS: Final = 10.0
"""How long to wait for parallel tasks to end after they were stopped."""


class RunLog:
    """The steps of one run. Parallel steps may report from their own threads."""

    def __init__(self, names: Iterable[str], file: BinaryIO, on_progress: OnProgress) -> None:
        """Report all steps as waiting. The file should be unbuffered."""
        self._file = file
        self._on_progress = on_progress
        self._steps = {name: Step(name=name) for name in names}
        self._began: dict[str, float] = {}
        self._lock = RLock()
        on_progress(self.steps)

    @property
    def steps(self) -> tuple[Step, ...]:
        """All steps, in execution order."""
        return tuple(self._steps.values())

    def change(self, name: str, state: StepState, note: str = "") -> None:
        """Log and report the new state of a step."""
        with self._lock:
            if state is StepState.RUNNING:
                self._began[name] = time.monotonic()
            now = f"{datetime.now().astimezone():%H:%M:%S.%f}"[:-3]
            self._write(f"{now} Step {name!r}: {state}" + (f" ({note})" if note else ""))
            self._report(name, state, note)

    def show(self, name: str, line: str) -> None:
        """Log a line of a step's output, and report it if it is a progress note."""
        with self._lock:
            is_alone = sum(step.state is StepState.RUNNING for step in self.steps) <= 1
            self._write(f"    {line}" if is_alone else f"    [{name}] {line}")
            if line.startswith(PROGRESS_MARK) and self._steps[name].state is StepState.RUNNING:
                self._report(name, StepState.RUNNING, line.removeprefix(PROGRESS_MARK))

    def interrupt(self) -> None:
        """Mark all running steps as stopped."""
        with self._lock:
            for step in self.steps:
                if step.state is StepState.RUNNING:
                    self.change(step.name, StepState.STOPPED)

    def _write(self, line: str) -> None:
        with contextlib.suppress(OSError):  # a full disk is reported by the step that it affects
            self._file.write(f"{line}\n".encode(errors="replace"))

    def _report(self, name: str, state: StepState, note: str) -> None:
        """Update a step and the elapsed time of all running steps, then report progress."""
        is_timed = state not in {StepState.WAITING, StepState.REUSED}
        seconds = self._measure(name) if is_timed else 0.0
        self._steps[name] = Step(name=name, state=state, seconds=seconds, note=note)
        for other in self.steps:
            if other.state is StepState.RUNNING and other.name != name:
                self._steps[other.name] = replace(other, seconds=self._measure(other.name))
        self._on_progress(self.steps)

    def _measure(self, name: str) -> float:
        return time.monotonic() - self._began[name]


class Executor(Protocol):
    """Runs single attempts at steps. Several threads may use it at once."""

    def describe(self, task: Task) -> Any:
        """Return what determines the task's outputs besides its arguments, as JSON data."""
        ...

    def list_pauses(self, task: Task, /) -> Sequence[float]:
        """Return the seconds to wait before each retry."""
        ...

    def run(self, task: Task, call: StepCall, show: Callable[[str], None]) -> Values | StepFailure:
        """Run a step, pass each line of its output to `show`, and return its outputs."""
        ...

    def stop(self) -> None:
        """Stop the running steps."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class FinishedRun:
    """A run in which every step succeeded or was reused."""

    outputs: Values
    steps: tuple[Step, ...]
    log: Path
    task_outputs: Mapping[str, Values] = field(default_factory=dict)
    """The outputs of every task, by its name."""


def run_graph(
    graph: Graph,
    parameters: Mapping[str, str],
    executor: Executor,
    place: Workspace,
    on_progress: OnProgress = lambda _: None,
) -> FinishedRun:
    """Run the tasks in order. Adjacent tasks of one step with the same dependencies run at once.

    Args:
        graph: What to run.
        parameters: The values that differ from the graph's defaults.
        executor: Runs the steps.
        place: The workspace, which the caller has locked.
        on_progress: Called whenever a step changes.

    Raises:
        PipelineFailedError: A step failed.
    """
    remove_abandoned_spill(place.outputs)
    name = f"{graph.name}-{datetime.now(UTC):%Y-%m-%d-%H-%M-%S-%f}"
    path = place.locate_log(name)
    place.logs.mkdir(parents=True, exist_ok=True)
    with path.open("wb", buffering=0) as file:
        run = _Run(
            parameters={**graph.parameters, **parameters},
            executor=executor,
            cache=StepCache(place.cache, place.outputs),
            folder=place.outputs / name,
            log=RunLog((task.name for task in graph.tasks), file, on_progress),
            log_path=path,
            outputs={},
            stopped=Event(),
        )
        try:
            for _, alike in groupby(graph.tasks, lambda task: (task.step, task.dependencies)):
                run.run_together([*alike])
        finally:
            run.log.interrupt()
    outputs = {name: run.resolve(output) for name, output in graph.outputs.items()}
    return FinishedRun(outputs=outputs, steps=run.log.steps, log=path, task_outputs=run.outputs)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Run:
    """A run in progress."""

    parameters: Mapping[str, str]
    executor: Executor
    cache: StepCache
    folder: Path
    log: RunLog
    log_path: Path
    outputs: dict[str, Values]
    """The outputs of each finished task."""
    stopped: Event

    def resolve(self, value: Any) -> Any:
        """Return the value that an argument refers to."""
        return resolve(value, self.outputs, self.parameters)

    def run_together(self, tasks: Sequence[Task]) -> None:
        """Run tasks in parallel. The first failure or an interrupt stops the others."""
        if len(tasks) == 1:
            self._run_task(tasks[0])  # in this thread, which receives Ctrl-C
            return
        started = [self._start(task) for task in tasks]
        try:
            for future in as_completed(future for _, future in started):
                future.result()
        except BaseException:
            self.stopped.set()
            self.executor.stop()
            end = time.monotonic() + _STOP_SECONDS
            for thread, _ in started:
                thread.join(max(0.0, end - time.monotonic()))
            raise

    def _start(self, task: Task) -> tuple[Thread, Future[None]]:
        future: Future[None] = Future()

        def run() -> None:
            try:
                self._run_task(task)
            except BaseException as error:  # noqa: BLE001 - raised again in the waiting thread
                future.set_exception(error)
            else:
                future.set_result(None)

        # Unlike a pool's thread, a daemon thread cannot keep the program from exiting.
        thread = Thread(target=run, name=task.name, daemon=True)
        thread.start()
        return thread, future

    def _run_task(self, task: Task) -> None:
        arguments = {name: self.resolve(value) for name, value in task.arguments.items()}
        keyed = {name: value for name, value in arguments.items() if name not in task.unkeyed}
        key = self.cache.build_key(task.name, self.executor.describe(task), keyed)
        if task.is_cached and (known := self.cache.find(key)) is not None:
            self.outputs[task.name] = known
            self.log.change(task.name, StepState.REUSED)
            return
        call = StepCall(step=task.step, arguments=arguments, folder=self.folder / task.name)
        self.outputs[task.name] = self._run_attempts(task, call)
        if task.is_cached:
            self.cache.store(key, self.outputs[task.name])
        self.log.change(task.name, StepState.DONE)

    def _run_attempts(self, task: Task, call: StepCall) -> Values:
        pauses = iter(self.executor.list_pauses(task))
        while True:
            self.log.change(task.name, StepState.RUNNING)
            result = self.executor.run(task, call, partial(self.log.show, task.name))
            if not isinstance(result, StepFailure):
                return result
            if self.stopped.is_set():
                raise CancelledError
            self.log.change(task.name, StepState.FAILED)
            pause = None if result.is_permanent else next(pauses, None)
            if pause is None:
                log = str(self.log_path)
                raise PipelineFailedError(
                    task.name, result.message, log, code=result.code, cause=result.cause
                )
            note = f"{result.message}; retrying in {pause:g} s"
            self.log.change(task.name, StepState.WAITING, note)
            if self.stopped.wait(pause):
                raise CancelledError
