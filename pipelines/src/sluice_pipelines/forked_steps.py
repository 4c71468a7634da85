"""Make Kubeflow's local orchestrator run steps in forks instead of new interpreters.

`kfp.local` looks up its subprocess handler for each task, and this module replaces that handler
during a run. Kubeflow's cache, retries and log, and the components, are unchanged.
"""

import contextlib
import json
import signal
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from kfp.dsl.component_factory import EXECUTOR_MODULE
from kfp.dsl.executor import Executor
from kfp.local import status, subprocess_task_handler

from sluice_pipelines.module_runner import ModuleRunner

_FILE: Final = "ephemeral_component.py"
"""The file to which Kubeflow's command writes a component's source."""
REGISTRY_STEPS: Final = frozenset({"champion", "register"})
"""The steps that load no model and need little memory. A process that trains repeatedly can run
them itself, and so keep its connection to the registry and MLflow's compiled queries."""


class ForkedTaskHandler:
    """Runs one task in a fork. Kubeflow's local orchestrator supplies the arguments."""

    def __init__(
        self,
        modules: ModuleRunner,
        *,
        full_command: Sequence[str],
        env_vars: Mapping[str, str] | None = None,
        **_others: Any,
    ) -> None:
        self._modules = modules
        self._command = full_command
        self._variables = env_vars or {}

    def run(self) -> status.Status:
        """Run the task and print the step's output."""
        show = partial(print, end="")
        # sh -ec SCRIPT SOURCE --executor_input …
        source, *arguments = self._command[self._command.index("-ec") + 2 :]
        options = dict(zip(arguments[::2], arguments[1::2], strict=False))
        if (name := options["--function_to_execute"]) in self._modules.inline_steps:
            return _run_inline(source, name, options["--executor_input"])
        with TemporaryDirectory(prefix="sluice-step-") as folder:
            file = Path(folder) / _FILE
            file.write_text(source, encoding="utf-8")
            command = [EXECUTOR_MODULE, "--component_module_path", str(file), *arguments]
            code = self._modules.run(command, show, self._variables)
        show(f"{signal.Signals(-code).name}\n" if code < 0 else "\n")
        return status.Status.FAILURE if code else status.Status.SUCCESS


def _run_inline(source: str, name: str, executor_input: str) -> status.Status:
    """Run a component in this process, and print a failure as its own process would."""
    names: dict[str, Any] = {}
    try:
        exec(source, names)  # noqa: S102 - the source of our own component
        Executor(json.loads(executor_input), names[name]).execute()
    except Exception:  # noqa: BLE001 - the log reports it
        for line in [*traceback.format_exc().splitlines(), ""]:
            print(line)  # noqa: T201 - to the log, where Kubeflow indents each call
        return status.Status.FAILURE
    return status.Status.SUCCESS


@contextlib.contextmanager
def run_steps_in_forks(runner: ModuleRunner) -> Iterator[None]:
    """Run steps in forks instead of new interpreters inside the block."""
    module: Any = subprocess_task_handler
    before: Callable[..., Any] = module.SubprocessTaskHandler
    module.SubprocessTaskHandler = partial(ForkedTaskHandler, runner)
    try:
        yield
    finally:
        module.SubprocessTaskHandler = before
