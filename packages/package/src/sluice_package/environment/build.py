"""Builds an environment with uv. Only an explicit command calls this, never a loader.

An image is built with `python -m sluice_package.environment.build PYTHON_VERSION FILE`.
"""

import logging
import os
import re
import shutil
import sys
from collections.abc import Callable
from pathlib import Path
from uuid import uuid4

from sluice_base.environment import read_user_variables
from sluice_base.masking import hide_passwords
from sluice_base.processes import run_program

from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import (
    find_built,
    locate_environment,
    record_interpreter,
)
from sluice_package.environment.uv_project import ignore_version_rules
from sluice_package.errors import PackageError

_MAX_CAUSE = 600
_NO_SOLUTION = "No solution found"
_VERSION_VARIABLES = frozenset({"UV_OVERRIDE", "UV_CONSTRAINT", "UV_EXCLUDE"})
_HINTS = {
    "venv": "add the model's version of Python to PATH, or let uv download it"
    " (UV_PYTHON_INSTALL_MIRROR)",
    "pip": "check that your package index (UV_DEFAULT_INDEX) is reachable and has wheels of these"
    " versions, or specify an interpreter that has them with --python",
}


def build_environment(
    requirements: Requirements, test: Callable[[Path], object] = lambda _: None
) -> Path:
    """Build the environment unless it is cached, and return its interpreter.

    No model uses it until `test` has accepted that interpreter. Each attempt has its own folder, so
    it disturbs neither running models nor concurrent builds.

    Raises:
        PackageError: uv is missing, or has failed.
    """
    if cached := find_built(requirements):
        test(cached)
        return cached
    folder = locate_environment(requirements) / uuid4().hex[:8]
    python = folder / "bin" / "python"
    wanted = sys.executable if sys.version.startswith(f"{requirements.python}.") else None
    try:
        _run_uv("venv", "--no-project", "--python", wanted or requirements.python, str(folder))
        with ignore_version_rules() as options:
            _install(requirements.text, "--python", str(python), *options)
        test(python)
        return record_interpreter(requirements, python)
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise


def _install(pins: str, *options: str) -> None:
    """Install the pins. Without an index that has `torch==2.5.1+cpu`, use `torch==2.5.1`."""
    try:
        _install_exactly(pins, *options)
    except PackageError as error:
        labelled = [pin for pin in pins.split() if "+" in pin]
        if not labelled or _NO_SOLUTION not in error.problem:
            raise
        _install_exactly(re.sub(r"\+.*", "", pins), *options)
        logging.getLogger(__name__).warning(
            "Installed the public builds instead of %s. To get the same builds, set UV_INDEX or"
            " UV_TORCH_BACKEND.",
            ", ".join(labelled),
        )


def _install_exactly(pins: str, *options: str) -> None:
    # Building a source distribution would run its code.
    words = ("pip", "install", "--only-binary=:all:", *options, *pins.split())
    try:
        _run_uv(*words)
    except PackageError as error:
        if _NO_SOLUTION not in error.problem:
            raise
        # pip lets an environment violate the version ranges of its libraries. Overriding them is
        # a last resort, because they also select the libraries that are not pinned.
        _run_uv(*words, "--overrides=-", stdin=pins)


def _run_uv(*words: str, stdin: str = "") -> None:
    folders = os.pathsep.join((*os.get_exec_path(), str(Path(sys.executable).parent)))
    if not (uv := shutil.which("uv", path=folders)):
        raise PackageError(
            "uv is required to build an environment, but is not installed",
            hint="run `pip install uv`, or specify an existing interpreter with --python",
            code="UvNotInstalled",
        )
    variables = read_user_variables()
    ended = run_program(
        [uv, "--quiet", "--color=never", *words],
        env={name: variables[name] for name in variables.keys() - _VERSION_VARIABLES},
        stdin=stdin,
    )
    if ended.returncode:
        cause = hide_passwords(" ".join(ended.stderr.split()))
        raise PackageError(
            f"uv cannot build the environment: {cause.removeprefix('error: ')[:_MAX_CAUSE]}",
            hint=_HINTS[words[0]],
            code="EnvironmentBuildFailed",
        )


if __name__ == "__main__":
    try:
        lines = Path(sys.argv[2]).read_text("utf-8").splitlines()
        build_environment(Requirements.parse(sys.argv[1], lines))
    except PackageError as error:
        sys.exit(f"error: {error.problem}")
