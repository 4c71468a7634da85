"""Locates a package's model through its MLflow metadata and loads it.

Invariant: bytes are unpickled only after they have been verified against the manifest.
"""

import pickle
import threading
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from sluice_package.bytecode import BYTECODE_HINT, find_foreign_bytecode
from sluice_package.environment.requirements import Requirements
from sluice_package.environment.store import find_interpreter
from sluice_package.errors import DifferentContentError, PackageError
from sluice_package.layout import MODEL
from sluice_package.libraries import list_changes
from sluice_package.package import ModelPackage
from sluice_package.pickled_classes import separate_classes

if TYPE_CHECKING:
    from sluice_package.environment.worker import Worker

PICKLE_FORMATS = frozenset({"pickle", "cloudpickle"})
VERSIONS_HINT = (
    "run it with the versions in the package's requirements.txt (`sluice environment create MODEL`,"
    " or `sluice environment image` for a cluster), or train it again with the installed ones"
)
_LOADING = threading.Lock()
"""Serializes loading. Concurrent imports of one library, such as LightGBM, can both fail."""
_WAIT_SECONDS = 60
"""Timeout for the loading lock, so that a model that hangs does not block all others."""


class UnusableModelError(PackageError):
    """The package is intact, but its model cannot run in this environment."""


def load_model(package: ModelPackage, interpreter: Path | None = None) -> Any:
    """Load the model of an opened, and therefore verified, package.

    It runs in the given interpreter, or in its own environment if it has one, or else here.

    Raises:
        UnusableModelError: The description names no pickled scikit-learn model, or unpickling it
            fails here.
        DifferentContentError: A file changed since the package was opened.
    """
    try:
        if interpreter := interpreter or find_interpreter(package):
            from sluice_package.environment.worker import EnvironmentModel  # noqa: PLC0415 - imports pandas

            load = partial(_load_in_worker, package)
            return EnvironmentModel(Requirements.read(package), interpreter, load)
    except (UnusableModelError, DifferentContentError):
        raise
    except PackageError as error:
        raise UnusableModelError.wrap(error, f"{package.folder}: ") from error
    environment = package.lineage.get("environment")
    python = environment.get("python") if isinstance(environment, dict) else None
    if problem := find_foreign_bytecode(package.folder, python):
        raise UnusableModelError(
            f"{package.folder}: {problem}", hint=BYTECODE_HINT, code="PythonMismatch"
        )
    has_turn = _LOADING.acquire(timeout=_WAIT_SECONDS)
    try:
        return _load_imported(package) if package.is_imported else _unpickle(package)
    finally:
        if has_turn:
            _LOADING.release()


def _load_in_worker(package: ModelPackage, worker: "Worker") -> Any:
    from sluice_package.imported.model import load_imported  # noqa: PLC0415 - imports pandas

    try:
        if package.is_imported:
            return load_imported(package, worker)
        for name, text in package.code.items():
            worker.import_text(name, text)
        return worker.import_module("pickle").loads(package.read(_find_pickle(package)))
    except PackageError:
        raise
    except (Exception, SystemExit) as error:
        raise PackageError(
            f"the model cannot be loaded in {worker.python}: {format_exception(error)}",
            hint="if it needs a library that its package does not pin, pass an interpreter that has"
            " it to `sluice environment create MODEL --python`",
            code="ModelLoadFailed",
        ) from error


def _unpickle(package: ModelPackage) -> Any:
    path = _find_pickle(package)
    content = package.read(path)
    try:
        package.import_code()
        # Plain pickle can read cloudpickle's output as long as cloudpickle is installed.
        with separate_classes():
            return pickle.loads(content)  # noqa: S301 - the digest of these bytes was just verified
    except ModuleNotFoundError as error:
        library = _escape_line(str(error.name)).partition(".")[0]
        raise UnusableModelError(
            f"{package.folder}: {path} cannot be unpickled: the library {library} is not installed"
            " on this server",
            hint=_advise_versions(package)
            or "install the version in the package's requirements.txt, or train without it and"
            " without custom modules",
            code="MissingLibrary",
        ) from error
    except (Exception, SystemExit) as error:
        raise UnusableModelError(
            f"{package.folder}: {path} cannot be unpickled: {format_exception(error)};"
            f" {format_versions(package)}, without custom modules",
            code="ModelLoadFailed",
        ) from error


def _load_imported(package: ModelPackage) -> Any:
    from sluice_package.imported.model import load_imported  # noqa: PLC0415 - imports pandas

    try:
        return load_imported(package)
    except PackageError:
        raise
    except ModuleNotFoundError as error:
        library = _escape_line(str(error.name)).partition(".")[0]
        raise UnusableModelError(
            f"{package.folder}: the model needs the module {library}, which is not installed on"
            " this server",
            hint=_advise_versions(package)
            or "install it, or import the model again with --code if it is your own module",
            code="MissingLibrary",
        ) from error
    except (Exception, SystemExit) as error:
        raise UnusableModelError(
            f"{package.folder}: the model cannot be loaded: {format_exception(error)};"
            f" {format_versions(package)}",
            code="ModelLoadFailed",
        ) from error


def format_exception(raised: BaseException) -> str:
    """Format an exception from a model as one line."""
    return _escape_line(f"{type(raised).__name__}: {raised}")


def format_versions(package: ModelPackage) -> str:
    """Describe the library versions used for training and serving, and how to fix a mismatch."""
    if advice := _advise_versions(package):
        return advice
    if package.is_imported:
        return "serve it with the library versions in the package's requirements.txt"
    made = _load_sklearn_flavour(package).get("sklearn_version", "an unknown version")
    return (
        f"it was trained with scikit-learn {made} and is served with {version('scikit-learn')}:"
        " train and package it with the versions in packages/serving/uv.lock"
    )


def _advise_versions(package: ModelPackage) -> str:
    changes = ", ".join(list_changes(package))
    return changes and f"it was packaged with {changes}; {VERSIONS_HINT}"


def _find_pickle(package: ModelPackage) -> str:
    flavour = _load_sklearn_flavour(package)
    form = flavour.get("serialization_format", "pickle")
    if form not in PICKLE_FORMATS:
        raise _unsupported_model_error(
            package,
            f"serialization_format is {form}; save it as pickle or cloudpickle",
            code="UnsupportedSerialization",
        )
    if flavour.get("code") and not package.code:
        raise _unsupported_model_error(
            package,
            "code_paths is not supported; register custom modules with cloudpickle instead",
            code="UnsupportedCodePaths",
        )
    path = flavour.get("pickled_model")
    if not isinstance(path, str):
        raise _unsupported_model_error(
            package,
            "flavors.sklearn.pickled_model is missing; save the model again",
            code="MissingModelFile",
        )
    return path


def _load_sklearn_flavour(package: ModelPackage) -> dict[str, Any]:
    try:
        document = yaml.safe_load(package.read(MODEL))
        flavour = document["flavors"]["sklearn"]
    except (yaml.YAMLError, KeyError, TypeError) as error:
        raise _unsupported_model_error(
            package, "there is no sklearn flavour; save a scikit-learn model", code="MissingFlavour"
        ) from error
    if not isinstance(flavour, dict):
        raise _unsupported_model_error(
            package,
            "the sklearn flavour is not a mapping; save the model again",
            code="InvalidFlavour",
        )
    return flavour


def _unsupported_model_error(
    package: ModelPackage, problem: str, *, code: str
) -> UnusableModelError:
    return UnusableModelError(f"{package.folder}: {MODEL}: {problem}", code=code)


def _escape_line(text: str) -> str:
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)
