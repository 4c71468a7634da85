"""Run pipeline steps on the fork server, which imports more libraries than the product's runner."""

import os
import shlex
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from sluice_components import registry
from sluice_pipelines.module_runner import ModuleRunner

from support.forking.interpreters import step_python
from support.resources import PROCESS_RESOURCES


class PreloadedRunner(ModuleRunner):
    """A module runner that also forks for steps that have their own environment variables."""

    def __init__(self) -> None:
        super().__init__(None, {})
        self._python = step_python()

    def start(
        self,
        command: Sequence[str],
        output: int,
        variables: Mapping[str, str] | None = None,
        late_variables: Mapping[str, str] | None = None,
    ):
        if command[0] == registry.__name__:
            shutil.copyfile(_create_empty_registry(), registry.sqlite_file(command[1]))
        return subprocess.Popen(
            [*self._python, "-m", *command],
            env={
                **os.environ,
                "_KFP_RUNTIME": "true",
                **(late_variables or {}),
                **(variables or {}),
            },
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )


@cache
def _create_empty_registry() -> Path:
    """Return a registry to copy, because MLflow's migrations take two seconds for each new one."""
    file = Path(PROCESS_RESOURCES.enter_context(TemporaryDirectory())) / "mlflow.db"
    registry._create_sqlite(file)
    return file


def write_step_python(folder: Path) -> Path:
    """Write a `python3` for the shell commands of steps, and return its folder for `PATH`."""
    program = folder / "python3"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(step_python())} "$@"\n')
    program.chmod(0o755)
    return folder
