"""The model registry client, through which all stages and the CLI access MLflow."""

import contextlib
import logging
import re
import sqlite3
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from sluice_base.environment import override_defaults
from sluice_base.masking import hide_passwords
from sluice_package.private_folder import OWNER_ONLY
from typing_extensions import override

from sluice_components.errors import RegistrationError, RegistryUnavailableError
from sluice_components.model_source import locate_version, prepare_mlflow
from sluice_components.registry_address import TRACKING_URI as TRACKING_URI  # noqa: PLC0414 - re-export
from sluice_components.registry_address import (
    Addresses,
    find_addresses,
    find_default_uri,
    find_local_path,
    is_catalog,
    sqlite_uri,
    to_artifact_uri,
    to_mlflow_uri,
)
from sluice_components.registry_address import sqlite_file as sqlite_file  # noqa: PLC0414 - re-export

CHAMPION: Final = "champion"
"""The alias of the serving version. It moves when a rollout promotes a version."""
KUBEFLOW_POD_TAG: Final = "sluice.kubeflow_pod"
"""The Pod of the latest Kubeflow run that registered a version."""
DIGEST_TAG: Final = "sluice.digest"
_SHORT_TIMEOUTS: Final = {
    "MLFLOW_HTTP_REQUEST_MAX_RETRIES": "1",
    "MLFLOW_HTTP_REQUEST_TIMEOUT": "10",
}
"""MLflow client settings for the first request. Values set by the user take precedence."""
_REFUSALS: Final = frozenset({"UNAUTHENTICATED", "CUSTOMER_UNAUTHORIZED", "PERMISSION_DENIED"})
_NOT_FOUND: Final = frozenset({"RESOURCE_DOES_NOT_EXIST", "INVALID_PARAMETER_VALUE", "NOT_FOUND"})
_REFERENCE: Final = re.compile(
    r"(?P<source>.*?)(#(?P<digest>sha256:\w*))?(#(?P<model>models:/[^/]+/\d+))?", re.DOTALL
)
_INODES: Final[dict[Path, int]] = {}
"""The inode that each SQLite store had when this process last connected to it."""
_CONNECTING: Final = threading.Lock()
"""Serializes importing MLflow, creating a store and changing the environment."""

