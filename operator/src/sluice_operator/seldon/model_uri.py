"""Where Seldon can fetch a model from: registry names become the URIs behind them.

A registry may be away. What is found when a revision is first deployed is kept in its object, and
never asked for again: a revision does not change under its name.
"""

from urllib.parse import urlsplit

import httpx

from sluice_operator.registry.interface import RegistryError, RegistryRefusedError
from sluice_operator.registry.mlflow_server import MlflowRegistry
from sluice_operator.registry.uri import RegisteredModel, parse_alias, parse_version, to_seldon_uri
from sluice_operator.seldon.errors import ModelUnknownError, StorageUnknownError
from sluice_operator.types import REGISTRY_PREFIX, Revision

PROXIED_SCHEME = "mlflow-artifacts"
_MEANWHILE = " (asked again and again, with traffic unchanged)"


class ModelUriResolver:
    """Resolves model URIs; safe to use from several threads."""

    def __init__(self, mlflow_url: str = "", transport: httpx.BaseTransport | None = None) -> None:
        """Without an MLflow, models of a registry are refused."""
        self.registry = MlflowRegistry(mlflow_url, transport) if mlflow_url else None

    def resolve(self, revision: Revision, source: str = "") -> str:
        """The URI that Seldon's storage initializer understands; a known source saves the request.

        Raises:
            ModelUnknownError: There is no such model, or Seldon cannot get at it.
            StorageUnknownError: The registry did not answer.
        """
        if not revision.uri.startswith(REGISTRY_PREFIX):
            return to_seldon_uri(revision.uri)
        uri = source or self._ask_registry(revision.uri)
        if urlsplit(uri).scheme == PROXIED_SCHEME:
            raise ModelUnknownError(
                f"model.uri {revision.uri}: MLflow serves {uri} itself, where Seldon cannot fetch"
                " it; start the tracking server with --no-serve-artifacts and an artifact root"
                " that Seldon reaches, for example s3://bucket/path",
                code="ProxiedArtifacts",
            )
        return to_seldon_uri(uri)

    def close(self) -> None:
        """Hang up."""
        if self.registry is not None:
            self.registry.close()

    def _ask_registry(self, uri: str) -> str:
        wanted = parse_registry_uri(uri)
        if self.registry is None:
            raise ModelUnknownError(
                f"model.uri {uri}: the operator knows no MLflow; set SLUICE_MLFLOW_URL,"
                " or name the folder itself, for example s3://bucket/path",
                code="RegistryNotConfigured",
            )
        try:
            version = wanted.version or self.registry.get_alias(wanted.name, wanted.alias).number
            return self.registry.get_source(wanted.name, version)
        except RegistryRefusedError as refused:
            raise ModelUnknownError(f"model.uri {uri}: {refused}", code=refused.code) from refused
        except RegistryError as away:
            raise StorageUnknownError(
                f"model.uri {uri}: {away}{_MEANWHILE}", code=away.code
            ) from away


def parse_registry_uri(uri: str) -> RegisteredModel:
    """The parts of `models:/NAME/VERSION` or `models:/NAME@ALIAS`.

    Raises:
        ModelUnknownError: It is neither.

    Source: MLflow's model URIs; stages are left out, since MLflow has given them up.
    """
    if found := parse_alias(uri) or parse_version(uri):
        return found
    raise ModelUnknownError(
        f"model.uri {uri}: write models:/NAME/VERSION with a number, or models:/NAME@ALIAS",
        code="InvalidModelUri",
    )
