"""A model registry, the one that the user's variables select, and access for local serving."""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice_base.environment import read_user_variables
from sluice_base.masking import hide_passwords
from sluice_base.text import USE_CLUSTER, Text
from sluice_components.errors import RegistrationError
from sluice_components.model_source import locate_version
from sluice_components.register.repair import advise_repair
from sluice_components.registry import (
    DIGEST_TAG,
    TRACKING_URI,
    RegisteredVersion,
    connect,
    folder_of,
    newest_version,
    version_by_alias,
    version_by_number,
)
from sluice_components.registry_address import (
    ADD_MODEL,
    REGISTRY_URI,
    refuse_catalog,
    require_store,
    sqlite_uri,
)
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

from sluice.services.installation.registry_pages import read_pages
from sluice.services.installation.target import Target, format_hint

if TYPE_CHECKING:
    from sluice.services.installation.cluster_services import ClusterServices

_MODEL: Final = re.compile(r"models:/(?P<name>[^/@]+)(/(?P<number>[0-9]+)|@(?P<alias>[^/@]+))")

LOOK_ELSEWHERE: Final = Text("check {--workspace}, or {} for a cluster", USE_CLUSTER)


@dataclass(frozen=True, slots=True, kw_only=True)
class Registry:
    """A model registry that this machine can reach."""

    uri: str
    place: str
    """The registry's location, for messages."""
    target: Target
    workspace: Path | None = None
    """The workspace, if the registry is in one."""
    installation: "ClusterServices | None" = None

    def connect(self) -> Any:
        """Return an MLflow client. A workspace without a registry is reported, not created."""
        refuse_catalog(self.uri)
        return self._open_client()

    def _open_client(self) -> Any:
        return open_workspace(self.workspace) if self.workspace else connect(self.uri)

    def format_advice(self) -> str:
        """Return the next step after a model was not found."""
        if self.workspace:
            return ADD_MODEL + ", " + LOOK_ELSEWHERE
        train, runs = (format_hint(self.target, word) for word in ("train", "runs"))
        package = format_hint(self.target, "package", "--from", "MODEL")
        return Text("run {} or {}, or list the versions with {}", train, package, runs)

    def check_source(self, uri: str) -> None:
        """Refuse a location that the author of a spec chose, if the credentials are a server's.

        Raises:
            ModelNotFoundError: This is the console's Pod, and the URI is not in the registry.
        """
        if self.target.backends and not _MODEL.fullmatch(uri):
            raise ModelNotFoundError(
                f"{hide_passwords(uri)} is not in the model registry, so this console does not"
                " read its package",
                hint="run `sluice console` on your machine to use your own credentials",
                code="InvalidModelUri",
            )

    def find_version(self, uri: str) -> RegisteredVersion:
        """Return the version that `models:/NAME/NUMBER` or `models:/NAME@ALIAS` refers to.

        Raises:
            ModelNotFoundError: The URI is invalid, or there is no such version.
        """
        named = _MODEL.fullmatch(uri)
        if named is None:
            raise ModelNotFoundError(
                f"{uri}: invalid model URI",
                hint="use models:/NAME/NUMBER or models:/NAME@ALIAS",
                code="InvalidModelUri",
            )
        file = RegistryFile(self.uri)
        number = named["number"] or file.find_alias(named["name"], named["alias"])
        if number and (found := file.find_version(named["name"], number)):
            return found
        find = version_by_alias if named["alias"] else version_by_number
        if found := find(self._open_client(), named["name"], named["alias"] or named["number"]):
            return found
        raise ModelNotFoundError(
            f"{self.place}: {uri} is not registered there",
            hint=self.format_advice(),
            code="ModelVersionNotFound",
        )

    def find_newest(self, name: str) -> RegisteredVersion | None:
        """Return the most recently registered version of a model, if it has any."""
        versions = RegistryFile(self.uri).list_versions() or ()
        found = next((one for one in versions if one.name == name), None)
        return found or newest_version(self.connect(), name)

    @contextmanager
    def open_package(self, uri: str) -> Iterator[ModelPackage]:
        """Yield the verified package of a version. A download is deleted on exit."""
        if self.workspace:
            require_store(self.uri, ModelNotFoundError, LOOK_ELSEWHERE)
            if (named := _MODEL.fullmatch(uri)) and named["alias"]:
                uri = f"models:/{named['name']}/{self.find_version(uri).version}"
            yield ModelPackage.open(build_resolver(self.uri)(Revision(name=uri, uri=uri)))
            return
        from sluice_components.predict.job import ModelChoice  # noqa: PLC0415 - slow to import
        from sluice_components.predict.model import open_model  # noqa: PLC0415 - slow to import

        found = self.find_version(uri)
        choice = ModelChoice(uri=found.source, digest=found.digest)
        with ExitStack() as stack:
            with advise_repair(found, self.uri):
                _, package = stack.enter_context(open_model(choice, self.uri))
            yield package


def find_user_registry() -> str:
    """Return the registry in the user's MLflow variables, or an empty string."""
    variables = read_user_variables()
    return variables.get(REGISTRY_URI) or variables.get(TRACKING_URI, "")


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
            models = list(read_pages(client.search_registered_models, max_results=PAGE_SIZE))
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