ARTIFACTS: Final = "artifacts"
"""The directory next to the store in which training keeps packages and reports."""
_PATHS: Final = (
    ("runs", "artifact_uri"),
    ("logged_models", "artifact_location"),
    ("model_versions", "source"),
    ("model_versions", "storage_location"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredVersion:
    """One version in the registry."""

    name: str
    version: str
    run: str
    """The ID of the MLflow run that created the version."""
    source: str
    """The package location: a directory, or a URI that MLflow can download."""
    digest: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Reference:
    """A reference to a registered package, which steps exchange as one string."""

    source: str
    digest: str = ""
    """The registered digest. Empty if the version has none."""
    model: str = ""
    """The version as `models:/NAME/NUMBER`, for messages."""

    @classmethod
    def parse(cls, text: str) -> "Reference":
        """Parse `SOURCE#sha256:…#models:/NAME/3`. The digest and the version are optional."""
        parts = _REFERENCE.fullmatch(text)
        assert parts is not None
        return cls(**parts.groupdict(""))

    @override
    def __str__(self) -> str:
        return "#".join(filter(None, (self.source, self.digest, self.model)))


def connect(uri: str) -> Any:
    """Return an MLflow client for a registry and its runs. A missing SQLite store is created.

    An empty URI defaults to `MLFLOW_REGISTRY_URI`, then `MLFLOW_TRACKING_URI`.

    Raises:
        RegistrationError: The store is not configured, cannot be opened, or is unavailable.
    """
    uri = uri or find_default_uri()
    if not uri:
        raise RegistrationError(
            "no model registry is configured",
            hint=f"specify its URI, or set {TRACKING_URI}",
            code="RegistryNotConfigured",
        )
    addresses = find_addresses(uri)
    stores = {uri} if is_catalog(uri) else {uri, addresses.tracking}
    with _CONNECTING:
        for file in filter(None, map(sqlite_file, stores)):
            try:
                _prepare_sqlite(file)
            except (OSError, sqlite3.Error) as error:
                raise RegistrationError(
                    f"{file}: cannot open the model registry: {error}",
                    hint="move this file away, or use another location",
                    code="InvalidRegistry",
                ) from error
        client = _open_client(addresses)
        for file in filter(None, map(sqlite_file, stores)):
            _close_stale_connections(client, file)
        return client


def _close_stale_connections(client: Any, file: Path) -> None:
    """Close MLflow's pooled connections to a store that has since been deleted or replaced."""
    inode = file.stat().st_ino
    if _INODES.setdefault(file, inode) != inode:
        for part in (client._tracking_client, client._get_registry_client()):  # noqa: SLF001 - MLflow has no public way
            if engine := getattr(part.store, "engine", None):
                engine.dispose()
        _INODES[file] = inode


def _open_client(addresses: Addresses) -> Any:
    prepare_mlflow()
    from mlflow.tracking import MlflowClient  # noqa: PLC0415

    logging.getLogger("mlflow.store").setLevel(logging.WARNING)  # logs each migration
    logging.getLogger("alembic").setLevel(logging.WARNING)
    tracking, registry = addresses.tracking, addresses.registry
    with _check_availability(tracking):
        client = MlflowClient(to_mlflow_uri(tracking), to_mlflow_uri(registry))
        if not is_catalog(registry):  # a catalog's models do not depend on a tracking server
            client.search_experiments(max_results=1)
    if registry != tracking:
        with _check_availability(registry):
            _probe_registry(client)
    return client


def _probe_registry(client: Any) -> None:
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        client.search_registered_models(max_results=1)
    except MlflowException as error:
        # A registry that does not list its models may still serve the requested one.
        if error.error_code not in {*_NOT_FOUND, "ENDPOINT_NOT_FOUND", "BAD_REQUEST"}:
            raise


@contextlib.contextmanager
def _check_availability(uri: str) -> Iterator[None]:
    """Report a failure of the first request to a store."""
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        with _short_timeouts():
            yield
    except (MlflowException, OSError) as error:
        if getattr(error, "error_code", "") in _REFUSALS:
            raise RegistrationError(
                f"{hide_passwords(uri)}: authentication with the model registry failed"
                f" ({_root_cause(error)})",
                hint=f"set {_name_credentials(uri)}",
                code="AuthenticationFailed",
            ) from error
        raise RegistryUnavailableError(
            f"{hide_passwords(uri)}: the model registry is unavailable: {_root_cause(error)}",
            hint="start it, or check the URI",
        ) from error


def _name_credentials(uri: str) -> str:
    if uri.startswith("databricks"):
        return "DATABRICKS_HOST and DATABRICKS_TOKEN"
    if is_catalog(uri):
        return "MLFLOW_UC_OSS_TOKEN"
    return "MLFLOW_TRACKING_USERNAME and MLFLOW_TRACKING_PASSWORD, or MLFLOW_TRACKING_TOKEN"


def _short_timeouts() -> contextlib.AbstractContextManager[None]:
    """Detect an unavailable registry in seconds. By default, MLflow retries for 4 minutes."""
    return override_defaults(_SHORT_TIMEOUTS)


def _root_cause(wrong: BaseException) -> str:
    """Return the message of the innermost exception, with passwords masked."""
    while (inner := wrong.__cause__ or wrong.__context__) is not None:
        wrong = inner
    return hide_passwords(" ".join(str(wrong).split()))[:300]


def _prepare_sqlite(file: Path) -> None:
    """Create the store if needed and validate it, because MLflow would retry for minutes."""
    if not file.exists():
        _create_sqlite(file)
    with contextlib.closing(sqlite3.connect(file)) as database:
        update_paths(database, file)


def _create_sqlite(file: Path) -> None:
    """Create the store in a temporary directory first, so an interruption leaves no store."""
    file.parent.mkdir(mode=OWNER_ONLY, parents=True, exist_ok=True)
    with TemporaryDirectory(prefix=".making-", dir=file.parent) as folder:
        made = Path(folder) / file.name
        uri = sqlite_uri(made)
        _open_client(Addresses(tracking=uri, registry=uri))
        with contextlib.suppress(FileExistsError):  # another process created it first
            file.hardlink_to(made)


def version_by_alias(client: Any, name: str, alias: str) -> RegisteredVersion | None:
    """Return the version with this alias, or None if there is no such model or alias."""
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        with require_aliases(f"models:/{name}@{alias}"):
            return _to_version(client, client.get_model_version_by_alias(name, alias))
    except MlflowException as error:
        if error.error_code in _NOT_FOUND:
            return None
        raise


@contextlib.contextmanager
def require_aliases(uri: str) -> Iterator[None]:
    """Report a registry that has no aliases or stages, such as the open source Unity Catalog."""
    try:
        yield
    except NotImplementedError as error:
        raise RegistrationError(
            f"{uri}: this registry supports only version numbers",
            hint="use models:/NAME/NUMBER",
            code="UnsupportedRegistry",
        ) from error


def versions_with_digest(client: Any, digest: str) -> list[RegisteredVersion]:
    """Return the versions of all models that have this package digest."""
    found = client.search_model_versions(f"tag.`{DIGEST_TAG}` = '{digest}'")
    return [_to_version(client, one) for one in found]


def version_by_number(client: Any, name: str, number: str) -> RegisteredVersion | None:
    """Return the version with this number, or None if there is no such model or version."""
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        return _to_version(client, client.get_model_version(name, number))
    except MlflowException as error:
        if error.error_code in _NOT_FOUND:
            return None
        raise


def newest_version(client: Any, name: str) -> RegisteredVersion | None:
    """Return the most recently registered version, or None if there is no such model."""
    order = ["version_number DESC"]
    found = client.search_model_versions(f"name='{name}'", max_results=1, order_by=order)
    return _to_version(client, found[0]) if found else None


def folder_of(found: RegisteredVersion) -> Path:
    """Return a version's package as a local directory, downloading it if necessary."""
    return folder_at(found.source)


def folder_at(source: str) -> Path:
    """Return the package at `source` as a local directory, downloading it if necessary."""
    if (path := find_local_path(source)) is not None:
        return path
    prepare_mlflow()
    from mlflow.artifacts import download_artifacts  # noqa: PLC0415 - see `connect`

    return Path(download_artifacts(artifact_uri=source))


def set_champion(uri: str, name: str, version: str) -> None:
    """Move the `champion` alias to a version, which new models are then compared with."""
    connect(uri).set_registered_model_alias(name, CHAMPION, version)


def _to_version(client: Any, found: Any) -> RegisteredVersion:
    return RegisteredVersion(
        name=found.name,
        version=str(found.version),
        run=found.run_id or "",
        source=locate_version(client, found),
        digest=found.tags.get(DIGEST_TAG, ""),
    )


def update_paths(database: sqlite3.Connection, store: Path) -> None:
    """Rewrite paths under the store's former location to its current one.

    A run that exists only in the former location keeps its path.

    MLflow stores absolute paths. A store counts as moved if the artifacts next to it belong to its
    own runs, but its experiments point to another directory.

    Raises:
        sqlite3.Error: The store cannot be read or written.
    """
    artifacts = store.parent / ARTIFACTS
    if not _has_table(database, "experiments") or not artifacts.is_dir():
        return
    found = database.execute("SELECT experiment_id, artifact_location FROM experiments").fetchall()
    for experiment, location in found:
        if location and _is_elsewhere(location, artifacts):
            _update_experiment(database, experiment, location, artifacts)


def _has_table(database: sqlite3.Connection, name: str) -> bool:
    return bool(database.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (name,)).fetchone())


def _is_elsewhere(location: str, artifacts: Path) -> bool:
    path = find_local_path(location)
    if path is None or not path.is_absolute() or path.name != ARTIFACTS or path == artifacts:
        return False
    return not (path.exists() and path.samefile(artifacts))


def _update_experiment(
    database: sqlite3.Connection, experiment: int, location: str, artifacts: Path
) -> None:
    chosen = "SELECT run_uuid FROM runs WHERE experiment_id = ?"
    runs = [run for (run,) in database.execute(chosen, (experiment,))]
    if runs and not any((artifacts / run).is_dir() for run in runs):
        return  # these are the artifacts of another store
    former = find_local_path(location)
    assert former is not None
    with database:
        database.execute(
            "UPDATE experiments SET artifact_location = ? WHERE experiment_id = ?",
            (to_artifact_uri(str(artifacts)), experiment),
        )
        for table, column in _PATHS:
            if not _has_table(database, table):
                continue
            rows = database.execute(f"SELECT rowid, {column} FROM {table}").fetchall()  # noqa: S608 - trusted
            database.executemany(
                f"UPDATE {table} SET {column} = ? WHERE rowid = ?",  # noqa: S608 - trusted
                [(new, row) for row, old in rows if (new := _move(old or "", former, artifacts))],
            )


def _move(location: str, former: Path, artifacts: Path) -> str | None:
    """Return the new value of a location below the former directory, or None to keep it."""
    path = find_local_path(location)
    if path is None or former not in path.parents:
        return None
    inner = path.relative_to(former)
    if not (artifacts / inner.parts[0]).is_dir() and (former / inner.parts[0]).exists():
        return None
    return to_artifact_uri(str(artifacts / inner))


if __name__ == "__main__":  # `python -m sluice_components.registry URI` creates a store
    connect(sys.argv[1])
