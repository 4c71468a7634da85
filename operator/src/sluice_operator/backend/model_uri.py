"""Resolves registry model names to URIs that model servers can fetch.

A registry may be unavailable, and a revision is immutable. The URI is therefore resolved once, when
the revision is first deployed, and stored in its object.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

import httpx
from sluice_core.types import REGISTRY_PREFIX, DesiredTraffic, Revision
from sluice_kube.errors import SluiceError

from sluice_operator.backend.interface import ModelUnknownError, StorageUnknownError
from sluice_operator.registry.interface import RegistryError, RegistryRefusedError
from sluice_operator.registry.mlflow_server import MlflowRegistry
from sluice_operator.registry.uri import RegisteredModel, parse_alias, parse_version, to_seldon_uri

PROXIED_SCHEME = "mlflow-artifacts:"
_MEANWHILE = " (Sluice keeps retrying, and traffic is unchanged)"


Resolve = Callable[[Revision], str]
"""Returns the URI of a model's package. May raise `ModelUnknownError` or `StorageUnknownError`."""


def resolve_uris(
    routing: DesiredTraffic, known: Mapping[str, str], resolve: Resolve
) -> tuple[dict[str, str], list[SluiceError]]:
    """Return the known URIs with those of new revisions, and any lookup errors.

    A standby is resolved only between rollouts, so that no rollback waits for the registry.
    """
    uris, trouble = dict(known), []
    if routing.candidate or routing.previous:
        routing = replace(routing, standby=None)
    for revision in routing.revisions:
        if revision.name in uris:
            continue
        try:
            uris[revision.name] = resolve(revision)
        except SluiceError as error:
            error.revision = revision.name
            trouble.append(error)
    return uris, trouble


def resolve_for_seldon(resolve: Resolve, revision: Revision) -> str:
    """Return the URI of a package.

    Raises:
        ModelUnknownError: Only MLflow can reach the package.
    """
    if (uri := resolve(revision)).startswith(PROXIED_SCHEME):
        raise ModelUnknownError(
            f"model.uri {revision.uri}: Seldon cannot fetch {uri}, because MLflow proxies the"
            " artifacts; set backend.type: Kubernetes, or start the tracking server with"
            " --no-serve-artifacts and an artifact root such as s3://bucket/path",
            code="ProxiedArtifacts",
        )
    return uri


class ModelUriResolver:
    """A thread-safe resolver of model URIs."""

    def __init__(
        self,
        mlflow_url: str = "",
        transport: httpx.BaseTransport | None = None,
        tracking_url: str = "",
        token_file: Path | None = None,
    ) -> None:
        """Without an MLflow URL, registry models are rejected."""
        self.registry = (
            MlflowRegistry(mlflow_url, transport, tracking_url, token_file) if mlflow_url else None
        )

    def resolve(self, revision: Revision, source: str = "") -> str:
        """Return a URI to download from. A known `source` skips the lookup.

        Raises:
            ModelUnknownError: The model does not exist, or servers cannot access it.
            StorageUnknownError: The registry did not respond.
        """
        if revision.server:
            raise ModelUnknownError(
                "model: Seldon serves this deployment, and cannot run a URL or an image; create"
                " another deployment, or first move this one with backend.type: Kubernetes",
                code="UnsupportedBackend",
            )
        if not revision.uri.startswith(REGISTRY_PREFIX):
            return to_seldon_uri(revision.uri)
        return to_seldon_uri(source or self._ask_registry(revision.uri))

    def close(self) -> None:
        """Close the registry connection."""
        if self.registry is not None:
            self.registry.close()

    def _ask_registry(self, uri: str) -> str:
        wanted = parse_registry_uri(uri)
        if self.registry is None:
            raise ModelUnknownError(
                f"model.uri {uri}: the operator has no MLflow server configured; set"
                " SLUICE_MLFLOW_URL, or use the package's location, for example s3://bucket/path",
                code="RegistryNotConfigured",
            )
        try:
            version = wanted.version or self.registry.get_alias(wanted.name, wanted.alias).number
            return self.registry.get_source(wanted.name, version)
        except RegistryRefusedError as error:
            raise ModelUnknownError(f"model.uri {uri}: {error}", code=error.code) from error
        except RegistryError as error:
            raise StorageUnknownError(
                f"model.uri {uri}: {error}{_MEANWHILE}", code=error.code
            ) from error


def parse_registry_uri(uri: str) -> RegisteredModel:
    """Parse `models:/NAME/VERSION` or `models:/NAME@ALIAS`.

    Raises:
        ModelUnknownError: The URI has neither form.

    Source: MLflow's model URIs. Stages are not supported, because MLflow has deprecated them.
    """
    if found := parse_alias(uri) or parse_version(uri):
        return found
    raise ModelUnknownError(
        f"model.uri {uri}: invalid registry URI; use models:/NAME/VERSION with a version number, or"
        " models:/NAME@ALIAS",
        code="InvalidModelUri",
    )
