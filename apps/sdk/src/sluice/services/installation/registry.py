"""A model registry, and the one that the user's variables select."""

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from sluice_base.environment import read_user_variables
from sluice_base.masking import hide_passwords
from sluice_base.text import Text
from sluice_components.register.repair import advise_repair
from sluice_components.registry import (
    TRACKING_URI,
    RegisteredVersion,
    connect,
    newest_version,
    version_by_alias,
    version_by_number,
)
from sluice_components.registry_address import (
    ADD_MODEL,
    REGISTRY_URI,
    refuse_catalog,
    require_store,
)
from sluice_components.registry_file import RegistryFile
from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision
from sluice_package.package import ModelPackage

from sluice.services.installation.model_registry import (
    LOOK_ELSEWHERE,
    build_resolver,
    open_workspace,
)
from sluice.services.installation.target import Target, format_hint

if TYPE_CHECKING:
    from sluice.services.installation.cluster_services import ClusterServices

_MODEL: Final = re.compile(r"models:/(?P<name>[^/@]+)(/(?P<number>[0-9]+)|@(?P<alias>[^/@]+))")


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
