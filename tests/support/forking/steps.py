"""Run pipeline steps on the fork server, which imports more libraries than the product's runner."""

import os
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from sluice_pipelines.module_runner import ModuleRunner, Process

from support.forking.interpreters import step_python


class PreloadedRunner(ModuleRunner):
    """A module runner that also forks for steps that have their own environment variables."""

    def __init__(self) -> None:
        super().__init__(None, {})
        self._python = step_python()

    def start(
        self, command: Sequence[str], output: int, variables: Mapping[str, str] | None = None
    ) -> Process:
        return subprocess.Popen(
            [*self._python, "-m", *command],
            env={**os.environ, "_KFP_RUNTIME": "true", **(variables or {})},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )


def write_step_python(folder: Path) -> Path:
    """Write a `python3` for the shell commands of steps, and return its folder for `PATH`."""
    program = folder / "python3"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(step_python())} "$@"\n')
    program.chmod(0o755)
    return folder
