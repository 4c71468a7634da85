"""Finds and downloads the files of a registered version.

MLflow's tools register references as well as locations: `models:/NAME/3` for a copy, `models:/m-…`
for a logged model, and `runs:/ID/PATH` for the artifacts of a run.
"""

import re
import sys
import threading
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, cast

from sluice_base.environment import NO_TELEMETRY, override_variables, set_defaults

from sluice_components.credentials import read_secret_files
from sluice_components.errors import RegistrationError
from sluice_components.object_store import disable_extra_checksums
from sluice_components.registry_address import (
    REGISTRY_URI,
    TRACKING_URI,
    find_addresses,
    find_default_uri,
    find_local_path,
    is_catalog,
    to_mlflow_uri,
)

REFERENCES: Final = ("models:", "runs:")
"""The schemes of sources that only a registry or a tracking server can resolve."""
MLFLOW_DEFAULTS: Final = {
    **NO_TELEMETRY,
    "MLFLOW_ENABLE_ARTIFACTS_PROGRESS_BAR": "false",
    "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT": "true",
}
_LOGGED_NAME: Final = re.compile(r"[^:.%\"']+")
"""Matches the names that MLflow allows for a logged model."""
_GLOBALS: Final = {
    "_registry_uri": "mlflow.tracking._model_registry.utils",
    "_tracking_uri": "mlflow.tracking._tracking_service.utils",
}
_registry_lock: Final = threading.RLock()
"""Overlapping downloads would use, and then restore, each other's registry."""


def prepare_mlflow() -> None:
    """Configure MLflow and its store clients. Call this before importing MLflow."""
    set_defaults(MLFLOW_DEFAULTS)
    # A notebook would show these warnings, which concern MLflow's own code and its progress bars.
    warnings.filterwarnings("ignore", "The ``noload`` loader", module="mlflow")
    warnings.filterwarnings("ignore", "IProgress not found", module="tqdm")
    read_secret_files()
    disable_extra_checksums()
    _keep_spark_unloaded()


@cache
def _keep_spark_unloaded() -> None:
    """Stop MLflow from importing Spark's client to look for a session before each request.

    That import is slow, and ends a process that was started with `python -c`.
    """
    if find_spec("pyspark") is None:
        return
    from mlflow.utils._spark_utils import _get_active_spark_session as find  # noqa: PLC0415

    def find_if_loaded() -> Any:
        is_loaded = "pyspark.sql.connect" in sys.modules or "pyspark.core" in sys.modules
        return cast("Any", find)() if is_loaded else None

    attribute = find.__name__
    for name, module in tuple(sys.modules.items()):
        if name.startswith("mlflow.") and vars(module).get(attribute) is find:
            vars(module)[attribute] = find_if_loaded


def locate_version(client: Any, version: Any) -> str:
    """Return the location of an MLflow `ModelVersion`: a directory, or a URI for `download`.

    Raises:
        RegistrationError: The version refers to a run or a model that cannot be read.
    """
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

    uri, source = f"models:/{version.name}/{version.version}", str(version.source)
    if is_catalog(client._registry_uri):  # noqa: SLF001 - there is no public getter
        return uri  # a catalog has its own copy, and issues credentials for each download
    try:
        if source.startswith("models:"):
            source = client.get_model_version_download_uri(version.name, str(version.version))
        source = _resolve_reference(client, source)
    except MlflowException as error:
        raise RegistrationError(
            f"{uri}: cannot resolve its source {source}: {error.message}",
            hint=f"if the runs are on another server, set {REGISTRY_URI} to the registry and"
            f" {TRACKING_URI} to that server",
            code="ModelSourceNotFound",
        ) from error
    path = find_local_path(source)
    return source if path is None else str(path)


def _resolve_reference(client: Any, source: str) -> str:
    scheme, _, path = source.partition(":")
    name, _, rest = path.strip("/").partition("/")
    if scheme == "runs":
        return _locate_in_run(client, name, rest)
    if scheme == "models" and not rest and "@" not in name:
        return str(client.get_logged_model(name).artifact_location)
    return source


def _locate_in_run(client: Any, run: str, path: str) -> str:
    """Locate the model that a run logged under this name, as MLflow 3 does, or its artifacts."""
    info, (name, _, rest) = client.get_run(run).info, path.partition("/")
    logged = _iter_logged_models(client, info.experiment_id, name)
    if model := next((one for one in logged if one.source_run_id == run), None):
        return f"{model.artifact_location}/{rest}".rstrip("/")
    return f"{info.artifact_uri}/{path}".rstrip("/")


def _iter_logged_models(client: Any, experiment: str, name: str) -> Iterator[Any]:
    """Yield the models with this name, newest first. Databricks cannot filter them by run."""
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

    token = None
    while _LOGGED_NAME.fullmatch(name):
        try:
            page = client.search_logged_models([experiment], f"name = '{name}'", page_token=token)
        except MlflowException as error:
            if error.error_code != "ENDPOINT_NOT_FOUND":  # MLflow 2 has no logged models
                raise
            return
        yield from page
        if not (token := page.token):
            return


def download(source: str, registry: str, to: Path | str) -> Path:
    """Download a file or directory into `to`, and return its path.

    Raises:
        Exception: The download failed. The client of each store has its own exception types.
    """
    prepare_mlflow()
    from mlflow.artifacts import download_artifacts  # noqa: PLC0415 - slow to import

    if not source.startswith(REFERENCES):
        tracking = _find_tracking_uri(registry)
        return Path(download_artifacts(source, dst_path=str(to), tracking_uri=tracking))
    with _registry_lock, _use_registry(registry or find_default_uri()):
        return Path(download_artifacts(source, dst_path=str(to)))


def open_store(source: str, registry: str) -> Any:
    """Return MLflow's `ArtifactRepository` for a location."""
    prepare_mlflow()
    from mlflow.store.artifact.artifact_repository_registry import (  # noqa: PLC0415 - slow
        get_artifact_repository,
    )

    return get_artifact_repository(source, tracking_uri=_find_tracking_uri(registry))


def _find_tracking_uri(registry: str) -> str | None:
    return to_mlflow_uri(find_addresses(registry).tracking) or None


@contextmanager
def _use_registry(uri: str) -> Iterator[None]:
    """Set the process-wide URIs, which MLflow uses for `models:` whatever a call passes."""
    found = find_addresses(uri)
    wanted = {TRACKING_URI: found.tracking, REGISTRY_URI: found.registry}
    # `mlflow.set_registry_uri` and `set_tracking_uri` override the environment, and no getter
    # distinguishes an explicit value from the default.
    modules = {name: import_module(path) for name, path in _GLOBALS.items()}
    stated = {name: getattr(module, name) for name, module in modules.items()}
    try:
        for name, module in modules.items():
            setattr(module, name, None)
        with override_variables({name: to_mlflow_uri(value) for name, value in wanted.items()}):
            yield
    finally:
        for name, module in modules.items():
            setattr(module, name, stated[name])
