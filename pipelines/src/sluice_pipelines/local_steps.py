"""Run steps on this machine, each in a child process."""

import contextlib
import io
import json
import logging
import re
import signal
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from sluice_components.ingest.snapshot import list_snapshot_variables
from sluice_components.step_failure import is_outage

from sluice_pipelines.errors import StepFailure, explain_exception, explain_kill
from sluice_pipelines.graph import Task
from sluice_pipelines.module_runner import ModuleRunner
from sluice_pipelines.step_call import FAILURE_MARK, StepCall, Values, describe_exception

REGISTRY_STEPS: Final = frozenset({"champion", "register"})
"""The steps that load no model and need little memory. A process that trains repeatedly can run
them itself, and so keep its connection to the registry and MLflow's compiled queries. So does a
run that has reused all earlier steps."""
SHORT_PAUSES: Final = (1.0, 3.0)
"""Seconds before each retry while a user is waiting."""
_WATCHDOG: Final = re.compile(r"Timeout \([\d:.]+\)!")
"""What `faulthandler` prints before it ends a step whose function cannot be interrupted."""


class LocalSteps:
    """An `Executor` that runs each step with a module runner."""

    def __init__(
        self,
        modules: ModuleRunner,
        secrets: Mapping[str, str] | None = None,
        pauses: Sequence[float] = SHORT_PAUSES,
    ) -> None:
        """Each child process gets `secrets` as variables, because its arguments are stored."""
        self._modules, self._pauses = modules, pauses
        # Steps start in other threads, which do not see the snapshots of this one.
        self._variables = {**list_snapshot_variables(), **(secrets or {})}

    def describe(self, task: Task) -> Any:
        """See `Executor`. The first step's content key covers the code."""
        return dict(task.variables)

    def list_pauses(self, _task: Task) -> Sequence[float]:
        """See `Executor`. Only outages are retried, because a machine has no nodes that fail."""
        return self._pauses

    def stop(self) -> None:
        """See `Executor`. `stop_children_on_interrupt` stops the processes."""

    def run(self, task: Task, call: StepCall, show: Callable[[str], None]) -> Values | StepFailure:
        """See `Executor`."""
        spares_server = self._modules.is_idle and task.name in REGISTRY_STEPS
        if spares_server or task.name in self._modules.inline_steps:
            return _run_inline(call, show)
        output = _Output(show)
        command = ["sluice_pipelines.step_main", call.encode()]
        status = self._modules.run(command, output.read, task.variables, self._variables)
        if status == 0:
            try:
                return call.read_outputs()
            except FileNotFoundError:
                return StepFailure(
                    "exited before it had finished", code="StepFailed", is_permanent=True
                )
        if status < 0:
            output.read(signal.Signals(-status).name)
        return output.failure or replace(explain_kill(output.last_line), is_permanent=True)


class _Output:
    """Separates a step's failure report from the rest of its output."""

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self.failure: StepFailure | None = None
        self.last_line = ""

    def read(self, line: str) -> None:
        if line.startswith(FAILURE_MARK):
            with contextlib.suppress(ValueError, TypeError):  # then it is ordinary output
                may_pass, *described = json.loads(line.removeprefix(FAILURE_MARK))
                self.failure = replace(explain_exception(*described), is_permanent=not may_pass)
                return
        if _WATCHDOG.fullmatch(line.strip()):
            message = "was stopped because its function ran past its `timeout`"
            self.failure = StepFailure(message, code="StepFailed", is_permanent=True)
        self.last_line = line.strip() or self.last_line
        self._show(line.rstrip("\n"))


def _run_inline(call: StepCall, show: Callable[[str], None]) -> Values | StepFailure:
    printed = io.StringIO()
    logger, handler = logging.getLogger("sluice_components"), logging.StreamHandler(printed)
    logger.addHandler(handler)
    try:
        with contextlib.redirect_stdout(printed):
            StepCall.decode(call.encode()).execute()  # the same values as in a child process
    except Exception as error:  # noqa: BLE001 - the orchestrator reports it
        traceback.print_exc(file=printed)
        return replace(
            explain_exception(*describe_exception(error)), is_permanent=not is_outage(error)
        )
    finally:
        logger.removeHandler(handler)
        for line in printed.getvalue().splitlines():
            show(line)
    return call.read_outputs()
