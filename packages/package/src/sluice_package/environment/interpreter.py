"""Locates a Python interpreter, and reads the versions of its libraries."""

import json
import os
import platform
import shutil
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Final

from sluice_base.processes import run_program

from sluice_package.errors import PackageError

_TIMEOUT_SECONDS: Final = 60
_LIST_VERSIONS: Final = """
import sys
sys.path[:] = filter(None, sys.path)  # without the working directory
import json, platform
from importlib.metadata import distributions
found = {name: one.version for name in sys.argv[1:] for one in list(distributions(name=name))[:1]}
print(json.dumps(dict(found, python=platform.python_version())))
"""


def locate_python(path: Path) -> Path:
    """Return the interpreter for its path, its name, or the folder of its environment.

    Raises:
        PackageError: There is no such program.
    """
    path = path.expanduser()
    if found := shutil.which(path / "bin" / "python" if path.is_dir() else path):
        return Path(os.path.abspath(found))  # noqa: PTH100 - following links would leave a venv
    raise _invalid_interpreter_error(path, "does not exist or is not a Python environment")


def build_command(python: Path, *words: str | Path) -> list[str]:
    """Return a command in which the interpreter has its usual libraries.

    They include those of `pip install --user`, but not `PYTHONPATH`, which may be for this Python.
    """
    return [str(python), "-Es" if os.environ.get("PYTHONNOUSERSITE") else "-E", *map(str, words)]


def read_versions(names: Iterable[str], python: Path | None = None) -> dict[str, str]:
    """Return the versions of `python` and of those libraries that it has. Default: this process.

    Raises:
        PackageError: The program is not a supported Python.
    """
    versions = {"python": platform.python_version()}
    if python is None:
        for name in names:
            with suppress(PackageNotFoundError):
                versions[name] = version(name)
        return versions
    command = build_command(python, "-c", _LIST_VERSIONS, *names)
    try:
        ended = run_program(command, timeout=_TIMEOUT_SECONDS)
        ended.check_returncode()
        return dict(json.loads(ended.stdout.splitlines()[-1]))
    except (OSError, subprocess.SubprocessError, ValueError, IndexError) as error:
        raise _invalid_interpreter_error(python, "does not run as Python 3.8 or later") from error


def _invalid_interpreter_error(path: Path, problem: str) -> PackageError:
    return PackageError(
        f"{path} {problem}",
        hint="specify an interpreter, such as .venv/bin/python",
        code="InvalidInterpreter",
    )
