"""Builds an environment with uv. Only an explicit command calls this, never a loader.

An image is built with `python -m sluice_package.environment.build PYTHON_VERSION FILE`.
"""

import json
import logging
import os
import re
import shutil
import sys
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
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

_VERSION_RULES: Final = frozenset(
    {"override-dependencies", "constraint-dependencies", "exclude-dependencies"}
)
_LOCATIONS: Final = frozenset({"url", "index-url", "extra-index-url", "find-links", "cache-dir"})
"""Settings that can be relative to the project."""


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
        with _ignore_version_rules() as options:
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


@contextmanager
def _ignore_version_rules() -> Iterator[tuple[str, ...]]:
    """Yield the options that make uv ignore the project's overrides and constraints.

    uv can ignore a project only together with its private indexes, so a build uses a filtered copy.
    """
    folder, settings = _find_project()
    if _VERSION_RULES.isdisjoint(settings):
        yield ()
        return
    kept = {
        key: settings[key] for key in settings.keys() - _VERSION_RULES - {"workspace", "sources"}
    }
    with TemporaryDirectory(prefix="sluice-uv-") as copy:
        Path(copy, "pyproject.toml").write_text(f"tool.uv = {_to_toml(kept, folder)}\n", "utf-8")
        yield ("--project", copy)


def _find_project() -> tuple[Path, dict[str, Any]]:
    """Return the nearest folder with settings, or the root of the workspace that contains it."""
    folders = (Path.cwd(), *Path.cwd().parents)
    member = next((one for one in folders if (one / "pyproject.toml").is_file()), None)
    for root in member.parents if member else ():
        patterns = _read(root / "pyproject.toml").get("workspace", {}).get("members", ())
        if any(path == member for one in patterns if Path(one).parts for path in root.glob(one)):
            folders = (root,)
            break
    for folder in folders:
        if settings := _read(folder / "uv.toml") or _read(folder / "pyproject.toml"):
            return folder, settings
    return Path(), {}


def _read(file: Path) -> dict[str, Any]:
    with suppress(OSError, ValueError, KeyError):  # uv reports an invalid file
        document = tomllib.loads(file.read_text("utf-8"))
        return document if file.name == "uv.toml" else dict(document["tool"]["uv"])
    return {}


def _to_toml(value: object, folder: Path, key: str = "") -> str:
    if isinstance(value, dict):
        pairs = (
            f"{json.dumps(name)} = {_to_toml(one, folder, name)}" for name, one in value.items()
        )
        return f"{{{', '.join(pairs)}}}"
    if isinstance(value, list):
        return f"[{', '.join(_to_toml(one, folder, key) for one in value)}]"
    if key in _LOCATIONS and ":" not in str(value):
        value = folder / str(value)
    return json.dumps(value, ensure_ascii=False, default=str)


if __name__ == "__main__":
    try:
        lines = Path(sys.argv[2]).read_text("utf-8").splitlines()
        build_environment(Requirements.parse(sys.argv[1], lines))
    except PackageError as error:
        sys.exit(f"error: {error.problem}")
