"""Locates a model on the local machine or downloads it with MLflow."""

from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_base.text import Text

from sluice_components import registry
from sluice_components.credentials import strip_login
from sluice_components.imported.request import ModelImportError
from sluice_components.model_source import REFERENCES, download
from sluice_components.registry_address import TRACKING_URI, find_local_path, sqlite_file


def download_model(uri: str, tracking_uri: str, downloads: Path) -> tuple[Path, str]:
    """Return the model's local path and its lineage name, without alias, login or directory."""
    if (path := find_local_path(uri)) is not None:
        if not path.exists():
            raise ModelImportError(
                "no such file or folder", hint=Text("check {--from}"), code="FileNotFound"
            )
        return path, path.resolve().name
    client = _connect(tracking_uri) if uri.startswith(REFERENCES) else None
    try:
        if uri.startswith("models:"):
            uri = _pin_version(client, uri)
        return download(uri, tracking_uri, downloads), strip_login(uri)
    except Exception as error:  # each store's client has its own exception types
        where = f" from {tracking_uri}" if client else ""
        raise ModelImportError(
            hide_passwords(f"cannot be downloaded{where}: {error}"),
            hint=Text("check {--from} and {--registry}"),
            code="DownloadFailed",
        ) from error


def _pin_version(client: object, uri: str) -> str:
    """Replace an alias or a stage with the number of its version."""
    from mlflow.store.artifact.utils.models import get_model_name_and_version  # noqa: PLC0415

    with registry.require_aliases(uri):
        return "models:/" + "/".join(map(str, get_model_name_and_version(client, uri)))


def _connect(tracking_uri: str) -> object:
    store = sqlite_file(tracking_uri)
    if store is not None and not store.exists():
        raise ModelImportError(
            f"no model registry found at {store}",
            hint=Text("specify one with {--registry} or {}", TRACKING_URI),
            code="RegistryNotFound",
        )
    return registry.connect(tracking_uri)
