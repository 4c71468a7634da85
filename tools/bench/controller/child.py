"""Start a benchmark's child processes: controllers and their simulated dependencies.

All of them exit with the benchmark, even if it is killed.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from sluice_core.local.process import Process

HERE = Path(__file__).resolve().parent
SUPPORT = HERE.parents[2] / "tests" / "support"
ENV = "/usr/bin/env"

sys.path.insert(0, str(SUPPORT))  # after importing this module, the test helpers are importable


def program(command: Sequence[str], log: Path, variables: Mapping[str, str]) -> Process:
    """Start a program with extra environment variables. An empty value unsets a variable.

    The calling thread must live as long as the program.
    """
    gone = [part for name, value in variables.items() if not value for part in ("-u", name)]
    set_ = [f"{name}={value}" for name, value in variables.items() if value]
    return Process([ENV, *gone, *set_, *command], log)


def world(module: str, log: Path, *arguments: str) -> Process:
    """Start a process that runs `serve(*arguments)` of a module in this folder.

    These modules have no entry point, because every runnable script counts as a benchmark.
    """
    code = f"import sys, {module}; {module}.serve(*sys.argv[1:])"
    variables = {"PYTHONPATH": f"{HERE}:{SUPPORT.parent}", "PYTHONSAFEPATH": ""}
    return program([sys.executable, "-c", code, *arguments], log, variables)


def python(interpreter: Path, module: str, log: Path, variables: Mapping[str, str]) -> Process:
    """Start `python -m module` with a clean set of SLUICE_* variables."""
    inherited = {name: "" for name in os.environ if name.startswith("SLUICE_")}
    return program([str(interpreter), "-m", module], log, {**inherited, **variables})
