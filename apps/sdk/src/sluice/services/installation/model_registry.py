"""Model registry access for local serving: package locations, aliases and tags."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from sluice_base.text import USE_CLUSTER, Text
from sluice_components.errors import RegistrationError
from sluice_components.model_source import locate_version
from sluice_components.register.repair import advise_repair
from sluice_components.registry import (
    DIGEST_TAG,
    connect,
    folder_of,
    version_by_number,
)
from sluice_components.registry_address import require_store, sqlite_uri
from sluice_components.registry_file import RegistryFile
from sluice_core.errors import ModelNotFoundError
from sluice_core.types import REGISTRY_PREFIX, Revision
from sluice_operator.registry.interface import (
    NOT_FOUND_CODES,
    PAGE_SIZE,
    ModelVersion,
    NotRegisteredError,
    RegistryError,
    RegistryRefusedError,
)
from sluice_operator.registry.uri import parse_version
from sluice_package.errors import PackageError
from sluice_package.package import ModelPackage

LOOK_ELSEWHERE: Final = Text("check {--workspace}, or {} for a cluster", USE_CLUSTER)


def tracking_uri(workspace: Path) -> str:
    """Return the URI of the registry that `sluice train` writes to in a workspace."""
    # The pipelines also define this path, but they are slow to import.
    return sqlite_uri(workspace / "mlflow.db")


def open_workspace(workspace: Path) -> Any:
    """Return a client for the registry and runs of a workspace.

    Raises:
        ModelNotFoundError: Nothing was trained in the workspace.
    """
    uri = tracking_uri(workspace)
    require_store(uri, ModelNotFoundError, LOOK_ELSEWHERE)
    return connect(uri)


def build_resolver(uri: str) -> Callable[[Revision], Path]:
    """Return a function that resolves a registry URI or a path to a package folder."""

    def resolve(revision: Revision) -> Path:
        if not revision.uri.startswith(REGISTRY_PREFIX):
            # slow to import
            from sluice_operator.backend.local.model_servers import resolve_path  # noqa: PLC0415

            return resolve_path(revision)
        named = parse_version(revision.uri)
        if named is None:
            raise ModelNotFoundError(
                f"{revision.name}: {revision.uri!r} does not specify a version",
                hint="use models:/NAME/NUMBER",
                code="InvalidModelUri",
            )
        version = RegistryFile(uri).find_version(named.name, named.version)
        version = version or version_by_number(connect(uri), named.name, named.version)
        if version is None:
            raise ModelNotFoundError(
                f"{revision.name}: {uri} has no version {named.version} of {named.name}",
                hint=Text("run {sluice train}, or check {--workspace}"),
                code="ModelVersionNotFound",
            )
        try:
            with advise_repair(version, uri):
                return ModelPackage.open(folder_of(version), version.digest or None).folder
        except PackageError as error:
            raise ModelNotFoundError.wrap(error, f"{revision.name}: ") from error

    return resolve


class WorkspaceRegistry:
    """A `ModelRegistry` that imports MLflow only for what `RegistryFile` does not cover."""

    def __init__(self, uri: str) -> None:
        self._uri = uri
        self._file = RegistryFile(uri)
        self._client: Any = None

    def get_alias(self, name: str, alias: str) -> ModelVersion:
        """See `ModelRegistry`."""
        number = self._file.find_alias(name, alias)
        if number and (tags := self._file.read_tags(name, number)) is not None:
            return ModelVersion(number=number, digest=tags.get(DIGEST_TAG, ""), tags=tags)
        with self._open() as client:
            found = client.get_model_version_by_alias(name, alias)
        return ModelVersion(
            number=str(found.version), digest=found.tags.get(DIGEST_TAG, ""), tags=found.tags
        )

    def get_tags(self, name: str, version: str) -> Mapping[str, str]:
        """See `ModelRegistry`."""
        if (tags := self._file.read_tags(name, version)) is not None:
            return tags
        require_store(self._uri, NotRegisteredError, LOOK_ELSEWHERE)
        with self._open() as client:
            return dict(client.get_model_version(name, version).tags)

    def list_aliases(self) -> Mapping[tuple[str, str], str]:
        """See `ModelRegistry`."""
        if (aliases := self._file.list_aliases()) is not None:
            return aliases
        with self._open() as client:
            page = client.search_registered_models(max_results=PAGE_SIZE)
            models = list(page)
            while page.token:
                page = client.search_registered_models(max_results=PAGE_SIZE, page_token=page.token)
                models += page
        return {
            (model.name, alias): str(version)
            for model in models
            for alias, version in model.aliases.items()
        }

    def get_source(self, name: str, version: str) -> str:
        """See `ModelRegistry`."""
        if found := self._file.find_version(name, version):
            return found.source
        with self._open() as client:
            return locate_version(client, client.get_model_version(name, version))

    def set_alias(self, name: str, alias: str, version: str) -> None:
        """See `ModelRegistry`."""
        if self._file.set_alias(name, alias, version):
            return
        with self._open() as client:
            client.set_registered_model_alias(name, alias, version)

    def delete_alias(self, name: str, alias: str) -> None:
        """See `ModelRegistry`."""
        with self._open() as client:
            client.delete_registered_model_alias(name, alias)

    def set_tag(self, name: str, version: str, key: str, value: str) -> None:
        """See `ModelRegistry`."""
        if self._file.set_tag(name, version, key, value):
            return
        with self._open() as client:
            client.set_model_version_tag(name, version, key, value)

    @contextmanager
    def _open(self) -> Iterator[Any]:
        require_store(self._uri, RegistryError, Text("or check the {--workspace} of {sluice up}"))
        try:
            self._client = self._client or connect(self._uri)
        except RegistrationError as error:
            raise RegistryError.wrap(error) from error
        from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

        try:
            yield self._client
        except MlflowException as error:
            kind = NotRegisteredError if error.error_code in NOT_FOUND_CODES else RegistryError
            raise kind(f"{self._uri}: {error.message}") from error
        except RegistrationError as error:
            raise RegistryRefusedError.wrap(error) from error
