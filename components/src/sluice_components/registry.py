"""The model registry: the only way to MLflow's tracking server, for stages and for the CLI.

Packages are opened by `folder_of`, never loaded as `models:/…`: MLflow would write a file of its
own into the folder, and the package would no longer be what was sealed.
"""

import contextlib
import logging
import os
import sqlite3
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from urllib.parse import urlparse
from urllib.request import url2pathname

from sluice_package.private_folder import OWNER_ONLY
from typing_extensions import override

from sluice_components.credentials import hide_passwords, read_secret_files
from sluice_components.errors import RegistrationError, RegistryUnavailableError
from sluice_components.moved_registry import update_paths
from sluice_components.object_store import disable_extra_checksums

CHAMPION: Final = "champion"
"""Alias of the version in charge; moved when a rollout has promoted it."""
DIGEST_TAG: Final = "sluice.digest"
_SHORT_TIMEOUTS: Final = {
    "MLFLOW_HTTP_REQUEST_MAX_RETRIES": "1",
    "MLFLOW_HTTP_REQUEST_TIMEOUT": "10",
}
"""Settings of MLflow's client for the first request; those that somebody made hold."""
_REFUSALS: Final = frozenset({"UNAUTHENTICATED", "CUSTOMER_UNAUTHORIZED", "PERMISSION_DENIED"})
_DIGEST_MARK: Final = "#sha256:"
_CONNECTING: Final = threading.Lock()
"""One thread at a time imports MLflow, makes a store, and changes the environment for it."""
TRACKING_URI: Final = "MLFLOW_TRACKING_URI"
"""Environment variable with the tracking server, where no parameter names one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredVersion:
    """One version in the registry."""

    name: str
    version: str
    run: str
    """Id of the MLflow run that made it."""
    source: str
    """Where its package lies: a folder, or a URI that MLflow can download."""
    digest: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Reference:
    """A package in the registry, in one text that steps hand on."""

    source: str
    digest: str = ""
    """As registered; empty where the version has none."""

    @classmethod
    def parse(cls, text: str) -> "Reference":
        """From `SOURCE#sha256:…`, or a source alone."""
        source, mark, digest = text.rpartition(_DIGEST_MARK)
        return cls(source=source, digest=f"sha256:{digest}") if mark else cls(source=text)

    @override
    def __str__(self) -> str:
        return f"{self.source}#{self.digest}" if self.digest else self.source


def connect(uri: str) -> Any:
    """An MLflow client for tracking and registry; a SQLite store is made if it is absent.

    Without a URI, `MLFLOW_TRACKING_URI` says where it is.

    Raises:
        RegistrationError: The store cannot be opened, does not answer, or none is named.
    """
    uri = uri or os.environ.get(TRACKING_URI, "")
    if not uri:
        raise RegistrationError(
            f"no registry is named; give its URI, or set {TRACKING_URI}",
            code="RegistryNotConfigured",
        )
    file = sqlite_file(uri)
    with _CONNECTING:
        if file is not None:
            try:
                _prepare_sqlite(file)
            except (OSError, sqlite3.Error) as wrong:
                raise RegistrationError(
                    f"{file}: not a registry that can be opened: {wrong}; move the file away or "
                    "give another place",
                    code="InvalidRegistry",
                ) from wrong
        return _open_client(uri)


def sqlite_file(uri: str) -> Path | None:
    """The file of a SQLite store; None for stores of other kinds."""
    place = urlparse(uri)
    return Path(place.path.removeprefix("/")).absolute() if place.scheme == "sqlite" else None


def _open_client(uri: str) -> Any:
    # must be set before the import; sends nothing anywhere
    os.environ.setdefault("MLFLOW_DISABLE_TELEMETRY", "true")
    from mlflow.exceptions import MlflowException  # noqa: PLC0415
    from mlflow.tracking import MlflowClient  # noqa: PLC0415

    logging.getLogger("mlflow.store").setLevel(logging.WARNING)  # names each migration
    logging.getLogger("alembic").setLevel(logging.WARNING)
    read_secret_files()
    disable_extra_checksums()
    client = MlflowClient(tracking_uri=uri, registry_uri=uri)
    try:
        with _short_timeouts():
            client.search_experiments(max_results=1)
    except (MlflowException, OSError) as wrong:
        if getattr(wrong, "error_code", "") in _REFUSALS:
            raise RegistrationError(
                f"{hide_passwords(uri)}: the registry refuses the login ({_root_cause(wrong)}); "
                "set MLFLOW_TRACKING_USERNAME and MLFLOW_TRACKING_PASSWORD, or "
                "MLFLOW_TRACKING_TOKEN",
                code="AuthenticationFailed",
            ) from wrong
        raise RegistryUnavailableError(
            f"{hide_passwords(uri)}: the registry does not answer: {_root_cause(wrong)}; "
            "start it, or correct the URI"
        ) from wrong
    return client


@contextlib.contextmanager
def _short_timeouts() -> Iterator[None]:
    """Whether a registry is there is known in seconds; MLflow by itself asks for 4 minutes."""
    given = {name: os.environ.get(name) for name in _SHORT_TIMEOUTS}
    os.environ.update(
        {name: value for name, value in _SHORT_TIMEOUTS.items() if given[name] is None}
    )
    try:
        yield
    finally:
        for name in (name for name, value in given.items() if value is None):
            os.environ.pop(name, None)


def _root_cause(wrong: BaseException) -> str:
    """What was wrong in the end, without the requests around it."""
    while (inner := wrong.__cause__ or wrong.__context__) is not None:
        wrong = inner
    return hide_passwords(" ".join(str(wrong).split()))[:300]


def _prepare_sqlite(file: Path) -> None:
    """Make the store if it is absent, and look whether it is one: MLflow would try for minutes."""
    if not file.exists():
        _create_sqlite(file)
    with contextlib.closing(sqlite3.connect(file)) as database:
        update_paths(database, file)


def _create_sqlite(file: Path) -> None:
    """Make the tables beside the place and move them there: a broken-off attempt leaves nothing."""
    file.parent.mkdir(mode=OWNER_ONLY, parents=True, exist_ok=True)
    with TemporaryDirectory(prefix=".making-", dir=file.parent) as folder:
        made = Path(folder) / file.name
        _open_client(f"sqlite:///{made}")
        with contextlib.suppress(FileExistsError):  # somebody else was quicker
            file.hardlink_to(made)


def version_by_alias(client: Any, name: str, alias: str) -> RegisteredVersion | None:
    """The version that carries the alias; None if there is no such model or alias."""
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        return _to_version(client.get_model_version_by_alias(name, alias))
    except MlflowException as absent:
        if absent.error_code in {"RESOURCE_DOES_NOT_EXIST", "INVALID_PARAMETER_VALUE"}:
            return None
        raise


def version_by_digest(client: Any, name: str, digest: str) -> RegisteredVersion | None:
    """The version whose package has the digest; None if it was never registered."""
    chosen = f"name='{name}' and tag.`{DIGEST_TAG}` = '{digest}'"
    found = client.search_model_versions(chosen, max_results=1)
    return _to_version(found[0]) if found else None


def version_by_number(client: Any, name: str, number: str) -> RegisteredVersion | None:
    """The version with the number; None if there is no such model or version."""
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - see `connect`

    try:
        return _to_version(client.get_model_version(name, number))
    except MlflowException as absent:
        if absent.error_code in {"RESOURCE_DOES_NOT_EXIST", "INVALID_PARAMETER_VALUE"}:
            return None
        raise


def newest_version(client: Any, name: str) -> RegisteredVersion | None:
    """The version that was registered last; None if there is no such model."""
    order = ["version_number DESC"]
    found = client.search_model_versions(f"name='{name}'", max_results=1, order_by=order)
    return _to_version(found[0]) if found else None


def folder_of(found: RegisteredVersion) -> Path:
    """The package of a version as a local folder, downloaded if it lies elsewhere."""
    return folder_at(found.source)


def folder_at(source: str) -> Path:
    """The package at a source as a local folder, downloaded if it lies elsewhere."""
    place = urlparse(source)
    if place.scheme == "file":
        return Path(url2pathname(place.path))
    if not place.scheme:
        return Path(source)
    from mlflow.artifacts import download_artifacts  # noqa: PLC0415 - see `connect`

    return Path(download_artifacts(artifact_uri=source))


def is_lost(found: RegisteredVersion) -> bool:
    """Whether the package of a version should lie in a folder that is not there."""
    place = urlparse(found.source)
    return place.scheme in {"", "file"} and not folder_at(found.source).exists()


def set_champion(uri: str, name: str, version: str) -> None:
    """Move the champion's alias to a version: from now on others are compared with it."""
    connect(uri).set_registered_model_alias(name, CHAMPION, version)


def _to_version(found: Any) -> RegisteredVersion:
    return RegisteredVersion(
        name=found.name,
        version=str(found.version),
        run=found.run_id or "",
        source=found.source,
        digest=found.tags.get(DIGEST_TAG, ""),
    )


if __name__ == "__main__":  # `python -m sluice_components.registry URI` makes a store beforehand
    connect(sys.argv[1])
