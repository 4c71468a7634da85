"""Runs the scripts of a workflow's jobs.

A real shell runs each script, but `sluice` only records its arguments there. The command then runs
in the test process, which has already imported its libraries. No script has a line after it.
"""

import re
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from support.cli.command_line import sluice

_PRELUDE = """
pip() { :; }
sluice() { printf '%s\\0' "$@"; }
"""
_EXPRESSION = re.compile(r"\$\{\{ (.*?) \}\}")
Step = tuple[str, Mapping[str, str], bool]
"""A script, its variables, and whether it also runs after a failure."""


def run_github_job(file: Path, job: str, context: Mapping[str, str], **variables: str) -> str:
    """Run a job with the values of expressions. Return the error output, or "" if it passed."""
    workflow = yaml.safe_load(file.read_text())

    def list_steps() -> Iterator[Step]:
        for step in workflow["jobs"][job]["steps"]:
            own = {
                name: _EXPRESSION.sub(lambda found: context.get(found[1], ""), value)
                for name, value in step.get("env", {}).items()
            }
            if "run" in step:
                yield step["run"], workflow["env"] | variables | own, "if" in step

    return _run_steps(file.parents[2], list_steps())


def run_gitlab_job(file: Path, job: str, **variables: str) -> str:
    """Run a job. Return the error output, or "" if it passed."""
    pipeline: Any = yaml.safe_load(file.read_text())
    base = pipeline[pipeline[job]["extends"]]
    scripts = *base["before_script"], *pipeline[job]["script"]
    return _run_steps(file.parents[1], ((s, base["variables"] | variables, False) for s in scripts))


def _run_steps(folder: Path, steps: Iterator[Step]) -> str:
    error = ""
    for script, variables, runs_always in steps:
        if error and not runs_always:
            continue
        command = ["bash", "-e", "-c", _PRELUDE + script]
        environment = {"PATH": "/usr/bin:/bin", **variables}
        done = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, text=True, check=False
        )
        if done.stdout and not done.returncode:
            done = sluice(folder, *done.stdout.split("\0")[:-1], **variables)
        error += f"{done.stderr}\n" if done.returncode else ""
    return error
