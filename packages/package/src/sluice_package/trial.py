"""Tests a package in another interpreter or image, such as the one that model servers use.

The package is sent to standard input, so a container needs neither a volume nor a network.
"""

import json
import os
import pickle
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Final

from sluice_base.processes import run_program

from sluice_package.digest import MANIFEST
from sluice_package.environment.requirements import Requirements
from sluice_package.errors import PackageError
from sluice_package.example_requests import MAX_EXAMPLES, build_example_inputs
from sluice_package.layout import CHECK
from sluice_package.libraries import list_changes
from sluice_package.model_loader import format_exception, format_versions, load_model
from sluice_package.package import ModelPackage
from sluice_package.portable.problems import InvalidInputError
from sluice_package.portable.session_inputs import Columns
from sluice_package.predictor import BasePredictor, NoAnswerError, Predictor, load_predictor
from sluice_package.self_check import predict_values, run_check

TIMEOUT_SECONDS: Final = 300
_MAX_CAUSE: Final = 400


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """The result of loading a package and predicting with it."""

    problem: str = ""
    cause: str = ""
    """The type of the exception that the model raised, if any."""
    warning: str = ""
    is_verified: bool = False
    """Whether the package has stored predictions, which were compared."""
    environment: str = ""
    """The name of the model's own environment, if it ran in one."""
    has_run: bool = True
    """False if the program ended without a result."""


def try_package(python: Path, folder: Path, columns: Columns) -> Trial:
    """Test whether the package can predict in that interpreter.

    It runs in an empty folder, because servers do not have the files of the current one.
    """
    with TemporaryDirectory(prefix="sluice-") as empty:
        return run_trial([str(python)], ModelPackage.open(folder), columns, cwd=empty)


def run_trial(
    python: Sequence[str],
    package: ModelPackage,
    columns: Columns | None = None,
    cwd: str | None = None,
) -> Trial:
    """Test a package with the command that starts a Python. The default rows are its examples."""
    # Use isolated mode, because modules in the current folder or on PYTHONPATH are not packaged.
    command = [*python, "-I", "-m", __name__]
    with TemporaryFile() as sent:
        names = [MANIFEST, *package.manifest.files]
        pickle.dump((names, columns and dict(columns)), sent)
        for name in names:
            pickle.dump((package.folder / name).read_bytes(), sent)
        sent.seek(0)
        try:
            ended = run_program(command, sent, cwd=cwd, timeout=TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            problem = f"no prediction within {TIMEOUT_SECONDS // 60} minutes"
            return Trial(problem=problem, has_run=False)
    try:
        return Trial(**json.loads(ended.stdout.splitlines()[-1]))
    except (IndexError, TypeError, ValueError):
        cause = " ".join(ended.stderr.split())[-_MAX_CAUSE:]
        problem = f"the process exited with status {ended.returncode}{cause and ': '}{cause}"
        return Trial(problem=problem, has_run=False)


def try_environment(package: ModelPackage, python: Path) -> None:
    """Test the package's original model in an interpreter that has its libraries.

    Raises:
        PackageError: The model fails there, or its predictions differ.
    """
    predictor = Predictor(load_model(package, python), package.contract)
    run_check(package, predictor, Requirements.read(package).versions)
    _predict_example(package, predictor)


def _predict_example(package: ModelPackage, predictor: BasePredictor) -> None:
    """Require that one valid example succeeds, as a server does."""
    failure = None
    for turn in range(MAX_EXAMPLES):
        inputs = build_example_inputs(package.contract, package.profile, turn)
        try:
            predict_values(
                predictor, package.contract, {one["name"]: one["data"] for one in inputs}
            )
        except InvalidInputError:
            continue
        except NoAnswerError as error:
            failure = failure or error.__cause__ or error
        else:
            return
    if failure:
        raise PackageError(
            f"the model loads, but fails on every example request: {format_exception(failure)}",
            hint=format_versions(package),
            code="WarmUpFailed",
            params={"cause": type(failure).__name__},
        )


def _try_here(package: ModelPackage, columns: Columns | None) -> Trial:
    predictor = load_predictor(package)
    if columns:
        predictor.predict_columns(columns)
    else:
        _predict_example(package, predictor)
    is_verified = predictor.engine != "original" or CHECK in package.manifest.files
    own = predictor.environment
    if not (is_verified or own or columns) and (changes := ", ".join(list_changes(package))):
        return Trial(
            problem=f"the model was packaged with {changes}, and its package is too old to verify"
            " that it still predicts the same"
        )
    name = own.requirements.name if own else ""
    return Trial(warning=predictor.warning or "", is_verified=is_verified, environment=name)


def _receive_and_try(folder: Path) -> Trial:
    names, columns = pickle.load(sys.stdin.buffer)  # noqa: S301 - written by `run_trial`
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(pickle.load(sys.stdin.buffer))  # noqa: S301
    try:
        return _try_here(ModelPackage.open(folder), columns)
    except PackageError as error:
        cause = error.__cause__
        if isinstance(error, NoAnswerError) and isinstance(cause, ImportError):
            return Trial(problem=f"{format_exception(cause)}; install it in that environment")
        while cause and cause.__cause__:
            cause = cause.__cause__
        name = error.params.get("cause") or (type(cause).__name__ if cause else "")
        return Trial(problem=str(error).removeprefix(f"{folder}: "), cause=name)


if __name__ == "__main__":
    with os.fdopen(os.dup(1), "w") as result, TemporaryDirectory(prefix="sluice-") as scratch:
        os.dup2(2, 1)  # a model may print
        fields = asdict(_receive_and_try(Path(scratch)))
        # Earlier releases reject unknown fields.
        json.dump({name: value for name, value in fields.items() if value != ""}, result)
